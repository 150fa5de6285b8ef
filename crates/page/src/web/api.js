// Requests to the broker. Paths are relative, so the page also works below a path of a proxy.

// A proxy may serve several clusters at different paths of one origin.
const TOKEN = `ottla-token ${location.pathname}`

// The broker has answered with an error. All other errors mean that it has not answered.
export class Refusal extends Error {
  constructor(status, text) {
    super(text)
    this.status = status
  }
}

// The result of the last `get('session')`: cluster, node, user, writes, schemas and diagnostics.
export const session = {}

export function get(path, values = {}, seconds = 12) {
  return send(`${path}?${new URLSearchParams(values)}`, { method: 'GET', headers: {} }, seconds)
}

export function post(path, values = {}) {
  const headers = { 'Content-Type': 'application/json' }
  return send(path, { method: 'POST', headers, body: JSON.stringify(values) }, 12)
}

export async function logIn(user, password) {
  const { token } = await post('login', { user, password })
  localStorage.setItem(TOKEN, token)
}

export async function logOut() {
  await post('logout').finally(() => localStorage.removeItem(TOKEN))
}

async function send(path, request, seconds) {
  const token = localStorage.getItem(TOKEN)
  if (token) request.headers.Authorization = `Bearer ${token}`
  const response = await fetch(`api/${path}`, { ...request, signal: AbortSignal.timeout(seconds * 1000) })
  if (!response.ok) throw new Refusal(response.status, await response.text())
  return response.json()
}

export const pause = milliseconds => new Promise(resolve => setTimeout(resolve, milliseconds))

export function explain(error) {
  return error instanceof Refusal ? error.message : `The broker is not responding (${error.message}).`
}
