// Tests the options of `start` and the controls. The recipes of docs/testing/recipes.md test the rest.
'use strict'
const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const http = require('node:http')
const os = require('node:os')
const { test } = require('node:test')
const { Kafka, logLevel } = require('kafkajs')
const { start, attach, WaitTimeout } = require('ottla')

async function started(t, options) {
  const broker = await start({ topics: ['my_orders'], ...options })
  t.after(broker.stop)
  return broker
}

function client(broker) {
  return new Kafka({ brokers: broker.brokers, clientId: 'shop', logLevel: logLevel.NOTHING })
}

/** Resolves to the offset. */
async function send(broker) {
  const producer = client(broker).producer()
  await producer.connect()
  const sent = producer.send({ topic: 'my_orders', messages: [{ key: 'key', value: 'value' }] })
  return Number((await sent.finally(() => producer.disconnect()))[0].baseOffset)
}

test('an HTTP mock does not intercept the controls', async t => {
  const broker = await started(t)
  const refuse = () => { throw new Error('unhandled request') }
  t.mock.method(http, 'request', refuse)
  t.mock.method(globalThis, 'fetch', refuse)
  await broker.clear()
})

test('rules apply until they are removed, and show in the journal', async t => {
  const broker = await started(t)
  const error = await broker.error('INVALID_RECORD', { api: 'Produce', clientId: 'sh*', times: 'always' })
  await assert.rejects(send(broker), { type: 'INVALID_RECORD' })
  await error.remove()
  assert.equal(await error.hits(), 1)
  const hold = await broker.hold({ api: 'Produce' })
  const sending = send(broker)
  await hold.wait()
  const { requests } = await broker.journal({ api: 'Produce', clientId: 'shop' })
  assert.deepEqual(requests.map(({ clientId, rule, done }) => [clientId, rule, done]), [['shop', error.id, true], ['shop', hold.id, false]])
  await hold.remove()
  assert.equal(await sending, 0)

  await broker.delay(5, { when: 'after' })
  await broker.disconnect('before')
  assert.deepEqual((await broker.rules()).map(rule => rule.do), [{ delayMs: 5, when: 'after' }, { disconnect: 'before' }])
  await broker.removeRules()
  assert.deepEqual(await broker.rules(), [])
})

test('mistakes are refused', async t => {
  const broker = await started(t)
  await assert.rejects(broker.hold({ topik: 'a' }), { name: 'OttlaError', status: 400, field: 'match.topik' })
  await assert.rejects(broker.disconnect(), { field: 'do.disconnect' })
  await assert.rejects(broker.waitForGroup('g', { timeout: 1 }), { field: 'timeout' })
  await assert.rejects(broker.moveLeader('my_orders', 0), TypeError)
  await assert.rejects(start({ topcs: ['a'] }), /Unknown options.*topcs/)
  await assert.rejects(start({ 'num.partitions': 'many' }), /Invalid value many/)
})

test('a timeout shows the closest requests or the group', async t => {
  const broker = await started(t)
  const rule = await broker.count({ api: 'Produce', topic: 'payments' })
  await send(broker)
  await assert.rejects(rule.wait({ timeoutMs: 0 }), error => error instanceof WaitTimeout && /differsIn.*my_orders/.test(error.message))
  const admin = client(broker).admin()
  await admin.setOffsets({ groupId: 'a/b', topic: 'my_orders', partitions: [{ partition: 0, offset: '0' }] }).finally(() => admin.disconnect())
  assert.deepEqual((await broker.group('a/b')).lagByPartition, { 'my_orders-0': 1 })
  await assert.rejects(broker.waitForGroup('a/b', { lag: 0, timeoutMs: 0 }), /"lag":1/)
})

test('a clear removes the rules, and offsets go on', async t => {
  const broker = await started(t)
  await send(broker)
  await broker.hold()
  await broker.clear()
  assert.deepEqual(await broker.rules(), [])
  assert.ok(await send(broker) > 0)
})

test('a snapshot is restored, saved and deleted', async t => {
  const broker = await started(t, { topics: ['my_orders:1:cleanup.policy=compact'], fixturesDir: os.tmpdir() })
  const fixture = fs.mkdtempSync(`${os.tmpdir()}/fixture-`)
  t.after(() => fs.rmSync(fixture, { recursive: true }))
  await send(broker)
  await broker.compact('my_orders', { partition: 0 })
  await broker.snapshot('s')
  await broker.reset()
  assert.equal(await send(broker), 0)
  await send(broker)
  await broker.restore('s')
  assert.equal(await send(broker), 1)
  await broker.save('s', fixture)
  assert.equal(await send(await started(t, { fixture })), 1)
  await broker.deleteSnapshot('s')
  assert.deepEqual(await broker.snapshots(), [])
})

test('the nodes of a cluster obey', async t => {
  const cluster = await started(t, { brokers: 3 })
  assert.equal(cluster.brokers.length, 3)
  await cluster.moveLeader('my_orders', { to: 2 })
  assert.equal(await cluster.leader('my_orders'), 2)
  assert.equal((await cluster.moveCoordinator({ transactionalId: 't', to: 1 })).to, 1)
  await assert.rejects(cluster.fenceProducer('t'), /No producer has used the transactional id t/)
  const steps = { pause: 'paused', resume: 'running', isolate: 'isolated', heal: 'running', kill: 'dead', restart: 'running' }
  for (const [action, expected] of Object.entries(steps)) {
    const node = (await cluster[action](3)).nodes.find(({ id }) => id === 3)
    assert.equal(node.isolated ? 'isolated' : node.state, expected)
  }
})

for (const brokers of [1, 3]) {
  test(`a reset empties the schema registry, and a restore brings it back (brokers: ${brokers})`, async t => {
    const broker = await started(t, { brokers, schemaRegistry: true })
    const ask = async (path, request) => (await fetch(broker.schemaRegistryUrl + path, request)).json()
    const body = JSON.stringify({ schema: '"string"' })
    await ask('/subjects/orders-value/versions', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body })
    await broker.snapshot('registered')
    await broker.reset()
    assert.deepEqual(await ask('/subjects'), [])
    await broker.restore('registered')
    assert.deepEqual(await ask('/subjects'), ['orders-value'])
  })
}

test('the schema registry is off, unless the option or a setting turns it on', async t => {
  assert.equal((await started(t)).schemaRegistryUrl, undefined)
  assert.match((await started(t, { 'ottla.schema.registry.listeners': '127.0.0.1:0' })).schemaRegistryUrl, /^http:/)
})

test('the page shows the topics after a reset', async t => {
  for (const broker of [await started(t), await started(t, { brokers: 3 })]) {
    await broker.reset()
    assert.match(await (await fetch(`${broker.webUiUrl}api/cluster`)).text(), /my_orders/)
  }
})

test('calls avoid the global agent, which may use a proxy', async t => {
  const broker = await started(t)
  t.mock.method(http.globalAgent, 'addRequest', () => assert.fail('the global agent was used'))
  assert.equal((await attach(broker.controlsUrl).cluster()).bootstrapServers, broker.bootstrapServers)
})

test('OTTLA_CHAOS shows the seed and the report, even if the broker is never stopped', () => {
  const env = { ...process.env, OTTLA_CHAOS: 'random' }
  const script = "require('ottla').start().then(broker => broker.chaos()).then(({ seed }) => console.error(seed))"
  const { stderr } = spawnSync(process.execPath, ['--eval', script], { env, encoding: 'utf8' })
  assert.match(stderr, /with seed (\d+)\n\1\n.*To repeat it, use OTTLA_CHAOS=\1\n/)
})
