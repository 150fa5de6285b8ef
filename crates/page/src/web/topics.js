// The list of topics, and the view of one topic with its tabs.

import { get } from './api.js'
import { leaderChip } from './brokers.js'
import { bar, card, link, make, search, styled, update } from './elements.js'
import { configInWords, number, size } from './format.js'
import { groupsTable } from './groups.js'
import { healthPanel } from './health.js'
import { messagesTab } from './messages.js'
import { produceButton } from './produce.js'
import { searchTab } from './search.js'
import { Table, numberColumn } from './table.js'
import { configureButton, createTopicButton, deleteTopicButton, emptyButton, growButton } from './topic-changes.js'
import { trafficCards } from './traffic.js'

export function topicsView() {
  let topics = [], loaded = 0
  const table = new Table([
    { title: 'Topic', value: topic => topic.name, cell: topic => [link('topic', topic.name), ' ', trouble(topic)] },
    numberColumn('Partitions', topic => topic.partitions, 'optional'),
    numberColumn('Replicas', topic => topic.replicas, 'optional'),
    numberColumn('Messages', topic => topic.messages),
    numberColumn('Per second', topic => topic.rate, 'optional'),
    { ...numberColumn('Size', topic => topic.size), cell: topic => [size(topic.size), remoteSize(topic)] },
  ], { empty: 'No topics found.', sortBy: 'Topic' })
  const draw = () => table.show(topics.filter(topic => (internal.checked || !topic.internal) && words.finds(topic.name)))
  const words = search('Find a topic', draw)
  const internal = make('input', { type: 'checkbox', onchange: draw })
  const traffic = trafficCards()
  const health = healthPanel()

  async function refresh() {
    health.refresh()
    const response = await get('cluster')
    const ends = new Map(topics.map(topic => [topic.name, topic.end]))
    const seconds = (performance.now() - loaded) / 1000
    for (const topic of response.topics) {
      const before = ends.get(topic.name)
      if (before != null && topic.end != null) topic.rate = Math.max(0, topic.end - before) / seconds
    }
    traffic.note(response, seconds)
    topics = response.topics
    loaded = performance.now()
    draw()
    return response
  }

  const controls = bar(make('h2', {}, 'Topics'), words, make('label', { class: 'soft' }, internal, ' Internal'), createTopicButton())
  return { element: make('div', {}, health.element, traffic.element, controls, table.element), refresh }
}

function remoteSize(topic) {
  return topic.remoteSize != null && styled('soft', ` local, ${size(topic.remoteSize)} remote`)
}

function sizeCards({ size: local, remoteSize: remote, copyLag }) {
  if (remote == null) return [card('Size', size(local))]
  return [card('Local size', size(local)), card('Remote size', size(remote)), card('Copy lag', size(copyLag))]
}

function trouble({ offline, underReplicated }) {
  if (offline) return styled('bad', `${offline} offline`)
  return underReplicated > 0 && styled('warning', `${underReplicated} under-replicated`)
}

// A tab is like a view, but its `refresh` gets the description of the topic.
const TABS = new Map([
  ['messages', messagesTab], ['search', searchTab], ['partitions', partitionsTab], ['consumers', consumersTab],
  ['configuration', configurationTab],
])

export function topicView(name = '', wanted = '') {
  const chosen = TABS.has(wanted) ? wanted : 'messages'
  const tab = TABS.get(chosen)(name)
  const cards = make('div', { class: 'cards' })
  const tabs = make('nav', {}, [...TABS.keys()].map(title => {
    const attributes = { href: `#topic/${encodeURIComponent(name)}/${title}`, 'aria-current': title === chosen && 'page' }
    return make('a', attributes, title[0].toUpperCase() + title.slice(1))
  }))

  let topic, loaded = 0
  async function refresh() {
    // The live tail refreshes more often than the totals need to.
    if (Date.now() - loaded > 1900) {
      topic = await get('topic', { topic: name })
      loaded = Date.now()
    }
    const { messages, partitions, replicas } = topic.summary
    update(cards, [
      card('Messages', number(messages)), ...sizeCards(topic.summary),
      card('Partitions', number(partitions), trouble(topic.summary)), card('Replicas', number(replicas)),
    ])
    return await tab.refresh(topic) ?? topic
  }

  const changes = [produceButton(name, tab.reload), growButton(name), emptyButton(name, tab.reload), deleteTopicButton(name)]
  const title = bar(make('h2', {}, name), changes)
  return { element: make('div', {}, title, cards, tabs, tab.element), refresh, get interval() { return tab.interval } }
}

function partitionsTab() {
  const replicas = ({ replicas, isr }) => replicas.map(id => isr.includes(id) ? `${id} ` : styled('warning', `${id} (out of sync) `))
  const columns = [
    { title: 'Partition', value: partition => partition.index },
    { title: 'Leader', value: partition => partition.leader, cell: partition => leaderChip(partition.leader) },
    { title: 'Replicas', value: partition => partition.isr.length, cell: replicas },
    numberColumn('Start', partition => partition.start, 'optional'),
    numberColumn('End', partition => partition.end),
    numberColumn('Size', partition => partition.size, 'optional', size),
  ]
  const tiered = [
    numberColumn('Local start', partition => partition.localStart, 'optional'),
    numberColumn('Remote size', partition => partition.remoteSize, 'optional', size),
    numberColumn('Copy lag', partition => partition.copyLag, 'optional', size),
  ]
  const element = make('div', {})
  let table
  function refresh({ partitions }) {
    if (!table) {
      const isTiered = partitions.some(partition => partition.remoteSize != null)
      table = new Table(isTiered ? [...columns, ...tiered] : columns, { empty: 'No partitions.' })
      element.append(table.element)
    }
    table.show(partitions)
  }
  return { element, refresh }
}

function consumersTab(topic) {
  const table = groupsTable('No group reads this topic.')
  async function refresh() {
    const response = await get('groups', { topic })
    table.show(response.groups)
    return response
  }
  return { element: table.element, refresh }
}

function configurationTab(name) {
  const sources = ['topic', 'broker', 'default']
  const table = new Table([
    { title: 'Name', value: config => config.name, cell: config => config.name.split(/(?=\.)/).map(part => [make('wbr', {}), part]) },
    { title: 'Value', value: config => config.value, cell: config => [config.value, ' ', styled('soft word', configInWords(config))] },
    {
      title: 'Set by', style: 'word with-button', value: config => `${sources.indexOf(config.source)} ${config.name}`,
      cell: config => [styled(config.source === 'topic' ? 'good' : 'soft', config.source), ' ', configureButton(name, config.name)],
    },
  ], { empty: 'You are not authorized to see the configuration of this topic.', sortBy: 'Set by' })
  return { element: table.element, refresh: topic => table.show(topic.configs ?? []) }
}
