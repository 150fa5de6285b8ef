// The dialogs that change the cluster. Their buttons exist only if the broker lets this page write.

import { Refusal, explain, post, session } from './api.js'
import { bar, button, field, make, select } from './elements.js'
import { time } from './format.js'
import { Table, numberColumn } from './table.js'

export function createTopicButton() {
  return session.writes && button('Create topic', () => {
    const name = make('input', { name: 'topic', required: true, autocapitalize: 'none' })
    const partitions = numberInput('partitions', 1, 'The default of the cluster')
    const replicas = numberInput('replicas', 1, 'The default of the cluster')
    const configs = make('textarea', { name: 'configs', rows: 3, placeholder: 'cleanup.policy=compact' })
    const fields = [
      field('Name', name), field('Partitions', partitions), field('Replicas', replicas),
      field('Configuration, one NAME=VALUE per line', configs),
    ]
    dialog('Create a topic', fields, 'Create', async () => {
      const topic = name.value.trim()
      await post('create-topic', { topic, partitions: numberIn(partitions), replicas: numberIn(replicas), configs: pairsIn(configs) })
      location.hash = `#topic/${encodeURIComponent(topic)}`
    })
  })
}

export function produceButton(topic, onProduced) {
  return session.writes && button('Produce message', () => {
    const key = make('input', { name: 'key', placeholder: 'null', autocapitalize: 'none' })
    const value = make('textarea', { name: 'value', rows: 6 })
    const isTombstone = make('input', { type: 'checkbox', onchange: () => value.disabled = isTombstone.checked })
    const headers = make('textarea', { name: 'headers', rows: 2 })
    const partition = numberInput('partition', 0, 'Chosen by the key')
    const fields = [
      field('Key', key), field('Value', value), make('label', { class: 'inline' }, isTombstone, ' Null value (tombstone)'),
      field('Headers, one NAME=VALUE per line', headers), field('Partition', partition),
    ]
    dialog(`Produce to ${topic}`, fields, 'Produce', async () => {
      const message = { key: key.value || null, value: isTombstone.checked ? null : value.value, headers: pairsIn(headers) }
      const written = await post('produce', { topic, partition: numberIn(partition), ...message })
      onProduced?.()
      return `Written to partition ${written.partition} at offset ${written.offset}.`
    })
  })
}

// `summary` is a function that returns the current summary of the group.
export function resetOffsetsButton(group, summary, onReset) {
  return session.writes && button('Reset offsets', () => {
    const topic = select({ name: 'topic' }, [['', 'All topics of the group'], ...summary().topics.map(name => [name, name])])
    const partition = numberInput('partition', 0, 'All')
    const to = select({ name: 'to' }, [['earliest', 'The earliest offset'], ['latest', 'The latest offset'], ['time', 'A time'], ['offset', 'An offset']])
    const date = make('input', { name: 'time', type: 'datetime-local', step: 1, value: time(Date.now() - 3_600_000).slice(0, 19) })
    const offset = numberInput('offset', 0, '')
    const [dateField, offsetField] = [field('Time', date), field('Offset', offset)]
    const plan = new Table([
      { title: 'Partition', value: row => `${row.topic}-${row.partition}` },
      numberColumn('Now', row => row.before), numberColumn('After the reset', row => row.after),
    ], { empty: 'No preview.' })
    const request = () => ({
      group, topic: topic.value || null, partition: numberIn(partition), to: to.value,
      at: to.value === 'time' ? new Date(date.value).getTime() : numberIn(offset),
    })
    let newest
    async function preview() {
      dateField.hidden = to.value !== 'time'
      offsetField.hidden = to.value !== 'offset'
      const own = newest = post('reset-offsets', { ...request(), preview: true })
      const { offsets, problem } = await own.catch(error => ({ offsets: [], problem: explain(error) }))
      if (own !== newest) return
      plan.empty = problem
      plan.show(offsets)
    }
    const warning = summary().members > 0 && make('p', { class: 'warning' }, 'The group has members. Stop its consumers first.')
    const fields = [warning, field('Topic', topic), field('Partition', partition), field('Move to', to), dateField, offsetField, plan.element]
    const form = dialog(`Reset the offsets of ${group}`, fields, 'Reset', async () => {
      await post('reset-offsets', request())
      await onReset()
    })
    form.onchange = preview
    preview()
  })
}

// Opens a dialog and returns its form. If `submit` returns a text, the dialog shows it and stays open.
function dialog(title, fields, action, submit) {
  const result = make('p', { role: 'status' })
  const confirm = make('button', { class: 'primary' }, action)
  async function onsubmit(event) {
    event.preventDefault()
    confirm.disabled = true
    const [style, text] = await submit().then(text => ['good', text], error => ['bad', explain(error)])
    confirm.disabled = false
    result.className = style
    result.textContent = text
    if (!text) element.close()
  }
  const form = make('form', { onsubmit }, make('h2', {}, title), fields, result, bar(confirm, button('Close', () => element.close())))
  const element = make('dialog', { onclose: () => element.remove() }, form)
  document.body.append(element)
  element.showModal()
  return form
}

const numberInput = (name, min, placeholder) => make('input', { name, type: 'number', min, placeholder })
const numberIn = input => input.value === '' ? null : input.valueAsNumber

function pairsIn(textarea) {
  return textarea.value.split('\n').filter(line => line.trim()).map(line => {
    const equals = line.indexOf('=')
    if (equals < 1) throw new Refusal(400, `This line is not NAME=VALUE: ${line}`)
    return [line.slice(0, equals).trim(), line.slice(equals + 1).trim()]
  })
}
