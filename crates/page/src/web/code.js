// Keys, values and schemas in full: JSON is indented and coloured, and a button copies the text.

import { make, styled } from './elements.js'
import { indented, isJson } from './format.js'

const TOKENS = /("(?:\\.|[^"\\])*"(?::)?|[-\w.+]+)/

export function code(text) {
  if (!isJson(text)) return make('pre', {}, text)
  // Every second part is a token.
  return make('pre', {}, indented(text).split(TOKENS).map((part, index) => index % 2 ? styled(kindOf(part), part) : part))
}

const kindOf = token => token.endsWith(':') ? 'json-name' : token.startsWith('"') ? 'json-text' : 'json-literal'

// The text is in an attribute, so that a refresh replaces the button if it has changed.
export function copyButton(text, title = 'Copy') {
  async function onclick({ target }) {
    target.classList.toggle('copied', await copy(text))
    setTimeout(() => target.classList.remove('copied'), 1500)
  }
  return make('button', { type: 'button', class: 'small copy', value: text, onclick }, title)
}

// Browsers offer `navigator.clipboard` only with HTTPS and on localhost.
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text).then(() => true, () => false)
  const oncopy = event => {
    event.clipboardData.setData('text/plain', text)
    event.preventDefault()
  }
  document.addEventListener('copy', oncopy, { once: true })
  return document.execCommand('copy')
}
