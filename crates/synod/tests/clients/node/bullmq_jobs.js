// BullMQ: jobs that are plain, urgent, delayed, retried, hopeless and parts of a flow, and their events.

const { deepStrictEqual: same, ok } = require('node:assert');
const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');
const { connect, fail, rounds, run, sleep } = require('./redis_rounds');

const DELAY = 100;
const options = () => ({ connection: connect(), prefix: '{bull}' });
const runs = {};

async function perform(job) {
  runs[job.name] = (runs[job.name] ?? 0) + 1;
  if (job.name === 'hopeless' || (job.name === 'flaky' && job.attemptsMade === 0)) throw new Error('no luck');
  if (job.name === 'delayed') ok(Date.now() >= job.timestamp + DELAY, 'too early');
  if (job.name === 'plain') await job.updateProgress(50);
  if (job.name === 'sum') return Object.values(await job.getChildrenValues()).reduce((a, b) => a + b);
  return job.data.n;
}

run(async () => {
  const queue = new Queue('mail', options());
  const flows = new FlowProducer(options());
  const events = new QueueEvents('mail', { ...options(), lastEventId: '0-0' });
  const workers = [1, 2].map(() => new Worker('mail', perform, { ...options(), concurrency: 2 }));
  for (const part of [queue, flows, events, ...workers]) part.on('error', fail);

  const outcomes = new Map();
  const heard = { completed: 0, failed: 0, progress: 0, duplicated: 0, stalled: 0 };
  for (const name in heard) events.on(name, () => heard[name]++);
  events.on('completed', ({ jobId, returnvalue }) => outcomes.set(jobId, returnvalue));
  events.on('failed', ({ jobId, failedReason }) => outcomes.set(jobId, failedReason));

  const n = await rounds(async (n) => {
    const data = { n };
    const plain = await queue.add('plain', data, { jobId: `once-${n}` });
    await queue.add('plain', data, { jobId: `once-${n}` });
    const others = await queue.addBulk([
      { name: 'urgent', data, opts: { priority: 1, removeOnComplete: true } },
      { name: 'delayed', data, opts: { delay: DELAY } },
      { name: 'flaky', data, opts: { attempts: 2, backoff: { type: 'fixed', delay: 20 } } },
      { name: 'hopeless', data, opts: { attempts: 2 } },
    ]);
    const children = [1, 2].map(() => ({ name: 'part', queueName: 'mail', data }));
    const flow = await flows.add({ name: 'sum', queueName: 'mail', children });
    const jobs = [plain, ...others, flow.job];
    while (!jobs.every((job) => outcomes.has(job.id))) await sleep(10);
    same(jobs.map((job) => outcomes.get(job.id)), [n, n, n, n, 'no luck', 2 * n]);
  });

  same(runs, { plain: n, urgent: n, delayed: n, flaky: 2 * n, hopeless: 2 * n, part: 2 * n, sum: n });
  same(heard, { completed: 7 * n, failed: n, progress: n, duplicated: n, stalled: 0 });
  const counts = Object.entries(await queue.getJobCounts()).filter(([, count]) => count > 0);
  same(Object.fromEntries(counts), { completed: 6 * n, failed: n });
  // It takes what ended before this millisecond.
  await sleep(2);
  same((await queue.clean(0, 0, 'failed')).length, n);
});
