// The clients of all brokers, with their traffic and their recent errors.

import { get, session } from './api.js'
import { bar, card, link, make, search, styled, update } from './elements.js'
import { age, number, size } from './format.js'
import { Table, numberColumn } from './table.js'

const nameOf = client => JSON.stringify([client.clientId, client.user, client.address])
const sum = (clients, value) => clients.reduce((sum, client) => sum + value(client), 0)
const errorCount = client => sum(client.errors, error => error.count)

export function clientsView() {
  if (!session.diagnostics) {
    return { element: make('p', { class: 'soft' }, 'You need the Describe permission on the cluster to see its clients.') }
  }
  let clients = [], loaded = 0
  const totals = make('div', { class: 'cards' })
  const table = new Table([
    { title: 'Client', value: client => client.clientId, cell: client => [idOf(client), uses(client)] },
    { title: 'User', value: client => client.user, style: 'optional word' },
    { title: 'Address', value: client => client.address, style: 'optional word' },
    { title: 'Library', value: client => `${client.library} ${client.version}`, cell: library, style: 'optional' },
    numberColumn('Connections', client => client.connections),
    trafficColumn('In', 'bytesIn'),
    trafficColumn('Out', 'bytesOut'),
    numberColumn('Throttled', client => client.throttleMs, 'optional', ms => ms ? styled('warning', age(ms)) : '–'),
    numberColumn('Errors', errorCount, '', errors => errors ? styled('bad', number(errors)) : '–'),
  ], { empty: 'No clients found.', sortBy: 'Client' })
  const errors = new Table([
    { title: 'Client', value: error => error.client.clientId, cell: error => idOf(error.client), style: 'word' },
    { title: 'Address', value: error => error.client.address, style: 'optional word' },
    { title: 'Error', value: error => error.error, cell: error => [make('code', {}, error.error), make('p', { class: 'soft' }, error.detail)] },
    numberColumn('Count', error => error.count),
    numberColumn('Last seen', error => -error.lastMsAgo, 'optional', ms => `${age(-ms)} ago`),
  ], { empty: 'No client has had an error in the last hour.', sortBy: 'Last seen' })

  function draw() {
    const shown = clients.filter(client => (all.checked || client.isCurrentApplication) && words.finds(
      client.clientId, client.user, client.address, client.library, ...client.groups, ...client.writtenTopics))
    update(totals, totalCards(shown))
    table.show(shown)
    errors.show(shown.flatMap(client => client.errors.map(error => ({ ...error, client }))))
  }
  const words = search('Find a client', draw)
  const all = make('input', { type: 'checkbox', onchange: draw })

  async function refresh() {
    const response = await get('clients')
    const earlier = new Map(clients.map(client => [nameOf(client), client]))
    const seconds = (performance.now() - loaded) / 1000
    for (const client of response.clients) {
      const rate = total => loaded ? Math.max(0, client[total] - (earlier.get(nameOf(client))?.[total] ?? 0)) / seconds : null
      client.rates = { bytesIn: rate('bytesIn'), bytesOut: rate('bytesOut') }
    }
    [clients, loaded] = [response.clients, performance.now()]
    draw()
    return response
  }

  const controls = bar(make('h2', {}, 'Clients'), words, make('label', { class: 'soft' }, all, ' Brokers and former clients'))
  const element = make('div', { class: 'clients' }, totals, controls, table.element, make('h3', {}, 'Recent errors'), errors.element)
  return { element, refresh, interval: 3000 }
}

const idOf = client => client.clientId || styled('soft', 'no id')
const library = client => [client.library || '–', make('p', { class: 'soft' }, client.version)]

function trafficColumn(title, total) {
  const cell = client => [`${size(client.rates[total])}/s`, make('p', { class: 'soft' }, size(client[total]))]
  return { ...numberColumn(title, client => client.rates[total], 'optional'), cell }
}

function uses({ groups, writtenTopics }) {
  const links = (verb, kind, names) => names.length > 0 &&
    make('p', { class: 'soft' }, verb, names.map((name, index) => [index ? ', ' : ' ', link(kind, name)]))
  return [links('in group', 'group', groups), links('writes to', 'topic', writtenTopics)]
}

function totalCards(clients) {
  const problems = (found, style) => styled(found.length ? style : '', number(found.length))
  return [
    card('Clients', number(clients.length)),
    card('Connections', number(sum(clients, client => client.connections))),
    card('Throttled', problems(clients.filter(client => client.throttleMs > 0), 'warning')),
    card('With errors', problems(clients.filter(errorCount), 'bad')),
  ]
}
