// compat/tests/test_packages.py runs this file without a setup file.
import { start } from 'ottla'
import { startForFile } from 'ottla/vitest.mjs'
import { expect, test } from 'vitest'

const shared = await startForFile()

test.concurrent('a concurrent test cannot clear a shared broker', async () => {
  await expect(shared.clear()).rejects.toThrow(/would delete the records of.*test\.concurrent/)
})

test.concurrent('a concurrent test can clear a broker that it has started', async () => {
  const own = await start()
  await own.clear().finally(own.stop)
})

test('a later test can clear the shared broker', () => shared.clear())
