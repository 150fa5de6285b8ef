import type { Broker, Options } from './index.js'

/**
 * Starts a broker that stops after the last test of the current file. Call this at the top level of a setup file or a
 * test file.
 *
 * It sets KAFKA_BOOTSTRAP_SERVERS, OTTLA_CONTROLS_URL, OTTLA_WEB_UI_URL and, with a registry, SCHEMA_REGISTRY_URL. It
 * also adds the broker's report to each failed test, and removes the rules that a test leaves behind.
 */
export function startForFile(options?: Options): Promise<Broker>
