// Testcontainers for Node.js, with images of Ottla in the place of those it knows: see tests/test_testcontainers.py.
const { execFileSync } = require('node:child_process')
const { mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { Kafka, logLevel } = require('kafkajs')
const { KafkaContainer } = require('@testcontainers/kafka')
const { RedpandaContainer } = require('@testcontainers/redpanda')

const folder = mkdtempSync(`${tmpdir()}/ottla-`)
const openssl = (...words) => execFileSync('openssl', words, { cwd: folder, stdio: 'ignore' })
openssl('req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-keyout', 'key', '-out', 'certificate', '-days', '2', '-subj', '/CN=localhost',
  '-addext', 'subjectAltName=DNS:localhost')
openssl('pkcs12', '-export', '-inkey', 'key', '-in', 'certificate', '-passout', 'pass:store-password', '-out', 'store')
const secure = {
  port: 9096,
  sasl: { mechanism: 'SCRAM-SHA-512', user: { name: 'app-user', password: 'secret' } },
  keystore: { content: readFileSync(`${folder}/store`), passphrase: 'store-password' }
}
const login = { ssl: { ca: readFileSync(`${folder}/certificate`) }, sasl: { mechanism: 'scram-sha-512', username: 'app-user', password: 'secret' } }
rmSync(folder, { recursive: true })

const OTTLA = process.env.IMAGE
// Its tag tells the module whether there is ZooKeeper.
const containers = {
  ottla: [new KafkaContainer(OTTLA), 9093],
  'cp-kafka': [new KafkaContainer('confluentinc/cp-kafka:99.9.9'), 9093],
  'cp-kafka with ZooKeeper': [new KafkaContainer('confluentinc/cp-kafka:7.3.99'), 9093],
  'cp-kafka 7 without ZooKeeper': [new KafkaContainer('confluentinc/cp-kafka:7.3.99').withKraft(), 9093],
  'cp-kafka with a SASL_SSL listener': [new KafkaContainer('confluentinc/cp-kafka:99.9.9').withSaslSslListener(secure), 9096, login],
  redpanda: [new RedpandaContainer('redpandadata/redpanda:v99.9.9'), 9092]
}

async function sendAndPoll(broker, options) {
  const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING, ...options })
  const admin = kafka.admin(), producer = kafka.producer(), consumer = kafka.consumer({ groupId: 'billing' })
  await admin.connect()
  await admin.createTopics({ topics: [{ topic: 'orders', numPartitions: 3 }] })
  await producer.connect()
  await producer.send({ topic: 'orders', messages: [{ value: 'one' }] })
  await consumer.connect()
  await consumer.subscribe({ topics: ['orders'], fromBeginning: true })
  const value = await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error('no message within 10 s')), 10000).unref()
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) })
  })
  await Promise.all([admin, producer, consumer].map(client => client.disconnect()))
  if (value !== 'one') throw new Error(value)
}

async function register(registry) {
  const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ schema: '"string"' }) }
  const answer = await (await fetch(`${registry}/subjects/orders-value/versions`, request)).json()
  if (answer.id !== 1) throw new Error(JSON.stringify(answer))
}

async function main() {
  for (const [name, [container, port, options]] of Object.entries(containers)) {
    const began = Date.now()
    let kafka
    try {
      kafka = await container.start()
      const started = Date.now()
      await sendAndPoll(`${kafka.getHost()}:${kafka.getMappedPort(port)}`, options)
      if (container instanceof RedpandaContainer) await register(kafka.getSchemaRegistryAddress())
      console.log(`PASS ${name} – started within ${started - began} ms`)
    } catch (failure) {
      console.log(`FAIL ${name} – ${failure}`)
    } finally {
      await kafka?.stop()
    }
  }
}

main()
