// Graphs of the traffic between the clients and the whole cluster.

import { card, graph, make, update } from './elements.js'
import { number, size } from './format.js'

const POINTS = 60
const GRAPHS = [['Write rate', size], ['Read rate', size], ['Message rate', number]]

// It outlives the view, so that the graphs are still there after a look at a topic.
let history = []

export function trafficCards() {
  const element = make('div', { class: 'cards' })
  const draw = () => update(element, GRAPHS.map(([title, format], index) => {
    const rates = history.map(rates => rates[index])
    const rate = rates.at(-1)
    return card(title, `${rate == null ? '–' : format(rate)}/s`, graph([points(rates)]))
  }))
  let last

  // `traffic` has the bytes in and out of each broker. It is null if one of them does not tell.
  function note({ traffic, topics }, seconds) {
    const brokers = traffic && last?.traffic && Object.keys(traffic).filter(broker => broker in last.traffic)
    const bytes = index => brokers && sum(brokers.map(id => Math.max(0, traffic[id][index] - last.traffic[id][index]))) / seconds
    const messages = sum(topics.filter(topic => !topic.internal).map(topic => topic.rate ?? 0))
    if (last) history = [...history, [bytes(0), bytes(1), messages]].slice(-POINTS)
    last = { traffic }
    draw()
  }
  draw()
  return { element, note }
}

const sum = numbers => numbers.reduce((sum, number) => sum + number, 0)

function points(rates) {
  const highest = Math.max(...rates, 1)
  return rates.map((rate, index) => [1 - (rates.length - 1 - index) / POINTS, rate / highest])
}
