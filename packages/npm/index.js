// A Kafka broker for tests: starts in milliseconds on a free port, keeps its data in memory, and ends with the process that started it.
//
//     const { start } = require('ottla')
//     const broker = await start({ topics: ['orders:6'], 'num.partitions': 3 })
//     new Kafka({ brokers: broker.brokers })
//     await broker.stop()
//
// index.d.ts describes all options and methods.
'use strict'
const { spawn } = require('node:child_process')
const { randomInt } = require('node:crypto')
const path = require('node:path')
const { noteStart, state: jestState } = require('./jest-concurrent.js')
const { Controls, OttlaError, Rule, WaitTimeout, fieldsOf } = require('./controls.js')
const { LEVELS, Log, printSlowRebalances } = require('./log.js')
const { findProgram } = require('./program.js')
require('./jest-failures.js')

const READY = /^(?:Ottla node \d+ listens on|The cluster is ready:) (\S+?),?\s/m
const WEB_UI = /^The web UI is at (\w+:\/\/[^/]+\/)/m
// All brokers of a process get the same random seed, so that one number repeats the run.
const randomSeed = randomInt(1_000_000)

// This is for brokers that are never stopped. Jest loads the package again for each file, and has its own hooks.
if (!jestState) process.once('exit', printSlowRebalances)

class Broker extends Controls {
  #child

  constructor(child, bootstrapServers, chaosSeed) {
    super(/^The test controls are at (\S+)/m.exec(child.output)[1])
    Object.assign(this, { bootstrapServers, brokers: bootstrapServers.split(','), chaosSeed })
    this.schemaRegistryUrl = /^The schema registry is at (\S+)/m.exec(child.output)?.[1]
    this.webUiUrl = WEB_UI.exec(child.output)?.[1]
    this.#child = child
    if (chaosSeed === undefined) return
    process.stderr.write(`Ottla: chaos is on, with seed ${chaosSeed}\n`)
    // The report is printed even if the tests never stop the broker.
    const stop = () => this.stop()
    process.once('beforeExit', stop)
    child.ended.then(() => {
      process.off('beforeExit', stop)
      const report = /^Chaos has injected[^]*/m.exec(child.output)
      if (report) process.stderr.write(`Ottla: ${report[0].replace('--chaos=', 'OTTLA_CHAOS=')}`)
    })
  }

  warnings() {
    return this.#child.log.warnings()
  }

  /** For jest-setup.js. */
  shareLog() {
    return this.#child.log.share()
  }

  // This is bound, so that `const { stop } = await start()` works.
  stop = () => this.#child.stop()
}
if (Symbol.asyncDispose) Broker.prototype[Symbol.asyncDispose] = async function () { await this.stop() }

/** The process of a broker or a cluster. */
class Child {
  output = ''
  log = new Log()

  constructor(program, args) {
    const env = { ...process.env, RUST_LOG: `${LEVELS},${process.env.RUST_LOG ?? ''}` }
    this.process = spawn(program, args, { env, stdio: ['pipe', 'pipe', this.log.descriptor] })
    this.ended = new Promise(resolve => this.process.once('close', resolve)).finally(() => this.log.close())
    /** Resolves to the bootstrap servers, or to undefined if the process ends first. */
    this.ready = new Promise((resolve, reject) => {
      this.process.once('error', reject)
      this.process.stdout.on('data', data => {
        this.output = (this.output + data).slice(-100_000)
        const found = READY.exec(this.output)
        if (found) resolve(found[1])
      })
      this.ended.then(() => resolve(undefined))
    })
  }

  /** Decides whether the broker keeps the process that started it from ending. */
  keepParentAlive(keep) {
    for (const part of [this.process, this.process.stdin, this.process.stdout]) part[keep ? 'ref' : 'unref']()
  }

  async stop() {
    this.keepParentAlive(true)
    await this.log.closeBeforeStop()
    this.process.stdin.end()
    return this.ended
  }
}

async function start(options) {
  const { chaos, ...others } = fieldsOf(options)
  const seed = chaosSeed(chaos)
  const args = [...commandLine(others), ...(seed === undefined ? [] : [`--chaos=${seed}`])]
  const child = new Child(findProgram(), args)
  const bootstrapServers = await child.ready
  if (!bootstrapServers) throw new Error(child.log.warnings() || 'ottla did not start')
  // The broker only warns, as Kafka does. But a test with a mistyped option would prove nothing.
  const unknown = /unknown configuration keys are ignored: (.*)/.exec(child.log.warnings())
  if (unknown) {
    await child.stop()
    throw new TypeError(`Unknown options or broker settings: ${unknown[1]}`)
  }
  const broker = new Broker(child, bootstrapServers, seed)
  child.log.watch(bootstrapServers, broker.controlsUrl)
  noteStart(broker.controlsUrl)
  child.keepParentAlive(false)
  return broker
}

function commandLine({ topics = [], brokers = 1, fixture, fixturesDir = '.', schemaRegistry, ...settings }) {
  if (!Array.isArray(topics)) throw new TypeError("topics must be an array, such as ['orders:6']")
  const wanted = brokers === 1 ? { listeners: 'PLAINTEXT://127.0.0.1:0', ...settings } : settings
  return [
    ...(brokers === 1 ? [] : ['cluster', `--brokers=${brokers}`, '--port=0']),
    // The broker ends with its input, so also when this process is killed.
    '--memory', '--until-input-ends', '--test-controls=127.0.0.1:0',
    `--fixtures-dir=${path.resolve(fixturesDir)}`,
    ...topics.map(topic => `--topic=${topic}`),
    ...(fixture === undefined ? [] : [`--fixture=${fixture}`]),
    ...(schemaRegistry ? ['--schema-registry=127.0.0.1:0'] : []),
    ...Object.entries(wanted).map(([name, value]) => `--override=${name}=${value}`),
  ]
}

/** Returns undefined if chaos is off. */
function chaosSeed(option) {
  const variable = process.env.OTTLA_CHAOS || undefined
  const seed = option === true ? variable ?? 'random' : option ?? variable
  if (seed === undefined || seed === false) return undefined
  if (seed === 'random') return randomSeed
  if (!/^\d{1,15}$/.test(seed)) throw new TypeError(`The chaos seed must be a number or 'random', not '${seed}'`)
  return Number(seed)
}

function attach(url = process.env.OTTLA_CONTROLS_URL) {
  if (!url) throw new TypeError("attach() needs a URL, or OTTLA_CONTROLS_URL from Jest's preset or Vitest's startForFile")
  return new Controls(url)
}

module.exports = { start, attach, Broker, Controls, OttlaError, Rule, WaitTimeout }
