// The integration with Vitest. vitest.d.mts describes it.
import { afterAll, beforeEach } from 'vitest'
import { failureReport, trackRules, variablesOf } from './hooks.js'
import { start } from './index.js'
import { noteConcurrentTest } from './jest-concurrent.js'
import { HOOK_TIMEOUT_MS, beginTest, collectLogs, enableReports, printSlowRebalances } from './log.js'

const runningTests = new Set()
let fileName

export async function startForFile(options) {
  enableReports(() => [...runningTests].map(nameOf).join(', ') || fileName)
  const broker = await start(options)
  Object.assign(process.env, variablesOf(broker))
  beforeEach(watchTest, HOOK_TIMEOUT_MS)
  afterAll(async () => {
    printSlowRebalances()
    await broker.stop()
  }, HOOK_TIMEOUT_MS)
  return broker
}

async function watchTest({ task, onTestFinished }) {
  // A file with several brokers has this hook several times.
  if (runningTests.has(task)) return
  fileName = task.file.name
  printSlowRebalances()
  runningTests.add(task)
  // Concurrent tests share their reports and rules, because a call does not tell from which of them it comes.
  const cleanUp = task.concurrent ? noteConcurrentTest(task) : trackRules()
  // This runs after all `afterEach` hooks.
  onTestFinished(async () => {
    printSlowRebalances()
    runningTests.delete(task)
    if (task.result.state === 'fail') await explain(task)
    await cleanUp()
  }, HOOK_TIMEOUT_MS)
  if (runningTests.size === 1) await beginTest()
}

async function explain(task) {
  await collectLogs()
  const message = await failureReport()
  if (message) task.result.errors.push({ name: 'Ottla', message })
}

function nameOf(task) {
  return task === task.file ? task.name : `${nameOf(task.suite ?? task.file)} > ${task.name}`
}
