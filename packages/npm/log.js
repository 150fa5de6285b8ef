// Keeps the warnings of brokers for the report of a failed test.
'use strict'
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')

const MAX_LINES = 20
const MAX_BYTES = 16_384
const MAX_SECTIONS_OF_STOPPED_BROKERS = 10
const watched = new Set()
// A test may stop its broker before Jest sees the failure.
let ofStoppedBrokers = []

/** A broker's standard error. It goes to a file, which can be read at any time and by other processes. */
class Log {
  constructor(descriptor = openUnnamedFile()) {
    this.descriptor = descriptor
  }

  /** Ends the broker's start, and includes this log in reports from now on. */
  watch(address, sizeAtStart = this.size()) {
    Object.assign(this, { address, sizeAtStart, mark: sizeAtStart })
    watched.add(this)
  }

  /** Returns a text with which another process can `attach`. */
  share() {
    return JSON.stringify([`/proc/${process.pid}/fd/${this.descriptor}`, this.address, this.sizeAtStart])
  }

  static attach(shared) {
    const [file, address, sizeAtStart] = JSON.parse(shared)
    // A sandbox may hide /proc, which is no reason to fail the tests.
    if (!fs.existsSync(file)) return undefined
    const log = new Log(fs.openSync(file, 'r'))
    log.watch(address, sizeAtStart)
    return log
  }

  size() {
    return fs.fstatSync(this.descriptor).size
  }

  read(start = 0, end = this.size()) {
    const bytes = Buffer.alloc(end - start)
    fs.readSync(this.descriptor, bytes, 0, bytes.length, start)
    return bytes.toString().trim()
  }

  tail(start = 0, end = this.size()) {
    const lines = this.read(Math.max(start, end - MAX_BYTES), end).split('\n')
    const isCut = lines.length > MAX_LINES || end - start > MAX_BYTES
    return (isCut ? '(earlier lines are left out)\n' : '') + lines.slice(-MAX_LINES).join('\n')
  }

  sections() {
    return [['from its start', this.tail(0, this.sizeAtStart)], ['during this test', this.tail(this.mark)]]
      .filter(([, text]) => text)
      .map(([when, text]) => `Warnings of Ottla at ${this.address} ${when}:\n${text}`)
  }

  close() {
    if (watched.delete(this)) {
      ofStoppedBrokers = [...ofStoppedBrokers, ...this.sections()].slice(-MAX_SECTIONS_OF_STOPPED_BROKERS)
    }
    this.finalTail = this.tail()
    fs.closeSync(this.descriptor)
  }
}

function openUnnamedFile() {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'ottla-'))
  const descriptor = fs.openSync(path.join(directory, 'log'), 'a+')
  fs.rmSync(directory, { recursive: true })
  return descriptor
}

/** Leaves the warnings so far out of later reports, except for those of a start. */
function markLogs() {
  ofStoppedBrokers = []
  for (const log of watched) log.mark = log.size()
}

function sectionsOfLogs() {
  return [...watched].flatMap(log => log.sections()).concat(ofStoppedBrokers)
}

module.exports = { Log, markLogs, sectionsOfLogs }
