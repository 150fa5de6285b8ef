// Makes a failed or slow Jest test say why, also without the preset. Outside of Jest, this does nothing.
//
// Jest tells a test file neither its timeouts nor its failures. So this uses what its runner, jest-circus, keeps in
// global symbols: the event handlers since Jest 30, and before that only the state.
'use strict'
const path = require('node:path')
const { waits } = require('./controls.js')
const { failureReport } = require('./hooks.js')
const { state } = require('./jest-concurrent.js')
const { HOOK_TIMEOUT_MS, beginTest, collectLogs, enableReports, printSlowRebalances } = require('./log.js')

const handlers = globalThis[Symbol.for('EVENT_HANDLERS')]

let isNewTest = false

if (state) enableReports(describeTest)
if (state && handlers) {
  // This comes first, because a later handler sends the result to the reporters.
  handlers.unshift(onEvent)
  handlers.push(afterEvent)
} else if (state && !state.hasStarted && globalThis.afterEach) {
  beforeEach(beginTest, HOOK_TIMEOUT_MS)
  afterAll(printSlowRebalances)
  afterEach(async () => {
    printSlowRebalances()
    if (state.currentlyRunningTest?.errors.length) await collectLogs()
    await explain(state.currentlyRunningTest)
  }, HOOK_TIMEOUT_MS)
}

function describeTest() {
  const names = []
  for (let test = state.currentlyRunningTest; test?.parent; test = test.parent) names.unshift(test.name)
  const file = globalThis.expect?.getState?.().testPath
  return [...(file ? [path.relative('', file)] : []), ...names].join(' > ')
}

function onEvent({ name, test, hook }, { testTimeout }) {
  if (['test_start', 'test_done', 'run_finish'].includes(name)) printSlowRebalances()
  switch (name) {
    case 'test_start':
      // A test that has errors already shows what happened in the `beforeAll` that has failed.
      isNewTest = !test.concurrent && !test.errors.length
      break
    case 'hook_start':
      return waits.limit(hook.timeout || testTimeout)
    case 'test_fn_start':
      // A wait cannot tell to which of several concurrent tests it belongs.
      return waits.limit(test.concurrent ? Infinity : test.timeout || testTimeout)
    case 'hook_success':
    case 'hook_failure':
      waits.limit(Infinity)
      return name === 'hook_failure' || test?.errors.length ? collectLogs() : undefined
    case 'test_fn_success':
    case 'test_fn_failure':
      return name === 'test_fn_failure' || test.errors.length ? collectLogs() : undefined
    case 'test_done':
      return explain(test)
  }
}

// Between hooks and tests, Jest refuses `require`, so a running consumer of KafkaJS would crash while we wait for the
// journal. So we ask only after Jest has entered a hook or a test, and before it leaves one.
function afterEvent({ name, hook }) {
  if (!isNewTest || !(name === 'test_fn_start' || (name === 'hook_start' && hook.type === 'beforeEach'))) return
  isNewTest = false
  return beginTest()
}

async function explain(test) {
  if (!test?.errors.length) return
  const text = await failureReport()
  if (text) test.errors.push(Object.assign(new Error(text), { stack: text }))
}
