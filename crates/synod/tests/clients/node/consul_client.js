// What npm's `consul` must be able to do. Its argument is the address of a node.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const Consul = require('consul');

async function main() {
  const [host, port] = process.argv[2].split(':');
  const consul = new Consul({ host, port });
  const checks = [{ name: 'a', ttl: '10m', status: 'passing' }, { name: 'b', ttl: '10m' }];
  await consul.agent.service.register({ name: 'web', id: 'web/1', port: 80, tags: ['v1'], checks });
  const watch = consul.watch({ method: consul.health.service, options: { service: 'web', passing: true } });
  assert.deepEqual((await once(watch, 'change'))[0], []);
  const changed = once(watch, 'change');
  await consul.agent.check.pass('service:web/1:2');
  assert.equal((await changed)[0][0].Service.ID, 'web/1');
  watch.end();
  assert.deepEqual(await consul.catalog.service.list(), { consul: [], web: ['v1'] });
  await consul.agent.service.deregister('web/1');

  assert.equal(await consul.kv.get('a/b'), undefined);
  const { ID } = await consul.session.create({ ttl: '100s', lockdelay: '1s' });
  assert.equal(await consul.kv.set({ key: 'a/b', value: 'grüße', acquire: ID }), true);
  const { Value, Session } = await consul.kv.get('a/b');
  assert.deepEqual([Value, Session], ['grüße', ID]);
  const { Results } = await consul.transaction.create([{ KV: { Verb: 'unlock', Key: 'a/b', Session: ID } }]);
  assert.equal(Results[0].KV.LockIndex, 1);
  assert.deepEqual(await consul.kv.keys('a/'), ['a/b']);
  consul.destroy();
  console.log('all held');
}

main();
