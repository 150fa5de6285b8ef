// compat/tests/test_packages.py runs this file in Jest, with and without the preset.
'use strict'
const { attach, start } = require('ottla')

let shared
beforeAll(async () => {
  shared = process.env.OTTLA_CONTROLS_URL ? attach() : await start()
  await shared.snapshot('empty')
  await shared.clear()
}, 60_000)
afterAll(() => shared.stop?.())

test.concurrent('a concurrent test cannot delete the records of a shared broker', async () => {
  for (const call of [() => shared.clear(), () => shared.reset(), () => shared.restore('empty')]) {
    await expect(call()).rejects.toThrow(/would delete the records of.*test\.concurrent/)
  }
}, 60_000)

test.concurrent.each([1, 2])('a concurrent test can clear a broker that it has started: %i', async () => {
  const own = await start()
  await own.clear().finally(own.stop)
}, 60_000)

test('a later test can clear the shared broker', () => shared.clear())
