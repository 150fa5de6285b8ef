// compat/tests/test_packages.py runs two copies of this file in two workers of Jest, with the preset.
'use strict'
const fs = require('node:fs')
const { Kafka, logLevel } = require('kafkajs')
const controls = require('ottla').attach()

const kafka = new Kafka({ brokers: [process.env.KAFKA_BOOTSTRAP_SERVERS], logLevel: logLevel.NOTHING })
const isFirst = !__filename.includes('second-')

async function waitFor(file) {
  while (!fs.existsSync(file)) await new Promise(resolve => setTimeout(resolve, 10))
}

test('a clear takes only the records of its own worker', async () => {
  const [producer, admin] = [kafka.producer(), kafka.admin()]
  await producer.connect()
  await producer.send({ topic: 'orders', messages: [{ value: 'one' }] })
  if (isFirst) {
    fs.writeFileSync('written', '')
    await waitFor('cleared')
  } else {
    await waitFor('written')
    await controls.clear().finally(() => fs.writeFileSync('cleared', ''))
  }
  const [{ low, high }] = await admin.fetchTopicOffsets('orders')
  await Promise.all([producer.disconnect(), admin.disconnect()])
  expect(high - low).toBe(isFirst ? 1 : 0)
}, 60_000)
