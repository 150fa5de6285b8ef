// Keeps concurrent tests from deleting each other's records. It finds those of Jest, and vitest.mjs reports Vitest's.
'use strict'
const { AsyncLocalStorage } = require('node:async_hooks')

// Jest's runner, jest-circus, keeps the tests of the file here.
const state = globalThis[Object.getOwnPropertySymbols(globalThis).find(key => key.description === 'JEST_STATE_SYMBOL')]

// This is global, because `jest.resetModules` loads the package again.
const concurrent = globalThis[Symbol.for('ottla.concurrent')] ??= {
  /** The concurrent test from which a call comes. Jest 29 also runs other tests beside them. */
  caller: new AsyncLocalStorage(),
  started: new Set(),
  /** For each broker that was started while concurrent tests ran, its caller. */
  owners: new Map(),
}

if (state && !state.hasStarted) globalThis.beforeAll?.(() => watch(state.rootDescribeBlock))

function watch(test) {
  test.children?.forEach(watch)
  if (!test.concurrent || !test.fn) return
  // A proxy keeps the number of parameters, from which Jest tells whether a test takes a callback.
  test.fn = new Proxy(test.fn, {
    apply(...call) {
      concurrent.started.add(test)
      const result = concurrent.caller.run(test, Reflect.apply, ...call)
      return result?.then ? Promise.resolve(result).finally(() => concurrent.started.delete(test)) : result
    },
  })
}

// A test that has timed out has a status, but may never end.
const areRunning = () => [...concurrent.started].some(test => !test.status)
const caller = () => concurrent.caller.getStore() ?? 'another test'

/** Returns a function to call when the test has ended. */
function noteConcurrentTest(test) {
  concurrent.started.add(test)
  return () => concurrent.started.delete(test)
}

function noteStart(controlsUrl) {
  if (areRunning()) concurrent.owners.set(controlsUrl, caller())
}

function refuseIfShared(controlsUrl, target) {
  const deletion = /^\/(?:snapshots\/.*\/)?(clear|reset|restore)$/.exec(target)
  if (!deletion || !areRunning() || concurrent.owners.get(controlsUrl) === caller()) return
  throw new Error(`A ${deletion[1]} would delete the records of other tests, because test.concurrent runs them on the same ` +
    'broker. Start a broker in each concurrent test, or give each its own topics and clear only in beforeAll.')
}

module.exports = { noteConcurrentTest, noteStart, refuseIfShared, state }
