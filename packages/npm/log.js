// Collects the warnings and events of brokers, and the errors of their clients, for the report of a failed test.
//
// One warning is also printed for tests that pass: that of a slow rebalance, because nothing else explains the delay.
'use strict'
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { send } = require('./http.js')

// At DEBUG, the broker sums up no similar lines. Otherwise a test could lose its events because of earlier tests.
const LEVELS = 'admin=debug,group=debug,state=debug,transaction=debug'
const DETAIL = /^\S+ DEBUG ottla::(admin|group|state|transaction): /
const EVENT = /^\S+ +(INFO|DEBUG|TRACE) /
const FAILED_REQUEST = /Request failed error=(\w+) api=(\w+)/
const SLOW_REBALANCE = /Rebalance is still waiting for a member|Group was waiting for a member that has timed out/
const SLOW_REBALANCE_FIX = `\
If that member has gone without leaving its group, the group waits until the member's session times out.
To fix this, disconnect every consumer, give each test its own group id, or lower the consumer's session timeout.
See "If a test is now slower" in the guide "Switch your tests to Ottla".`
const MAX_WARNINGS = 20
const MAX_EVENTS = 50
const MAX_ERRORS = 50
const MAX_SECTIONS_OF_STOPPED_BROKERS = 20
const CHUNK_BYTES = 1 << 20
const TIMEOUT_MS = 2000
// For hooks that ask the journal, which must not fail because Jest's timeout is short.
const HOOK_TIMEOUT_MS = 30_000
// No request has a higher number, so the journal only tells its last one.
const END_OF_JOURNAL = 10 ** 15
// As in the broker's request_log.rs: errors that are part of the protocol, or only tell a client to ask again.
const ROUTINE_ERRORS = `
  CONCURRENT_TRANSACTIONS COORDINATOR_LOAD_IN_PROGRESS COORDINATOR_NOT_AVAILABLE ELECTION_NOT_NEEDED
  FENCED_LEADER_EPOCH FETCH_SESSION_ID_NOT_FOUND GROUP_ID_NOT_FOUND ILLEGAL_GENERATION INVALID_FETCH_SESSION_EPOCH
  INVALID_SHARE_SESSION_EPOCH LEADER_NOT_AVAILABLE MEMBER_ID_REQUIRED NOT_CONTROLLER NOT_COORDINATOR
  NOT_LEADER_OR_FOLLOWER OFFSET_NOT_AVAILABLE OPERATION_NOT_ATTEMPTED REBALANCE_IN_PROGRESS SHARE_SESSION_NOT_FOUND
  STALE_MEMBER_EPOCH TOPIC_ALREADY_EXISTS UNKNOWN_LEADER_EPOCH UNSTABLE_OFFSET_COMMIT
`.trim().split(/\s+/)

const watched = new Set()
// A test may stop its broker before Jest sees the failure.
let ofStoppedBrokers = []
// Outside of Jest and Vitest, nothing needs to be collected.
let hasReports = false
let nameOfRunningTest = () => undefined

/** The last lines of one kind. */
class Tail {
  #lines = []
  #isCut = false

  constructor(limit) {
    this.limit = limit
  }

