// Dialogs, and the fields that several of them have.

import { Refusal, explain, session } from './api.js'
import { bar, button, make } from './elements.js'

// A button that exists only if the broker lets this page write. `open` may load data before it opens its dialog.
export function changeButton(title, open, attributes = {}) {
  let isOpening = false
  async function onclick() {
    if (isOpening) return
    isOpening = true
    try {
      await open()
    } catch (error) {
      dialog(title, make('p', { class: 'bad' }, explain(error)))
    }
    isOpening = false
  }
  return session.writes && make('button', { type: 'button', onclick, ...attributes }, title)
}

// Opens a dialog and returns its form. If `submit` returns a text, the dialog shows it and stays open.
export function dialog(title, fields, action, submit, style = '') {
  const result = make('p', { role: 'status' })
  // The broker may answer between the two clicks of a double click, which would then write a message twice.
  const confirm = action && make('button', { class: `primary ${style}`, onclick: event => event.detail < 2 }, action)
  async function onsubmit(event) {
    event.preventDefault()
    confirm.disabled = true
    result.textContent = ''
    const [colour, text] = await submit().then(text => ['good', text], error => ['bad', explain(error)])
    confirm.disabled = false
    result.className = colour
    result.textContent = text
    if (!text) element.close()
  }
  const close = button(style === 'danger' ? 'Cancel' : 'Close', () => element.close())
  const form = make('form', { onsubmit }, make('h2', {}, title), fields, result, bar(confirm, close))
  const element = make('dialog', { onclose: () => element.remove() }, form)
  document.body.append(element)
  element.showModal()
  return form
}

export const numberInput = (name, min, placeholder) => make('input', { name, type: 'number', min, placeholder })
export const numberIn = input => input.value === '' ? null : input.valueAsNumber

export function pairsIn(textarea) {
  return textarea.value.split('\n').filter(line => line.trim()).map(line => {
    const equals = line.indexOf('=')
    if (equals < 1) throw new Refusal(400, `This line is not NAME=VALUE: ${line}`)
    return [line.slice(0, equals).trim(), line.slice(equals + 1).trim()]
  })
}
