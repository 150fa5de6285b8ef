// The client of the broker's test controls. index.d.ts describes it.
'use strict'
const path = require('node:path')
const { send } = require('./http.js')
const { refuseIfShared } = require('./jest-concurrent.js')
const { aroundCall } = require('./log.js')

const DEFAULT_TIMEOUT_MS = 30_000
// The rules of this process that were not removed yet. hooks.js removes those that a test leaves behind.
const liveRules = new Set()
// The controls that the running test has cleared, also for hooks.js.
const clearedUrls = new Set()

const MS_TO_REPORT = 500
// Jest's fake timers replace the other clocks.
const nowMs = () => process.uptime() * 1000

/** The waits of this process. jest-failures.js limits them, and hooks.js reports those that a failed test has left. */
const waits = {
  deadlineMs: Infinity,
  unfinished: new Set(),

  limit(testTimeoutMs) {
    this.deadlineMs = nowMs() + testTimeoutMs - Math.min(MS_TO_REPORT, testTimeoutMs / 4)
  },

  /** `ask` makes the call, and takes the time that the broker may wait. */
  async run(timeoutMs, ask) {
    const askNow = () => ask(0)
    this.unfinished.add(askNow)
    try {
      return await ask(Math.min(timeoutMs, Math.max(0, Math.round(this.deadlineMs - nowMs()))))
    } finally {
      this.unfinished.delete(askNow)
    }
  },
}

class OttlaError extends Error {
  constructor(status, details) {
    const shown = details.closest ?? (details.group ? [details.group] : [])
    super([details.error, ...shown.map(item => JSON.stringify(item))].join('\n  '))
    Object.assign(this, { name: new.target.name, status, field: details.field })
    // The message shows the details already, so test runners need not print them again.
    Object.defineProperty(this, 'details', { value: details })
  }
}

class WaitTimeout extends OttlaError {}

class Rule {
  #controls
  #latest

  constructor(controls, added) {
    this.#controls = controls
    this.#latest = added
    this.id = added.id
    this.seed = added.seed
    liveRules.add(this)
  }

  async hits() {
    if (liveRules.has(this)) await this.#call('GET')
    return this.#latest.hits
  }

  async wait(options = {}) {
    const { hits = 1, timeoutMs = DEFAULT_TIMEOUT_MS, ...others } = fieldsOf(options)
    if (liveRules.has(this) || this.#latest.hits < hits) {
      await waits.run(timeoutMs, waitMs => this.#call('GET', { hits, waitMs, ...others }))
    }
    return this.#latest.hits
  }

  async remove() {
    if (!liveRules.delete(this)) return
    try {
      await this.#call('DELETE')
    } catch (error) {
      // A clear or a reset has removed the rule already, or the broker has stopped.
      if (error.status !== 404 && error.code !== 'ECONNREFUSED') throw error
    }
  }

  holdsRequestsAt(url) {
    return this.#controls.controlsUrl === url && Boolean(this.#latest.do?.hold || this.#latest.do?.delayMs)
  }

  async #call(method, fields) {
    this.#latest = await this.#controls.call(method, `/faults/${this.id}`, fields)
  }
}
if (Symbol.asyncDispose) Rule.prototype[Symbol.asyncDispose] = Rule.prototype.remove

class Controls {
  constructor(url) {
    this.controlsUrl = url.replace(/\/$/, '')
  }