  add(line) {
    this.#isCut = this.#lines.push(line) > this.limit
    if (this.#isCut) this.#lines.shift()
  }

  text() {
    return (this.#isCut ? '(earlier lines are omitted)\n' : '') + this.#lines.join('\n')
  }
}

/** What has happened since a position in the log and a request in the journal. */
class Excerpt {
  warnings = new Tail(MAX_WARNINGS)
  events = new Tail(MAX_EVENTS)
  slowRebalances = []
  #errors = new Map()
  #dropped = 0

  constructor(position = 0, lastRequest = 0) {
    Object.assign(this, { position, lastRequest })
  }

  addRequests({ requests, dropped, last }) {
    // Calls can overlap, and then get the same requests.
    for (const error of requests.filter(({ number }) => number > this.lastRequest).map(errorOf).filter(Boolean)) {
      const key = this.#errors.has(error) || this.#errors.size < MAX_ERRORS ? error : 'other errors'
      this.#errors.set(key, (this.#errors.get(key) ?? 0) + 1)
    }
    this.#dropped += dropped
    this.lastRequest = Math.max(this.lastRequest, last)
  }

  addLine(line) {
    const failed = FAILED_REQUEST.exec(line)
    const isCounted = failed && [...this.#errors.keys()].some(error => error.startsWith(`${failed[2]}: ${failed[1]} `))
    if (SLOW_REBALANCE.test(line)) this.slowRebalances.push(line)
    if (!EVENT.test(line)) this.warnings.add(line)
    else if (!isCounted && !DETAIL.test(line)) this.events.add(line)
  }

  errors() {
    const note = this.#dropped ? [`(${this.#dropped} earlier requests are omitted)`] : []
    return [...note, ...[...this.#errors].map(([error, count]) => `${count} x ${error}`)].join('\n')
  }
}

function errorOf(request) {
  const fault = (request.fault ?? '').split(' ')[0]
  const isInjected = fault === request.error || fault === 'disconnect'
  if (!isInjected && (!request.error || ROUTINE_ERRORS.includes(request.error))) return undefined
  const names = ['topics', 'group', 'transactional_id'].filter(name => request[name]?.length)
  const fields = [...names, 'client_id'].map(name => `${name}=${request[name]}`)
  return `${request.api}: ${isInjected ? `${fault} (injected)` : request.error} ${fields.join(' ')}`
}

/** A broker's standard error. It goes to a file, which can be read at any time and by other processes. */
class Log {
  #finalWarnings
  #searchedBytes

  constructor(descriptor = openUnnamedFile()) {
    this.descriptor = descriptor
  }

  /** Ends the broker's start, and includes this log in reports from now on. */
  watch(address, controlsUrl, atStart = this.warnings()) {
    Object.assign(this, { address, controlsUrl, atStart, ofTest: new Excerpt(this.size()) })
    this.#searchedBytes = this.ofTest.position
    watched.add(this)
  }

  /** Returns a text with which another process can `attach`. That process takes over the reports. */
  share() {
    watched.delete(this)
    return JSON.stringify([`/proc/${process.pid}/fd/${this.descriptor}`, this.address, this.controlsUrl, this.atStart])
  }

  static attach(shared) {
    const [file, ...broker] = JSON.parse(shared)
    // A sandbox may hide /proc, which is no reason to fail the tests.
    const log = fs.existsSync(file) ? new Log(fs.openSync(file, 'r')) : new Log()
    log.watch(...broker)
    return log
  }

  /** A closed log has no more lines. */
  size() {
    return this.descriptor === undefined ? 0 : fs.fstatSync(this.descriptor).size
  }

  warnings() {
    return this.#finalWarnings ?? this.#readInto(new Excerpt()).warnings.text()
  }

  async beginTest() {
    const journal = await this.#journal(END_OF_JOURNAL)
    this.ofTest = new Excerpt(this.size(), journal?.last ?? this.ofTest.lastRequest)
  }

  async collect() {
    const journal = await this.#journal(this.ofTest.lastRequest)
    if (journal) this.ofTest.addRequests(journal)
    this.#readInto(this.ofTest)
  }

  sections() {
    const broker = `Ottla at ${this.address}`
    return [
      [`Warnings of ${broker} during startup`, this.atStart],
      [`Warnings of ${broker} during this test`, this.ofTest.warnings.text()],
      [`Events of ${broker} during this test`, this.ofTest.events.text()],
      [`Errors that clients got from ${broker} during this test`, this.ofTest.errors()],
    ].filter(([, text]) => text).map(([title, text]) => `${title}:\n${text}`)
  }

  /** Prints the warnings about slow rebalances since the previous call. */
  printSlowRebalances() {
    const { position, slowRebalances } = this.#readInto(new Excerpt(this.#searchedBytes))
    this.#searchedBytes = position
    if (!slowRebalances.length) return
    const test = nameOfRunningTest()
    const title = `Ottla: a consumer group had to wait${test ? ` during ${test}` : ''}:`
    // Runners can hide the console of passing tests, or fail a test that uses it.
    process.stderr.write([title, ...slowRebalances, SLOW_REBALANCE_FIX, ''].join('\n'))
  }

  /** Call this before the broker stops, since its journal ends with it, and its shutdown is no news. */
  async closeBeforeStop() {
    if (hasReports && watched.has(this)) await this.collect()
    this.close()
  }

  close() {
    if (this.descriptor === undefined) return
    if (watched.delete(this)) {
      this.printSlowRebalances()
      this.#readInto(this.ofTest)
      ofStoppedBrokers = [...ofStoppedBrokers, ...this.sections()].slice(-MAX_SECTIONS_OF_STOPPED_BROKERS)
    }
    this.#finalWarnings = this.warnings()
    fs.closeSync(this.descriptor)
    this.descriptor = undefined
  }

  #readInto(excerpt) {
    for (const end = this.size(); excerpt.position < end;) {
      const bytes = Buffer.alloc(Math.min(CHUNK_BYTES, end - excerpt.position))
      fs.readSync(this.descriptor, bytes, 0, bytes.length, excerpt.position)
      const length = bytes.lastIndexOf('\n')
      if (length < 0) break
      excerpt.position += length + 1
      for (const line of bytes.toString('utf8', 0, length).split('\n')) excerpt.addLine(line)
    }
    return excerpt
  }

  /** Resolves to undefined if the broker does not answer. */
  async #journal(after) {
    try {
      const { text } = await send('GET', `${this.controlsUrl}/requests?after=${after}`, { timeoutMs: TIMEOUT_MS })
      const journal = JSON.parse(text)
      return 'last' in journal ? journal : undefined
    } catch {
      return undefined
    }
  }
}

function openUnnamedFile() {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'ottla-'))
  const descriptor = fs.openSync(path.join(directory, 'log'), 'a+')
  fs.rmSync(directory, { recursive: true })
  return descriptor
}

/** `describeTest` returns the name of the running test, or that of its file between tests. */
function enableReports(describeTest) {
  hasReports = true
  nameOfRunningTest = describeTest
}

function printSlowRebalances() {
  for (const log of watched) log.printSlowRebalances()
}

/** Leaves all that has happened so far out of later reports, except for the warnings of a start. */
async function beginTest() {
  await Promise.all([...watched].map(log => log.beginTest()))
  ofStoppedBrokers = []
}

/** Saves the journal before a call that may empty it, and leaves the lines of its restarts out of the report. */
async function aroundCall(controlsUrl, method, target, call) {
  const isReset = hasReports && method !== 'GET' && /^\/(clear|reset|snapshots)/.test(target)
  const log = isReset && [...watched].find(log => log.controlsUrl === controlsUrl)
  if (!log) return call()
  await log.collect()
  const result = await call()
  log.ofTest.position = log.size()
  return result
}

function collectLogs() {
  return Promise.all([...watched].map(log => log.collect()))
}

/** Has what the last `collectLogs` has found. */
function sectionsOfLogs() {
  return [...watched].flatMap(log => log.sections()).concat(ofStoppedBrokers)
}

module.exports = {
  HOOK_TIMEOUT_MS, LEVELS, Log, aroundCall, beginTest, collectLogs, enableReports, printSlowRebalances, sectionsOfLogs,
}
