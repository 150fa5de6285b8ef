// Some of these tests fail on purpose. compat/tests/test_packages.py reads what Vitest prints.
import { Kafka, logLevel } from 'kafkajs'
import { attach } from 'ottla'
import { startForFile } from 'ottla/vitest.mjs'
import { describe, expect, test } from 'vitest'
import slowRebalance from '../slow-rebalance.js'

// This is the file's second broker, after that of the setup file.
const broker = await startForFile({ topics: ['orders'], 'broker.heartbeat.interval.ms': 5000 })

async function createTopicAndMakeAMistake(topic) {
  const kafka = new Kafka({ brokers: broker.brokers, clientId: 'shop', retry: { retries: 0 }, logLevel: logLevel.NOTHING })
  const admin = kafka.admin()
  await admin.createTopics({ topics: [{ topic }] })
  await expect(admin.createPartitions({ topicPartitions: [{ topic: 'missing', count: 2 }] })).rejects.toThrow()
  await admin.disconnect()
}

test('passes', () => createTopicAndMakeAMistake('earlier'))

test('fails', async () => {
  await createTopicAndMakeAMistake('mine')
  throw new Error('on purpose')
})

test('times out', () => broker.waitForGroup('biling', { lag: 0 }), 500)

test.each([1, 2])('the rules of a test are removed after it: %i', async () => {
  expect(await attach().rules()).toEqual([])
  await attach().count()
})

describe('shop', () => {
  test('slow', () => slowRebalance(broker, 'billing'))
})
