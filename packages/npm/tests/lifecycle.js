// The preset's setup starts a broker, and its teardown stops it. This runs without Jest.
const assert = require('node:assert')
const { once } = require('node:events')
const net = require('node:net')
const setup = require('ottla/jest-setup.js')
const teardown = require('ottla/jest-teardown.js')

setup().then(async () => {
  const [host, port] = process.env.KAFKA_BOOTSTRAP_SERVERS.split(':')
  const connect = () => once(net.connect(port, host).end(), 'connect')
  await connect()
  await teardown()
  await assert.rejects(connect)
})
