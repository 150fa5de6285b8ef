// Makes a failed Jest test say why, also without the preset. Outside of Jest, this does nothing.
//
// Jest tells a test file neither its timeouts nor its failures. So this uses what its runner, jest-circus, keeps in
// global symbols: the event handlers since Jest 30, and before that only the state.
'use strict'
const { WaitTimeout, waits } = require('./controls.js')
const { markLogs, sectionsOfLogs } = require('./log.js')

const handlers = globalThis[Symbol.for('EVENT_HANDLERS')]
const state = globalThis[Object.getOwnPropertySymbols(globalThis).find(key => key.description === 'JEST_STATE_SYMBOL')]

if (state && handlers) {
  // This comes first, because a later handler sends the result to the reporters.
  handlers.unshift(onEvent)
} else if (state && !state.hasStarted && globalThis.afterEach) {
  beforeEach(markLogs)
  afterEach(() => explain(state.currentlyRunningTest))
}

function onEvent({ name, test, hook }, { testTimeout }) {
  switch (name) {
    case 'test_start':
      // A test that has errors already shows the warnings of the `beforeAll` that has failed.
      if (!test.concurrent && !test.errors.length) markLogs()
      break
    case 'hook_start':
      return waits.limit(hook.timeout || testTimeout)
    case 'test_fn_start':
      // A wait cannot tell to which of several concurrent tests it belongs.
      return waits.limit(test.concurrent ? Infinity : test.timeout || testTimeout)
    case 'hook_success':
    case 'hook_failure':
      return waits.limit(Infinity)
    case 'test_done':
      return explain(test)
  }
}

async function explain(test) {
  if (!test?.errors.length) return
  const unfinished = [...waits.unfinished]
  waits.unfinished.clear()
  const states = (await Promise.allSettled(unfinished.map(askNow => askNow())))
    .filter(({ reason }) => reason instanceof WaitTimeout)
    .map(({ reason }) => `A wait has not finished: ${reason.message}`)
  const text = [...states, ...sectionsOfLogs()].join('\n\n')
  if (text) test.errors.push(Object.assign(new Error(text), { stack: text }))
}
