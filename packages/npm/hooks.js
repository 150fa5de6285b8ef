// What Jest and Vitest both do around a test.
'use strict'
const { Controls, WaitTimeout, clearedUrls, liveRules, waits } = require('./controls.js')
const { sectionsOfLogs } = require('./log.js')

/** Returns the environment variables that tell an application and `attach` where a broker is. */
function variablesOf(broker) {
  return {
    KAFKA_BOOTSTRAP_SERVERS: broker.bootstrapServers,
    OTTLA_CONTROLS_URL: broker.controlsUrl,
    OTTLA_WEB_UI_URL: broker.webUiUrl,
    ...(broker.schemaRegistryUrl && { SCHEMA_REGISTRY_URL: broker.schemaRegistryUrl }),
  }
}

/** Call this before a test. Returns a function that removes the rules that the test has left behind. */
function trackRules() {
  const before = new Set(liveRules)
  clearedUrls.clear()
  return async () => {
    const rules = [...liveRules].filter(rule => !before.has(rule))
    // Removing a rule would let a held request carry this test's records into the next test. A clear does not, and it
    // costs a test that has begun with one only its own records.
    for (const url of [...clearedUrls].filter(url => rules.some(rule => rule.holdsRequestsAt(url)))) {
      await new Controls(url).clear().catch(error => {
        if (error.code !== 'ECONNREFUSED') throw error
      })
    }
    await Promise.all(rules.map(rule => rule.remove()))
  }
}

/** Returns the report of a failed test: the state of its unfinished waits, and what `collectLogs` has found. */
async function failureReport() {
  const unfinished = [...waits.unfinished]
  waits.unfinished.clear()
  const states = (await Promise.allSettled(unfinished.map(askNow => askNow())))
    .filter(({ reason }) => reason instanceof WaitTimeout)
    .map(({ reason }) => `A wait has not finished: ${reason.message}`)
  return [...states, ...sectionsOfLogs()].join('\n\n')
}

module.exports = { failureReport, trackRules, variablesOf }
