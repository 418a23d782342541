// What the programs for Redis share: their arguments (see redis_clients.rs), connections and rounds.

const { existsSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Redis, Cluster } = require('ioredis');

const [port, client, work, stop] = process.argv.slice(2);
const addresses = port.split(',').map((own) => ({ host: '127.0.0.1', port: Number(own) }));

function fail(error) {
  console.error(error);
  process.exit(1);
}

function letPass(error) {
  console.error(`let pass: ${error.message}`);
}

function connect() {
  const address = client === 'sentinel' ? { sentinels: addresses, name: 'mymaster' } : addresses[0];
  const options = { maxRetriesPerRequest: null };
  if (work === 'exact') options.retryStrategy = () => fail('a connection was lost');
  const redis = client === 'cluster'
    ? new Cluster([address], { slotsRefreshTimeout: 30000, redisOptions: { maxRetriesPerRequest: null } })
    : new Redis({ ...address, ...options });
  return redis.on('error', work === 'exact' ? fail : letPass);
}

// How many there were.
async function rounds(round) {
  let n = 0;
  while (!existsSync(stop)) {
    await round(++n).then(() => process.stdout.write('round '), work === 'exact' ? fail : letPass);
    await sleep(30);
  }
  return n;
}

function run(program) {
  setTimeout(() => fail('nobody has told it to stop'), 300000);
  program().then(() => process.stdout.write('all held\n', () => process.exit(0)), fail);
}

module.exports = { addresses, client, work, connect, fail, rounds, run, sleep };
