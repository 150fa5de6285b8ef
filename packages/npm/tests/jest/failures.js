// Most of these tests fail on purpose. compat/tests/test_packages.py reads their reports, with and without the preset.
'use strict'
const { once } = require('node:events')
const fs = require('node:fs')
const net = require('node:net')
const { attach, start, WaitTimeout } = require('ottla')

let broker
beforeAll(async () => {
  const { KAFKA_BOOTSTRAP_SERVERS: bootstrapServers, OTTLA_JEST_LOG: log } = process.env
  const warnings = () => fs.readFileSync(JSON.parse(log)[0], 'utf8')
  broker = log ? Object.assign(attach(), { bootstrapServers, warnings }) : await start(globalThis.ottla)
}, 60_000)
afterAll(() => broker.stop?.())

/** The broker refuses a request that is too large, and logs its size. */
async function causeWarning(broker, size) {
  const [host, port] = broker.bootstrapServers.split(':')
  await once(net.connect(port, host).end(Buffer.from(size.toString(16), 'hex')).resume(), 'close')
  while (!broker.warnings().includes(size)) await new Promise(setImmediate)
}

test('passes', () => causeWarning(broker, 700_000_000))

test('shared', async () => {
  await causeWarning(broker, 800_000_000)
  throw new Error('on purpose')
})

test('own', async () => {
  const own = await start()
  for (let number = 0; number < 30; number++) await causeWarning(own, 900_000_000 + number)
  await own.stop()
  throw new Error('on purpose')
}, 60_000)

test('default timeout', () => broker.waitForGroup('biling', { lag: 0 }))

test('own timeout', () => broker.waitForGroup('shiping', { lag: 0 }), 2000)

describe('a hook with a longer timeout', () => {
  let waitedMs
  beforeEach(async () => {
    const began = Date.now()
    await expect(broker.waitForGroup('none', { lag: 0, timeoutMs: 5100 })).rejects.toThrow(WaitTimeout)
    waitedMs = Date.now() - began
  }, 60_000)
  test('waits longer', () => expect(waitedMs).toBeGreaterThan(5000))
})
