// These tests pass. compat/tests/test_packages.py reads what Jest prints about them, with and without the preset.
'use strict'
const fs = require('node:fs')
const { start } = require('ottla')
const slowRebalance = require('../slow-rebalance.js')

let broker
beforeAll(async () => {
  const { KAFKA_BOOTSTRAP_SERVERS: bootstrapServers, OTTLA_JEST_LOG: log } = process.env
  const warnings = () => fs.readFileSync(JSON.parse(log)[0], 'utf8')
  broker = log ? { bootstrapServers, warnings } : await start(globalThis.ottla)
}, 60_000)
afterAll(() => broker.stop?.())

describe('shop', () => {
  test('shared', () => slowRebalance(broker, 'billing'), 60_000)

  test('quick', () => expect(broker.warnings()).toContain('heartbeat.interval'))
})

test('own', async () => {
  const own = await start({ topics: ['orders'] })
  await slowRebalance(own, 'shipping').finally(own.stop)
}, 60_000)
