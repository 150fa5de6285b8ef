// For Jest's `setupFilesAfterEnv`: adds the preset's broker to reports, and removes the rules that a test leaves
// behind. Those of `beforeAll` stay until the end of the file.
'use strict'
const { liveRules } = require('./controls.js')
const { trackRules } = require('./hooks.js')
const { HOOK_TIMEOUT_MS, Log, beginTest } = require('./log.js')
require('./jest-failures.js')

let log
let removeRulesOfTest

beforeAll(() => {
  if (process.env.OTTLA_JEST_LOG) log = Log.attach(process.env.OTTLA_JEST_LOG)
  return beginTest()
}, HOOK_TIMEOUT_MS)

beforeEach(() => {
  removeRulesOfTest = trackRules()
})

afterEach(() => removeRulesOfTest?.())

afterAll(async () => {
  log?.close()
  await Promise.all([...liveRules].map(rule => rule.remove()))
})
