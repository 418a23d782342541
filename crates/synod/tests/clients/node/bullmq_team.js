// BullMQ on its defaults, with a worker in the same process; see redis_teams/programs.rs.

const { deepStrictEqual: same } = require('node:assert');
const { existsSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');

const { hostname: host, port, username, password } = new URL(process.env.REDIS_URL);
const connection = { host, port: Number(port), username, password };

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const queue = new Queue('mail', { connection });
  const events = new QueueEvents('mail', { connection });
  const worker = new Worker('mail', async (job) => [username, job.data], { connection });
  for (const part of [queue, events, worker]) part.on('error', fail);
  await Promise.all([events.waitUntilReady(), worker.waitUntilReady()]);

  let n = 0;
  while (!existsSync(process.argv[2])) {
    const job = await queue.add('sign', { n: ++n });
    same([job.id, await job.waitUntilFinished(events, 50000)], [`${n}`, [username, { n }]]);
    process.stdout.write('round ');
    await sleep(30);
  }
  same(await queue.getCompletedCount(), n);
  // It finds them with CLIENT LIST.
  same((await queue.getWorkers()).length, 1);
}

main().then(() => process.stdout.write('all held\n', () => process.exit(0)), fail);
