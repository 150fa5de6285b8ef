// For Jest's `globalSetup`: a broker for the whole run, at the address in KAFKA_BOOTSTRAP_SERVERS. `attach()` finds its
// controls in OTTLA_CONTROLS_URL. The options of `start` come from `globals.ottla` in Jest's configuration.
'use strict'
const { start } = require('./index.js')

module.exports = async (_, project) => {
  const broker = await start(project?.globals?.ottla)
  globalThis.__ottla = broker
  process.env.KAFKA_BOOTSTRAP_SERVERS = broker.bootstrapServers
  process.env.OTTLA_CONTROLS_URL = broker.controlsUrl
  process.env.OTTLA_PAGE_URL = broker.pageUrl
  process.env.OTTLA_JEST_LOG = broker.shareLog()
  if (broker.schemaRegistryUrl) process.env.SCHEMA_REGISTRY_URL = broker.schemaRegistryUrl
  // Brokers that the workers start get the same seed.
  if (process.env.OTTLA_CHAOS && broker.chaosSeed !== undefined) process.env.OTTLA_CHAOS = broker.chaosSeed
}
