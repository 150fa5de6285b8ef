// KafkaJS's driver for tests/support/drivers.py, which describes the commands. Its consumers always commit.
'use strict'
const readline = require('node:readline')
const { Kafka, logLevel } = require('kafkajs')

class Client {
  queue = Promise.resolve()
  settings = {}

  constructor(id) { this.id = id }

  say(...words) { console.log([this.id, ...words].join(' ')) }

  async execute(command, words) {
    try {
      this.say('answer', await this[command](...words) ?? 'ok')
    } catch (error) {
      console.error(error)
      this.say('answer', error.type ?? error.name)
    }
  }

  connect(bootstrap, intervals) {
    const logCreator = () => ({ log }) => console.error(JSON.stringify(log))
    this.kafka = new Kafka({ brokers: bootstrap.split(','), clientId: this.id, logLevel: logLevel.WARN, logCreator })
    this.intervals = intervals === 'quick' ? { heartbeatInterval: 300, maxWaitTimeInMs: 50 } : {}
  }

  set(key, value) { this.settings[key] = value }

  async create(topic) {
    const admin = this.kafka.admin()
    await admin.connect()
    await admin.createTopics({ topics: [{ topic, numPartitions: 2 }], waitForLeaders: false })
    await admin.disconnect()
  }

  async producer(kind) {
    const transactionalId = kind === 'transactional' ? this.id : undefined
    this.writer = this.kafka.producer({ idempotent: kind !== 'plain', transactionalId })
    await this.writer.connect()
  }

  async send(topic, ...records) {
    const offsets = []
    for (const [partition, value, key] of records.map(record => record.split(':'))) {
      const messages = [{ partition: Number(partition), value, key }]
      const [result] = await (this.transaction ?? this.writer).send({ topic, messages })
      offsets.push(result.baseOffset)
    }
    return offsets.join(' ')
  }

  async begin() { this.transaction = await this.writer.transaction() }
  async end() { await this.transaction.commit() }
  async abort() { await this.transaction.abort() }

  async consumer(_protocol, groupId, topic) {
    const reader = this.reader = this.kafka.consumer({ groupId, ...this.intervals })
    reader.on(reader.events.GROUP_JOIN, ({ payload }) => this.say('assigned', payload.memberAssignment[topic]?.length))
    reader.on(reader.events.CRASH, ({ payload }) => this.say('error', payload.error.name))
    await reader.subscribe({ topic, fromBeginning: this.settings['auto.offset.reset'] !== 'latest' })
    const eachMessage = async ({ partition, message }) => this.say('record', partition, message.offset, message.value)
    await reader.run({ eachMessage })
  }

  async close() { await Promise.all([this.reader?.disconnect(), this.writer?.disconnect()]) }
}

const clients = {}
readline.createInterface({ input: process.stdin }).on('close', process.exit).on('line', line => {
  const [id, command, ...words] = line.split(' ')
  const client = clients[id] ??= new Client(id)
  client.queue = client.queue.then(() => client.execute(command, words))
})
