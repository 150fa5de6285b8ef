// Makes a group wait for a member until the broker warns about it. The topic `orders` must exist.
'use strict'
const { setTimeout } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

module.exports = async (broker, groupId) => {
  const join = async clientId => {
    const kafka = new Kafka({ brokers: [broker.bootstrapServers], clientId, logLevel: logLevel.NOTHING })
    // A member learns of a rebalance only from its next heartbeat.
    const consumer = kafka.consumer({ groupId, heartbeatInterval: 110_000, sessionTimeout: 120_000, maxWaitTimeInMs: 50 })
    await consumer.subscribe({ topic: 'orders' })
    await consumer.run({ eachMessage: async () => {} })
    return consumer
  }
  const silent = await join('gone')
  const joining = join('waiting')
  while (!broker.warnings().includes(`still waiting for a member group=${groupId} `)) await setTimeout(50)
  await silent.disconnect()
  await (await joining).disconnect()
}
