// For Jest's `setupFilesAfterEnv`: adds the preset's broker to reports, and removes the rules that a test leaves
// behind. Those of `beforeAll` stay until the end of the file.
'use strict'
const { Controls, clearedUrls, liveRules } = require('./controls.js')
const { HOOK_TIMEOUT_MS, Log, beginTest } = require('./log.js')
require('./jest-failures.js')

let log
let before = new Set()

beforeAll(() => {
  if (process.env.OTTLA_JEST_LOG) log = Log.attach(process.env.OTTLA_JEST_LOG)
  return beginTest()
}, HOOK_TIMEOUT_MS)

beforeEach(() => {
  before = new Set(liveRules)
  clearedUrls.clear()
})

afterEach(async () => {
  const rules = [...liveRules].filter(rule => !before.has(rule))
  // Removing a rule would let a held request carry this test's records into the next test. A clear does not, and it
  // costs a test that has begun with one only its own records.
  for (const url of [...clearedUrls].filter(url => rules.some(rule => rule.holdsRequestsAt(url)))) {
    await new Controls(url).clear().catch(error => {
      if (error.code !== 'ECONNREFUSED') throw error
    })
  }
  await Promise.all(rules.map(rule => rule.remove()))
})

afterAll(async () => {
  log?.close()
  await Promise.all([...liveRules].map(rule => rule.remove()))
})
