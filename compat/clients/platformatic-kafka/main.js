// @platformatic/kafka: main.js BOOTSTRAP PREFIX CASE... (see harness/matrix.py)
import { Admin, Consumer, FetchIsolationLevels, Producer } from '@platformatic/kafka'
import assert from 'node:assert'

const [bootstrap, prefix, ...names] = process.argv.slice(2)
const T0 = BigInt(Date.now() - 3600000)
const base = { clientId: 'compat', bootstrapBrokers: [bootstrap], retries: 20, retryDelay: 50, metadataMaxAge: 100 }
const admin = new Admin(base)
const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))
const shown = value => JSON.stringify(value, (_, v) => (typeof v === 'bigint' ? String(v) : v))
const same = (a, b, what = 'unexpected') => assert.deepStrictEqual(a, b, `${what}: ${shown(a)}`.slice(0, 300))
const range = (from, to) => Array.from({ length: to - from }, (_, i) => from + i)
const numbers = (from, to) => range(from, to).map(String)
const text = messages => messages.map(m => m.value.toString())

async function wait(what, done) {
  for (const end = Date.now() + 45000; !(await done()); await sleep(20)) if (Date.now() > end) throw new Error(`waited in vain: ${what}`)
}

const leaders = async name => {
  const { topics } = await admin.metadata({ topics: [name], forceUpdate: true }).catch(() => ({ topics: new Map() }))
  return (topics.get(name)?.partitions ?? []).filter(p => p.leader >= 0).length
}

async function topic(kind, partitions = 1) {
  const name = `${prefix}-${kind}`
  await admin.createTopics({ topics: [name], partitions, replicas: Number(process.env.REPLICAS) })
  await wait('topic metadata', async () => (await leaders(name)) === partitions)
  return name
}

async function produce(topic, messages, options = {}) {
  const producer = new Producer({ ...base, ...options })
  try {
    return await producer.send({ acks: -1, ...options, messages: messages.map(m => ({ topic, partition: 0, ...m })) })
  } finally {
    await producer.close()
  }
}

const simple = (values, partition = 0) => values.map(v => ({ value: Buffer.from(v), partition, timestamp: T0 }))

// A running consumer: .got collects the messages.
async function consume(topic, { groupId = `${topic}-${Math.random()}`, group = {}, ...options } = {}) {
  const consumer = new Consumer({ ...base, groupId, maxWaitTime: 200, ...group })
  const timing = group.groupProtocol ? {} : { sessionTimeout: 10000, heartbeatInterval: 500, rebalanceTimeout: 10000 }
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest', autocommit: false, ...timing, ...options })
  const got = []
  stream.on('data', message => got.push(message))
  let failure
  stream.on('error', error => { failure = error })
  return {
    consumer,
    got,
    parts: () => (consumer.assignments ?? []).filter(a => a.topic === topic).flatMap(a => a.partitions).sort(),
    read: async n => {
      await wait(`${n} records`, () => { if (failure) throw failure; return got.length >= n })
      await sleep(200)
      return got
    },
    stop: async () => { await stream.close(); await consumer.close(true) },
  }
}

async function readAll(topic, n, options) {
  const c = await consume(topic, options)
  try { return await c.read(n) } finally { await c.stop() }
}

const offset = async (name, timestamp, partition = 0) =>
  (await admin.listOffsets({ topics: [{ name, partitions: [{ partitionIndex: partition, timestamp: BigInt(timestamp) }] }] }))[0].partitions[0].offset

const codec = compression => async () => {
  const name = await topic(`produce-${compression}`)
  const records = range(0, 20).map(i => ({
    key: i % 5 === 0 ? undefined : Buffer.from(`key-${i}`),
    value: i === 3 ? undefined : Buffer.from(range(0, i === 4 ? 0 : 50 * i).map(j => (i * 7 + j) % 256)),
    headers: new Map(i % 4 === 0 ? [] : [[Buffer.from('n'), Buffer.from(`${i}`)], [Buffer.from('bin'), Buffer.from([0, 255, 254])]]),
    timestamp: T0 + BigInt(i * 1000),
  }))
  await produce(name, records, { compression })
  const got = await readAll(name, records.length)
  const plain = m => [m.key ?? null, m.value ?? null, [...m.headers], m.timestamp]
  same(got.map(plain), records.map(plain))
}

const acks = acks => async () => {
  const name = await topic(`acks${acks}`)
  const sent = await produce(name, simple(numbers(0, 100)), { acks })
  if (acks) same(sent.offsets[0].offset, 0n)
  same(text(await readAll(name, 100)), numbers(0, 100))
}

