// ioredis: counters, transactions, a script as a command, a reliable queue, bytes and messages.

const { deepStrictEqual: same } = require('node:assert');
const { once } = require('node:events');
const { client, work, connect, rounds, run } = require('./redis_rounds');

// Of four partitions each has one of these.
const tags = ['a', 'b', 'c', 'd'];
const key = (tag, name) => `io:${client}:{${tag}}:${name}`;
const redis = connect();

async function exact() {
  const [subscriber, taker] = [connect(), connect()];
  await subscriber.psubscribe(key('a', 'news.*'));
  async function hear(text) {
    const heard = once(subscriber, 'pmessage');
    await redis.publish(key('a', 'news.sport'), text);
    same(await heard, [key('a', 'news.*'), key('a', 'news.sport'), text]);
  }
  await hear('first');
  redis.defineCommand('visit', {
    numberOfKeys: 1,
    lua: `local visits = redis.call('incr', KEYS[1])
          if visits == 1 then redis.call('expire', KEYS[1], ARGV[1]) end
          return visits`,
  });
  const count = await rounds(async (n) => {
    const taken = taker.blmove(key('d', 'queue'), key('d', 'taken'), 'LEFT', 'RIGHT', 0);
    await Promise.all(tags.map(async (tag) => {
      same(await redis.visit(key(tag, 'visits'), 3600), n);
      const account = key(tag, 'account');
      const moved = redis.multi().hincrby(account, 'ann', -1).hincrby(account, 'bob', 1);
      same(await moved.exec(), [[null, -n], [null, n]]);
      const piped = redis.pipeline().sadd(key(tag, 'seen'), n).scard(key(tag, 'seen')).hgetall(account);
      same(await piped.exec(), [[null, 1], [null, n], [null, { ann: `${-n}`, bob: `${n}` }]]);
    }));
    const bytes = Buffer.from([0, 13, 10, 255, n % 256]);
    same(await redis.set(key(n, 'bytes'), bytes, 'EX', 3600, 'NX'), 'OK');
    same(await redis.getBuffer(key(n, 'bytes')), bytes);
    same(await redis.rpush(key('d', 'queue'), n), 1);
    same(await taken, `${n}`);
  });
  const all = Array.from({ length: count }, (_, at) => `${at + 1}`);
  same(await redis.lrange(key('d', 'taken'), 0, -1), all);
  same(new Set((await redis.sscanStream(key('b', 'seen')).toArray()).flat()), new Set(all));
  await hear('last');
}

async function acknowledged() {
  const answered = [];
  await rounds(async (n) => {
    for (const tag of tags) answered.push([tag, await redis.rpush(key(tag, 'log'), n), n]);
  });
  const logs = {};
  for (const tag of tags) logs[tag] = await redis.lrange(key(tag, 'log'), 0, -1);
  for (const [tag, length, n] of answered) same(logs[tag][length - 1], `${n}`);
}

run(work === 'exact' ? exact : acknowledged);
