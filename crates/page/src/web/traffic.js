// Graphs of the traffic on the broker that serves this page.

import { get } from './api.js'
import { card, graph, make, update } from './elements.js'
import { number, size } from './format.js'

const POINTS = 60
// In the order of the counters in the response.
const GRAPHS = [['Written', size], ['Read', size], ['Messages', number]]

// These outlive the view, so that the graphs are still there after a look at a topic.
let last
let history = []

export function trafficCards() {
  const element = make('div', { class: 'cards' })
  const draw = () => update(element, GRAPHS.map(([title, format], index) => {
    const rates = history.map(rates => rates[index])
    const where = last && make('span', { class: 'optional' }, ` on broker ${last.node}`)
    return card([title, where], `${format(rates.at(-1) ?? 0)}/s`, graph([points(rates)]))
  }))
  draw()
  return { element, refresh: () => get('traffic').then(note).then(draw) }
}

function note(now) {
  if (last?.node === now.node && now.time > last.time) {
    const seconds = (now.time - last.time) / 1000
    const before = new Map(Object.entries(last.topics))
    const rate = index => Object.entries(now.topics)
      .reduce((sum, [topic, counts]) => sum + Math.max(0, counts[index] - (before.get(topic)?.[index] ?? 0)), 0) / seconds
    history = [...history, GRAPHS.map((_, index) => rate(index))].slice(-POINTS)
  } else {
    history = []
  }
  last = now
}

function points(rates) {
  const highest = Math.max(...rates, 1)
  return rates.map((rate, index) => [1 - (rates.length - 1 - index) / POINTS, rate / highest])
}
