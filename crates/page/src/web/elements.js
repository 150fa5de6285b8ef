// Small building blocks. All content goes through `make`, which never parses strings as HTML.

// Creates an element. Attributes that are false or null are left out, and so are such children.
export function make(tag, attributes, ...children) {
  const element = document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element[name] = value
    else if (isPresent(value)) element.setAttribute(name, value === true ? '' : value)
  }
  element.append(...children.flat(Infinity).filter(isPresent))
  return element
}

const isPresent = value => value !== false && value != null

// Gives `parent` these children, but keeps the nodes that have not changed. So a refresh disturbs neither selected text
// nor a click. Kept nodes also keep their old event handlers.
export function update(parent, children) {
  const fresh = children.flat(Infinity).filter(isPresent)
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove()
  fresh.forEach((node, index) => {
    const old = parent.childNodes[index]
    if (!old) parent.append(node)
    else if (old instanceof Element && old.cloneNode().isEqualNode(node.cloneNode())) update(old, [...node.childNodes])
    else if (!old.isEqualNode(node)) old.replaceWith(node)
  })
}

export const styled = (style, ...children) => make('span', { class: style }, children)
export const bar = (...children) => make('div', { class: 'bar' }, children)
export const button = (title, onclick) => make('button', { type: 'button', onclick }, title)
export const field = (title, input) => make('label', {}, title, input)
export const checkbox = (title, input) => make('label', { class: 'inline' }, input, ' ', title)
export const warning = text => make('p', { class: 'warning' }, text)
export const card = (title, value, ...more) => make('div', { class: 'card' }, styled('soft', title), make('b', {}, value), more)

// A link to a topic, a group or a subject.
export const link = (kind, name) => make('a', { href: `#${kind}/${encodeURIComponent(name)}` }, name)

// `options` are pairs of a value and its title.
export function select(attributes, options) {
  return make('select', attributes, options.map(([value, title]) => make('option', { value }, title)))
}

// A search field. Its method `finds` tells whether one of some texts contains the words, in any case.
export function search(title, oninput) {
  const input = make('input', { type: 'search', placeholder: title, 'aria-label': title, oninput })
  input.finds = (...texts) => texts.some(text => text?.toLowerCase().includes(input.value.trim().toLowerCase()))
  return input
}

// Draws lines. Each is a list of points [x, y], from [0, 0] at the bottom left to [1, 1] at the top right.
export function graph(lines) {
  const create = tag => document.createElementNS('http://www.w3.org/2000/svg', tag)
  const svg = create('svg')
  svg.setAttribute('viewBox', '0 0 1 1')
  svg.setAttribute('preserveAspectRatio', 'none')
  for (const points of lines) {
    svg.appendChild(create('polyline')).setAttribute('points', points.map(([x, y]) => `${x},${1 - y}`).join(' '))
  }
  return svg
}

// Shows a problem above the view, or removes it.
export function report(text) {
  const problem = document.getElementById('problem')
  problem.textContent = text ?? ''
  problem.hidden = !text
}
