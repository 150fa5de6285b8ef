// Runs in Jest, with the preset and the options that compat/tests/test_packages.py configures.
'use strict'
const controls = require('ottla').attach()

let counter
beforeAll(async () => { counter = await controls.count() })

test('the broker has the configured options', async () => {
  expect((await controls.cluster()).bootstrapServers).toBe(process.env.KAFKA_BOOTSTRAP_SERVERS)
  expect((await controls.topic('orders')).partitions).toHaveLength(2)
  expect(await (await fetch(`${process.env.SCHEMA_REGISTRY_URL}/subjects`)).text()).toBe('[]')
})

test.each([1, 2])('only the rules of a test are removed after it: %i', async () => {
  expect((await controls.rules()).map(rule => rule.id)).toEqual([counter.id])
  await controls.hold()
})