  error(error, options) { return this.#addRule({ error: error ?? '' }, options) }
  delay(delayMs, options) { return this.#addRule({ delayMs: delayMs ?? '' }, options) }
  hold(options) { return this.#addRule({ hold: true }, options) }
  disconnect(when, options) { return this.#addRule({ disconnect: when ?? '' }, options) }
  count(options) { return this.#addRule({}, options) }

  // Unknown options end up in `match`, where the broker refuses them. It also refuses the '' of a missing effect.
  async #addRule(effect, options) {
    const { when, skip, times, probability, seed, ...match } = fieldsOf(options)
    const rule = { match, do: { ...effect, when }, skip, times, probability, seed }
    return new Rule(this, await this.call('POST', '/faults', rule))
  }

  async rules() { return (await this.call('GET', '/faults')).faults }
  async removeRules() { await this.call('DELETE', '/faults') }
  async journal(filters) { return this.call('GET', '/requests', fieldsOf(filters)) }

  group(group) { return this.call('GET', `/groups/${encodeURIComponent(group)}`) }

  async waitForGroup(group, options) {
    const { timeoutMs = DEFAULT_TIMEOUT_MS, ...conditions } = fieldsOf(options)
    const target = `/groups/${encodeURIComponent(group)}`
    return waits.run(timeoutMs, waitMs => this.call('GET', target, { waitMs, ...conditions }))
  }

  topic(topic) { return this.call('GET', `/topics/${encodeURIComponent(topic)}`) }
  async leader(topic, partition = 0) { return (await this.topic(topic)).partitions[partition].leader }
  cluster() { return this.call('GET', '/cluster') }

  moveLeader(topic, options) { return this.#act('move-leader', { topic }, options) }
  moveCoordinator(options) { return this.#act('move-coordinator', {}, options) }
  async evictMember(group, options) { return (await this.#act('evict-member', { group }, options)).evicted }
  fenceProducer(transactionalId) { return this.#act('fence-producer', { transactionalId }) }
  compact(topic, options) { return this.#act('compact', { topic }, options) }
  kill(node) { return this.#act('kill', { node }) }
  restart(node) { return this.#act('restart', { node }) }
  pause(node) { return this.#act('pause', { node }) }
  resume(node) { return this.#act('resume', { node }) }
  isolate(node) { return this.#act('isolate', { node }) }
  heal(node) { return this.#act('heal', { node }) }

  async #act(name, fields, options) {
    return this.call('POST', `/actions/${name}`, { ...fields, ...fieldsOf(options) })
  }

  async advanceClock(advanceMs, options) {
    return (await this.call('POST', '/clock', { advanceMs, ...fieldsOf(options) })).advancedMs
  }

  async clear() {
    await this.call('POST', '/clear')
    clearedUrls.add(this.controlsUrl)
  }

  async reset() { await this.call('POST', '/reset') }
  async snapshot(name) { await this.call('PUT', snapshotPath(name)) }
  async restore(name) { await this.call('POST', `${snapshotPath(name)}/restore`) }
  async save(name, directory) { await this.call('POST', `${snapshotPath(name)}/save`, { directory: path.resolve(directory) }) }
  async snapshots() { return (await this.call('GET', '/snapshots')).snapshots }
  async deleteSnapshot(name) { await this.call('DELETE', snapshotPath(name)) }
  chaos() { return this.call('GET', '/chaos') }

  async call(method, target, fields = {}) {
    refuseIfShared(this.controlsUrl, target)
    return aroundCall(this.controlsUrl, method, target, () => this.#call(method, target, fields))
  }

  async #call(method, target, fields) {
    const given = renameKeys(fields, key => key.replace(/[A-Z]/g, letter => `_${letter.toLowerCase()}`))
    const query = Object.entries(given).map(pair => pair.map(encodeURIComponent).join('=')).join('&')
    const url = this.controlsUrl + target + (method !== 'POST' && query ? `?${query}` : '')
    const { status, text } = await send(method, url, { body: method === 'POST' ? JSON.stringify(given) : '' })
    const json = text.startsWith('{') ? JSON.parse(text) : { error: text.trim() || `Status ${status}` }
    const result = renameKeys(json, key => key.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase()))
    if (status >= 400) throw new (status === 408 ? WaitTimeout : OttlaError)(status, result)
    return result
  }
}

function snapshotPath(name) {
  return `/snapshots/${encodeURIComponent(name)}`
}

/** Spreading a number or a promise would give no fields, and the mistake would go unnoticed. */
function fieldsOf(options = {}) {
  if (Object.prototype.toString.call(options) !== '[object Object]') {
    throw new TypeError(`The options must be an object, not ${options}`)
  }
  return options
}

/** Converts between JavaScript's camelCase and the snake_case of the API, and leaves out undefined values. */
function renameKeys(value, rename) {
  if (Array.isArray(value)) return value.map(item => renameKeys(item, rename))
  if (value === null || typeof value !== 'object') return value
  const entries = Object.entries(value).filter(([, item]) => item !== undefined)
  // The keys of lag_by_partition are names of topics.
  return Object.fromEntries(entries.map(([key, item]) => [rename(key), key === 'lag_by_partition' ? item : renameKeys(item, rename)]))
}

module.exports = { Controls, OttlaError, Rule, WaitTimeout, clearedUrls, fieldsOf, liveRules, waits }
