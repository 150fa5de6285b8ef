// Confluent's serializers for JavaScript. tests/test_schema_registry.py describes the arguments, jobs and answers.
const fs = require('node:fs');
const { json } = require('node:stream/consumers');
const { createFileRegistry, fromBinary, fromJson, toJson } = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');
const confluent = require('@confluentinc/schemaregistry');

const [url, generated] = process.argv.slice(2);
const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, fs.readFileSync(`${generated}/descriptors`)));
const Order = registry.getMessage('shop.Order');
const HEADER = '__value_schema_id';
const CLASSES = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'Json' };

function create(role, job, config) {
  const client = new confluent.SchemaRegistryClient({ baseURLs: [url] });
  return new confluent[CLASSES[job.format] + role](client, confluent.SerdeType.VALUE, { validate: true, ...config });
}

async function write(job) {
  const config = { autoRegisterSchemas: !job.latest, useLatestVersion: job.latest };
  if (job.format === 'PROTOBUF') config.registry = registry;
  if (job.inHeader) config.schemaIdSerializer = confluent.HeaderSchemaIdSerializer;
  const value = job.format === 'PROTOBUF' ? fromJson(Order, job.value) : job.value;
  const headers = {};
  const data = await create('Serializer', job, config).serialize(job.topic, value, headers);
  return { data: data.toString('base64'), header: headers[HEADER]?.toString('base64') };
}

async function read(job) {
  const headers = job.header ? { [HEADER]: Buffer.from(job.header, 'base64') } : {};
  const value = await create('Deserializer', job).deserialize(job.topic, Buffer.from(job.data, 'base64'), headers);
  return job.format === 'PROTOBUF' ? toJson(Order, value) : value;
}

json(process.stdin).then(async (jobs) => {
  for (const job of jobs) {
    const answer = await (job.data ? read : write)(job).catch((error) => ({ error: `${error}`, status: error.status }));
    console.log(JSON.stringify(answer));
  }
});
