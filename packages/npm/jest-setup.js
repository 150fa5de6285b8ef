// For Jest's `globalSetup`: starts a broker for each worker, so that files that run in parallel never meet. The options
// of `start` come from `globals.ottla` in Jest's configuration.
'use strict'
const { variablesOf } = require('./hooks.js')
const { start } = require('./index.js')

module.exports = async (config, project) => {
  const workers = config?.maxWorkers ?? 1
  if (workers > 1 && !project.setupFiles.some(file => file.endsWith('jest-worker.js'))) {
    throw new Error("Jest's workers would share a broker: add 'ottla/jest-worker.js' at the start of setupFiles")
  }
  const brokers = globalThis.__ottla = await Promise.all(Array.from({ length: workers }, () => start(project?.globals?.ottla)))
  const variables = brokers.map(broker => ({ ...variablesOf(broker), OTTLA_JEST_LOG: broker.shareLog() }))
  Object.assign(process.env, variables[0], { OTTLA_JEST_WORKERS: JSON.stringify(variables) })
  // Brokers that the workers start get the same seed.
  if (process.env.OTTLA_CHAOS && brokers[0].chaosSeed !== undefined) process.env.OTTLA_CHAOS = brokers[0].chaosSeed
}
