// For Jest's `setupFiles`: puts the addresses of this worker's broker into the environment.
'use strict'
const { JEST_WORKER_ID, OTTLA_JEST_WORKERS = '[]' } = process.env

Object.assign(process.env, JSON.parse(OTTLA_JEST_WORKERS)[JEST_WORKER_ID - 1])
