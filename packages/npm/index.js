// A Kafka broker for tests: starts in milliseconds on a free port, keeps its data in memory, and ends with the process that started it.
//
//     const { start } = require('ottla')
//     const broker = await start({ 'num.partitions': 3 })
//     new Kafka({ brokers: [broker.bootstrapServers] })
//     await broker.stop()
'use strict'
const { spawn } = require('node:child_process')
const path = require('node:path')

const program = path.join(__dirname, 'bin', `ottla-${process.arch}`)

/** `settings` are those of Kafka's server.properties. */
function start(settings = {}) {
  const wanted = { listeners: 'PLAINTEXT://127.0.0.1:0', ...settings }
  const overrides = Object.entries(wanted).map(([name, value]) => `--override=${name}=${value}`)
  // It ends with its input, so also when this process is killed.
  const broker = spawn(program, ['--memory', '--until-input-ends', ...overrides], { stdio: ['pipe', 'pipe', 'pipe'] })
  const ended = new Promise(resolve => broker.once('close', resolve))
  const stop = () => {
    broker.stdin.end()
    return ended
  }
  return new Promise((resolve, reject) => {
    let output = ''
    let errors = ''
    broker.once('error', reject)
    broker.stderr.on('data', data => { errors = (errors + data).slice(-10_000) })
    broker.stdout.on('data', data => {
      output = (output + data).slice(-10_000)
      const found = / listens on ([^\s,]+)/.exec(output)
      if (!found) return
      // A broker alone does not keep the process that started it from ending.
      for (const part of [broker, broker.stdin, broker.stdout, broker.stderr]) part.unref()
      resolve({ bootstrapServers: found[1], stop })
    })
    ended.then(() => reject(new Error(errors.trim() || 'ottla did not start')))
  })
}

module.exports = { start }
