// node-redis with its client-side cache.

const { ok } = require('node:assert');
const { BasicClientSideCache, createClient } = require('@redis/client');
const { addresses, fail, rounds, run, sleep } = require('./redis_rounds');

run(async () => {
  const cache = new BasicClientSideCache();
  const reader = createClient({ socket: addresses[0], RESP: 3, clientSideCache: cache });
  const writer = createClient({ socket: addresses[1] });
  await Promise.all([reader, writer].map((redis) => redis.on('error', fail).connect()));
  await rounds(async (n) => {
    const key = `node-redis:${n}`;
    await reader.set(key, 'old');
    await reader.get(key);
    await reader.get(key);
    await writer.set(key, 'new');
    while (await reader.get(key) !== 'new') await sleep(10);
  });
  ok(cache.stats().hitCount > 0, 'nothing was cached');
});