const shared = (kind, group) => async () => {
  const name = await topic(kind, 4), groupId = `${name}-g`
  const a = await consume(name, { groupId, group })
  await wait('the first member gets 4 partitions', () => a.parts().length === 4)
  const b = await consume(name, { groupId, group })
  await wait('2 partitions each', () => a.parts().length === 2 && b.parts().length === 2)
  same([...a.parts(), ...b.parts()].sort(), [0, 1, 2, 3])
  await sleep(500) // a fetch from before may still bring what is the other's now
  const expect = []
  for (const p of range(0, 4)) {
    const values = range(0, 10).map(i => `${p}-${i}`)
    expect.push(...values)
    await produce(name, simple(values, p))
  }
  await wait('all 40 records', () => a.got.length + b.got.length >= 40)
  same(text([...a.got, ...b.got]).sort(), expect, 'every record once')
  await b.stop()
  await wait('the last member gets 4 partitions', () => a.parts().length === 4)
  await a.stop()
}

const COMMITTED = { isolationLevel: FetchIsolationLevels.READ_COMMITTED }, ALL = { isolationLevel: FetchIsolationLevels.READ_UNCOMMITTED }
const transactional = name => new Producer({ ...base, idempotent: true, transactionalId: `${name}-id` })

const cases = {
  'create-topic': async () => {
    const name = await topic('create-topic', 3)
    const codes = error => [error.apiId, ...(error.errors ?? []).flatMap(codes)]
    await assert.rejects(admin.createTopics({ topics: [name] }), error => codes(error).includes('TOPIC_ALREADY_EXISTS'))
  },
  'create-partitions': async () => {
    const name = await topic('create-partitions', 3)
    await admin.createPartitions({ topics: [{ name, count: 5 }] })
    await wait('5 partitions', async () => (await leaders(name)) === 5)
  },
  'produce-none': codec('none'),
  'produce-gzip': codec('gzip'),
  'produce-snappy': codec('snappy'),
  'produce-lz4': codec('lz4'),
  'produce-zstd': codec('zstd'),
  'acks-0': acks(0),
  'acks-1': acks(1),
  'acks-all': acks(-1),
  idempotent: async () => {
    const name = await topic('idempotent'), producer = new Producer({ ...base, idempotent: true })
    for (let i = 0; i < 1000; i += 50) {
      const sent = await producer.send({ messages: simple(numbers(i, i + 50)).map(m => ({ topic: name, ...m })) })
      same(sent.offsets[0].offset, BigInt(i))
    }
    await producer.close()
    same(text(await readAll(name, 1000)), numbers(0, 1000))
  },
  'group-classic': shared('group-classic', {}),
  'group-consumer': shared('group-consumer', { groupProtocol: 'consumer' }),
  'commit-resume': async () => {
    const name = await topic('commit-resume'), groupId = `${name}-g`
    await produce(name, simple(numbers(0, 10)))
    const first = await consume(name, { groupId })
    await (await first.read(5))[4].commit()
    await first.stop()
    same(text(await readAll(name, 5, { groupId })), numbers(5, 10), 'resumed elsewhere')
    const [group] = await admin.listConsumerGroupOffsets({ groups: [groupId] })
    same(group.topics[0].partitions[0].committedOffset, 5n)
  },
  'seek-timestamp': async () => {
    const name = await topic('seek-timestamp')
    await produce(name, range(0, 100).map(i => ({ value: Buffer.from(`${i}`), timestamp: T0 + BigInt(i * 1000) })))
    const found = await offset(name, T0 + 41500n)
    same(found, 42n)
    same(text(await readAll(name, 58, { mode: 'manual', offsets: [{ topic: name, partition: 0, offset: found }] })), numbers(42, 100))
  },
  'txn-commit-abort': async () => {
    const name = await topic('txn-commit-abort'), producer = transactional(name), good = [], all = []
    for (const word of ['first', 'aborted', 'last']) {
      const transaction = await producer.beginTransaction(), words = range(0, 3).map(i => `${word}-${i}`)
      await transaction.send({ messages: simple(words).map(m => ({ topic: name, ...m })) })
      await (word === 'aborted' ? transaction.abort() : transaction.commit())
      all.push(...words)
      if (word !== 'aborted') good.push(...words)
    }
    same(text(await readAll(name, 6, COMMITTED)), good, 'read_committed')
    same(text(await readAll(name, 9, ALL)), all, 'read_uncommitted')
    const open = await producer.beginTransaction()
    await open.send({ messages: [{ topic: name, partition: 0, value: Buffer.from('open') }] })
    same(text(await readAll(name, 6, COMMITTED)), good, 'with an open transaction')
    await open.abort()
    await producer.close()
  },
  'txn-offsets': async () => {
    const source = await topic('txn-offsets-in'), target = await topic('txn-offsets-out'), groupId = `${source}-g`
    await produce(source, simple(numbers(0, 10)))
    const producer = transactional(source)
    for (const commit of [true, false, true]) {
      const c = await consume(source, { groupId, ...COMMITTED }), batch = (await c.read(5)).slice(0, 5)
      const transaction = await producer.beginTransaction()
      await transaction.send({ messages: simple(batch.map(m => String(2 * m.value))).map(m => ({ topic: target, ...m })) })
      await transaction.addConsumer(c.consumer)
      await transaction.addOffset(batch[4])
      await (commit ? transaction.commit() : transaction.abort())
      await c.stop()
    }
    await producer.close()
    same(text(await readAll(target, 10, COMMITTED)), range(0, 10).map(i => String(2 * i)), 'output')
    const [group] = await admin.listConsumerGroupOffsets({ groups: [groupId] })
    same(group.topics[0].partitions[0].committedOffset, 10n)
  },
  'describe-cluster': async () => {
    const { id, brokers } = await admin.metadata({ topics: [] })
    assert(id && brokers.size, shown([id, [...brokers]]))
  },
  configs: async () => {
    const resource = { resourceType: 2, resourceName: await topic('configs') }
    const get = async key => (await admin.describeConfigs({ resources: [resource] }))[0].configs.find(c => c.name === key).value
    same(await get('cleanup.policy'), 'delete')
    await admin.incrementalAlterConfigs({ resources: [{ ...resource, configs: [{ name: 'retention.ms', configOperation: 0, value: '7200000' }] }] })
    await wait('changed config', async () => (await get('retention.ms')) === '7200000')
  },
  'list-offsets': async () => {
    const name = await topic('list-offsets')
    await produce(name, simple(numbers(0, 7)))
    same([await offset(name, -2), await offset(name, -1)], [0n, 7n])
  },
  'delete-records': async () => {
    const name = await topic('delete-records')
    await produce(name, simple(numbers(0, 10)))
    await admin.deleteRecords({ topics: [{ name, partitions: [{ partition: 0, offset: 4n }] }] })
    same(await offset(name, -2), 4n)
    same(text(await readAll(name, 6)), numbers(4, 10))
  },
  'read-topic': async () => {
    const count = Number(process.env.RECORDS)
    same(text(await readAll(process.env.TOPIC, count)), numbers(0, count))
  },
  'delete-topic': async () => {
    const name = await topic('delete-topic')
    await admin.deleteTopics({ topics: [name] })
    await wait('topic gone', async () => !(await admin.listTopics()).includes(name))
  },
  groups: async () => {
    const name = await topic('groups', 2), groupId = `${name}-g`, c = await consume(name, { groupId })
    await wait('assignment', () => c.parts().length === 2)
    assert((await admin.listGroups()).has(groupId))
    const described = async () => (await admin.describeGroups({ groups: [groupId] })).get(groupId)
    const group = await described()
    same([group.state, group.members.size, [...group.members.values()][0].clientId], ['Stable', 1, 'compat'])
    await c.stop()
    await wait('empty', async () => (await described()).state === 'Empty')
    await admin.deleteGroups({ groups: [groupId] })
    await wait('not listed', async () => !(await admin.listGroups()).has(groupId))
  },
  'big-message': async () => {
    const name = await topic('big-message'), value = Buffer.from(range(0, 999000).map(i => (i * 31) % 251))
    await produce(name, [{ value }])
    assert((await readAll(name, 1))[0].value.equals(value))
  },
  'many-partitions': async () => {
    const name = await topic('many-partitions', 100)
    await produce(name, range(0, 1000).map(i => ({ value: Buffer.from(`${i}`), partition: i % 100 })))
    const got = await readAll(name, 1000)
    same(text(got).map(Number).sort((a, b) => a - b), range(0, 1000))
    assert(got.every(m => m.value % 100 === m.partition))
  },
  'auto-create': async () => {
    const name = `${prefix}-auto-create`
    await produce(name, simple(['x']), { autocreateTopics: true })
    same(text(await readAll(name, 1)), ['x'])
  },
}

const reasons = error => [error.message, ...(error.errors ?? []).map(reasons)].join(': ')
for (const name of names) {
  let outcome = `SKIP ${name} not in this client`
  try {
    if (cases[name]) {
      const impossible = await cases[name]()
      outcome = impossible ? `SKIP ${name} ${impossible}` : `PASS ${name}`
    }
  } catch (error) {
    outcome = `FAIL ${name} ${reasons(error)}`.replace(/\s+/g, ' ').slice(0, 500)
  }
  console.log(outcome)
}
process.exit(0)
