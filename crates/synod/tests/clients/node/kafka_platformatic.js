// @platformatic/kafka on its defaults. It fetches by topic ID, and adds partitions to a transaction with the
// request that Kafka's brokers use among themselves.
//
// Usage: node kafka_platformatic.js BROKERS
const assert = require('node:assert/strict');
const { Admin, Consumer, Producer, stringDeserializers, stringSerializers } = require('@platformatic/kafka');

const common = { clientId: 'test', bootstrapBrokers: process.argv[2].split(',') };
const messages = (...values) => values.map((value) => ({ topic: 'orders', key: value, value }));

async function consume(count, options) {
  const consumer = new Consumer({ ...common, groupId: 'billing', deserializers: stringDeserializers });
  const stream = await consumer.consume({ topics: ['orders'], ...options });
  const values = [];
  await new Promise((resolve, reject) => {
    stream.on('error', reject);
    stream.on('data', (message) => values.push(message.value) === count && resolve());
  });
  await stream.close();
  await consumer.close();
  return values.sort();
}

async function main() {
  const admin = new Admin(common);
  await admin.createTopics({ topics: ['orders'], partitions: 3 });
  const producer = new Producer({ ...common, serializers: stringSerializers });
  await producer.send({ messages: messages('a', 'b', 'c', 'd') });
  assert.deepEqual(await consume(4, { mode: 'earliest' }), ['a', 'b', 'c', 'd']);
  console.log('passed fetch');

  await producer.send({ messages: messages('e', 'f') });
  assert.deepEqual(await consume(2, { mode: 'committed', fallbackMode: 'earliest' }), ['e', 'f']);
  console.log('passed commits');

  const transactional = new Producer({
    ...common, serializers: stringSerializers, idempotent: true, transactionalId: 'checkout',
  });
  const transaction = await transactional.beginTransaction();
  await transaction.send({ messages: messages('g', 'h') });
  await transaction.commit();
  assert.deepEqual(await consume(2, { mode: 'committed', fallbackMode: 'earliest' }), ['g', 'h']);
  console.log('passed transactions');

  await Promise.all([admin, producer, transactional].map((client) => client.close()));
  console.log('all held');
}

main().catch((error) => {
  console.dir(error, { depth: 8 });
  process.exit(1);
});
