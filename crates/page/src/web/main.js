// Shows the view that the address names, refreshes it, and notices when the broker is gone or a login is needed.
//
// A view is a function that returns an `element`, and a function `refresh` that loads data into it. `refresh` returns
// the broker's response, whose field `silent` lists the brokers that have not answered.

import { aclsView } from './acls.js'
import { Refusal, explain, get, logOut, pause, session } from './api.js'
import { brokersView } from './brokers.js'
import { clientsView } from './clients.js'
import { button, report } from './elements.js'
import { groupView, groupsView } from './groups.js'
import { loginView } from './login.js'
import { schemaView, schemasView } from './schemas.js'
import { topicView, topicsView } from './topics.js'

const VIEWS = new Map([
  ['topics', topicsView], ['topic', topicView], ['groups', groupsView], ['group', groupView], ['brokers', brokersView],
  ['schemas', schemasView], ['schema', schemaView], ['acls', aclsView], ['clients', clientsView],
])
const byId = id => document.getElementById(id)

// 'open', 'login' or 'refused'. Undefined until the broker has answered.
let state
let current
let lastAnswer = new Date()

function route() {
  if (state !== 'open') return
  const [first, ...names] = location.hash.slice(1).split('?')[0].split('/').map(decode)
  const kind = VIEWS.has(first) ? first : 'topics'
  for (const link of document.querySelectorAll('header nav a')) {
    link.ariaCurrent = link.hash.startsWith(`#${kind}`) ? 'page' : null
  }
  document.title = `${names[0] ?? document.querySelector('header [aria-current]').textContent} · Ottla`
  show(VIEWS.get(kind)(...names))
}

function decode(part) {
  try { return decodeURIComponent(part) } catch { return part }
}

function show(view) {
  current = view
  report(null)
  for (const dialog of document.querySelectorAll('dialog')) dialog.remove()
  byId('view').replaceChildren(view?.element ?? '')
  if (view?.refresh) keepFresh(view)
}

async function keepFresh(view) {
  for (let isFirst = true; view === current; isFirst = false) {
    const began = Date.now()
    if (isFirst || !document.hidden) {
      const problem = await view.refresh().then(incomplete, explain)
      if (view === current) report(byId('gone').hidden && problem)
    }
    // A large cluster that takes long to answer is asked less often.
    await pause(Math.min(10_000, Math.max(view.interval ?? 2000, 3 * (Date.now() - began))))
  }
}

function incomplete(response) {
  return response?.silent?.length ? `Some data is missing: no response from broker ${response.silent.join(', ')}.` : null
}

// Asks the broker who the viewer is. This needs no other broker, so a failure means that this one is gone.
async function checkSession() {
  try {
    // The second attempt hides the moment in which a proxy changes to another broker.
    const ask = () => get('session', {}, 3)
    const fresh = await ask().catch(error => error instanceof Refusal && error.status < 500 ? Promise.reject(error) : ask())
    const hasChanged = ['cluster', 'user', 'writes', 'schemas', 'diagnostics'].some(name => fresh[name] !== session[name])
    Object.assign(session, fresh)
    enter('open', hasChanged)
  } catch (error) {
    if (error.status === 401) enter('login')
    else if (error.status === 403) enter('refused', false, error.message)
    else showGone(error)
  }
}

function enter(next, hasChanged, reason) {
  lastAnswer = new Date()
  byId('gone').hidden = true
  if (next === state && !hasChanged) return
  state = next
  const user = state === 'open' && session.user
  byId('cluster').textContent = state === 'open' ? `Cluster ${session.cluster}` : ''
  byId('schemas-link').hidden = !session.schemas
  byId('user').replaceChildren(...user ? [`${user} `, button('Log out', () => logOut().finally(checkSession))] : [])
  if (state === 'open') return route()
  show(state === 'login' ? loginView(checkSession) : null)
  report(reason)
}

function showGone(error) {
  const reason = error instanceof Refusal ? error.message : 'The broker is not responding.'
  byId('gone').textContent = `${reason} Last updated at ${lastAnswer.toLocaleTimeString()}. Trying again…`
  byId('gone').hidden = false
  report(null)
}

addEventListener('hashchange', route)
for (;;) {
  await checkSession()
  await pause(1000)
}
