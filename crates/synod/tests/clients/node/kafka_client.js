// kafkajs. partitions/kafka_clients/mod.rs describes the arguments and the output.
// Its only built-in codec is gzip, and it has neither static members nor KIP-848.
const { deepEqual, ok, rejects } = require("node:assert/strict");
const { existsSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Kafka, CompressionTypes, ConfigResourceTypes, Partitioners, logLevel } = require("kafkajs");

const [brokers, stop] = process.argv.slice(2);
const retry = { initialRetryTime: 100, maxRetryTime: 500, retries: 60 };
const logCreator = () => ({ log }) => console.error(log.timestamp, log.message, log.error ?? "");
const kafka = new Kafka({ brokers: brokers.split(","), retry, logLevel: logLevel.ERROR, logCreator });
let admin, readers = 0;

const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index);
const values = (messages) => messages.map((message) => Number(message.value));
const send = (sender, topic, numbers, partition = 0) =>
  sender.send({ topic, messages: numbers.map((number) => ({ value: `${number}`, partition })) });
const sendOffset = (transaction, consumerGroupId, topic, offset) =>
  transaction.sendOffsets({ consumerGroupId, topics: [{ topic, partitions: [{ partition: 0, offset: `${offset}` }] }] });

async function eventually(condition) {
  const deadline = Date.now() + 50_000;
  while (!(await condition())) {
    ok(Date.now() < deadline, `timed out: ${condition}`);
    await sleep(20);
  }
}

async function connected(client) {
  await client.connect();
  return client;
}

const producer = (more) =>
  connected(kafka.producer({ idempotent: true, retry, createPartitioner: Partitioners.DefaultPartitioner, ...more }));

async function create(topic, numPartitions) {
  ok(await admin.createTopics({ topics: [{ topic, numPartitions }] }));
}

async function committed(groupId) {
  const topics = await admin.fetchOffsets({ groupId });
  return topics.flatMap(({ partitions }) => partitions.map(({ offset }) => Number(offset)));
}

async function join(groupId, topic, more) {
  const consumer = kafka.consumer({ groupId, retry, heartbeatInterval: 200, maxWaitTimeInMs: 100, ...more });
  const member = { consumer, messages: [], partitions: [] };
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => (member.partitions = payload.memberAssignment[topic] ?? []));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachBatch: async ({ batch }) => member.messages.push(...batch.messages) });
  return member;
}

async function read(topic, count, more) {
  const { consumer, messages } = await join(`reader-${readers++}`, topic, more);
  await eventually(() => messages.length >= count);
  await consumer.disconnect();
  return messages;
}

// One partition, because kafkajs can drop part of a send if a leader moves to a broker that has answered.
async function pipeline() {
  await create("in", 1);
  await create("out", 1);
  const source = await producer();
  const reader = await join("reader", "in", { sessionTimeout: 10_000 });
  let sink, sent = 0, copied = 0;
  while (!existsSync(stop)) {
    await send(source, "in", range(sent, (sent += 10)));
    await eventually(() => Number(reader.messages.at(-1)?.value) === sent - 1);
    while (copied < sent) {
      try {
        const isNew = !sink;
        sink ??= await producer({ transactionalId: "copy" });
        const transaction = await sink.transaction();
        if (isNew) copied = (await committed("copy"))[0] ?? 0;
        if (copied < sent) await send(transaction, "out", range(copied, sent));
        await sendOffset(transaction, "copy", "in", sent);
        await transaction.commit();
        copied = sent;
      } catch (error) {
        // kafkajs does not retry calls to a coordinator. A new producer settles the open transaction.
        if (!error.retriable && !error.cause?.retriable) throw error;
        await sink?.disconnect();
        sink = undefined;
      }
    }
    console.log("round");
  }
  await reader.consumer.disconnect();
  deepEqual([...new Set(values(reader.messages))], range(0, sent));
  await Promise.all(["in", "out"].map(async (topic) => deepEqual(values(await read(topic, sent)), range(0, sent))));
  deepEqual(await committed("copy"), [sent]);
}

