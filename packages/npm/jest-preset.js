// For `preset: 'ottla'` in Jest's configuration.
'use strict'
module.exports = {
  globalSetup: require.resolve('./jest-setup.js'),
  globalTeardown: require.resolve('./jest-teardown.js'),
  setupFiles: [require.resolve('./jest-worker.js')],
  setupFilesAfterEnv: [require.resolve('./jest-each.js')],
}
