// For Jest's `globalTeardown`.
'use strict'
module.exports = () => Promise.all(globalThis.__ottla.map(broker => broker.stop()))