async function records() {
  const topic = "records", start = Date.now(), plain = await producer({ idempotent: false });
  await create(topic, 1);
  const all = range(0, 300).map((n) => ({
    key: Buffer.from(`${n}`),
    value: [null, Buffer.alloc(0), Buffer.alloc(100, n)][n % 3],
    headers: { a: [Buffer.from("1"), Buffer.from("2")] },
    timestamp: `${start + n}`,
  }));
  await plain.send({ topic, messages: all.slice(0, 100), acks: 1 });
  await plain.send({ topic, messages: all.slice(100, 200), compression: CompressionTypes.GZIP });
  await plain.send({ topic, messages: all.slice(200), acks: 0 });
  const got = await read(topic, 300);
  deepEqual(got.map(({ key, value, headers, timestamp }) => ({ key, value, headers, timestamp })), all);
  deepEqual(await admin.fetchTopicOffsetsByTimestamp(topic, start + 150), [{ partition: 0, offset: "150" }]);
}

async function group() {
  await create("shared", 4);
  const source = await producer();
  const [a, b] = await Promise.all([join("shared", "shared"), join("shared", "shared")]);
  async function consume(round) {
    for (const partition of range(0, 4)) await send(source, "shared", [round * 4 + partition], partition);
    await eventually(async () => `${await committed("shared")}` === `${Array(4).fill(round + 1)}`);
    deepEqual(values([...a.messages, ...b.messages]).sort(), range(0, round * 4 + 4));
  }
  await eventually(() => a.partitions.length === 2 && b.partitions.length === 2);
  await consume(0);
  const [{ state, members }] = (await admin.describeGroups(["shared"])).groups;
  deepEqual([state, members.length], ["Stable", 2]);
  await b.consumer.disconnect();
  await eventually(() => a.partitions.length === 4);
  await consume(1);
  await a.consumer.disconnect();
}

async function transactions() {
  await create("ledger", 1);
  async function begin(sender, number) {
    const transaction = await sender.transaction();
    await send(transaction, "ledger", [number]);
    await sendOffset(transaction, "ledger", "ledger", number);
    return transaction;
  }
  const old = await producer({ transactionalId: "ledger" });
  await (await begin(old, 1)).commit();
  await (await begin(old, 2)).abort();
  const fenced = await begin(old, 3);
  const last = await begin(await producer({ transactionalId: "ledger" }), 4);
  await rejects(fenced.commit(), { type: "INVALID_PRODUCER_EPOCH" });
  deepEqual(await committed("ledger"), [1]);
  await last.commit();
  const both = await Promise.all([read("ledger", 2), read("ledger", 4, { readUncommitted: true })]);
  deepEqual(both.map(values), [[1, 4], [1, 2, 3, 4]]);
  deepEqual(await committed("ledger"), [4]);
}

async function administration() {
  const topic = "admin", resource = { type: ConfigResourceTypes.TOPIC, name: topic };
  await create(topic, 1);
  deepEqual(await admin.createTopics({ topics: [{ topic }] }), false);
  await send(await producer(), topic, range(0, 10));
  await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: "7" }] });
  deepEqual(await admin.fetchTopicOffsets(topic), [{ partition: 0, offset: "10", high: "10", low: "7" }]);
  await admin.createPartitions({ topicPartitions: [{ topic, count: 2 }] });
  await eventually(async () => (await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length === 2);
  await admin.alterConfigs({ resources: [{ ...resource, configEntries: [{ name: "retention.ms", value: "3600000" }] }] });
  await eventually(async () => {
    const { resources } = await admin.describeConfigs({ resources: [{ ...resource, configNames: ["retention.ms"] }] });
    return resources[0].configEntries[0].configValue === "3600000";
  });
  await admin.deleteGroups(["shared"]);
  deepEqual(await committed("shared"), []);
  await admin.deleteTopics({ topics: [topic] });
  await eventually(async () => !(await admin.listTopics()).includes(topic));
}

(async () => {
  for (const check of [pipeline, records, group, transactions, administration]) {
    admin = await connected(kafka.admin({ retry }));
    await check();
    console.log("passed", check.name);
  }
  console.log("all held");
  process.exit(0);
})();
