// Node's client over TLS as a user: keys, a watch, a lease and a lock.
//
// Usage: node client.js HOST:PORT CA_FILE; the user ann with the password secret may touch soup/ alone.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3, EtcdLockFailedError, EtcdPermissionDeniedError } = require("etcd3");

const [host, authority] = process.argv.slice(2);
const connect = () =>
  new Etcd3({
    // grpc-js passes the host as the TLS server name, and Node refuses an IP address there.
    hosts: `https://${host.replace("127.0.0.1", "localhost")}`,
    credentials: { rootCertificate: readFileSync(authority) },
    auth: { username: "ann", password: "secret" },
  });

// What `await`s an event does so for this long.
const soon = () => ({ signal: AbortSignal.timeout(20_000) });

async function keys(client) {
  // What an earlier run has left.
  await client.delete().prefix("soup/");
  const { header } = await client.put("soup/pea").value(1);
  await client.put("soup/leek").value(2);
  assert.deepEqual(await client.getAll().prefix("soup/"), { "soup/leek": "2", "soup/pea": "1" });

  const swap = () =>
    client.if("soup/pea", "Value", "==", 1).then(client.put("soup/pea").value(3)).commit();
  assert.equal((await swap()).succeeded, true, "the first swap");
  assert.equal((await swap()).succeeded, false, "the second swap");
  assert.equal((await client.delete().key("soup/pea")).deleted, "1", "deleted keys");

  const watcher = client.watch().key("soup/pea").startRevision(header.revision).watcher();
  const puts = [];
  watcher.on("put", ({ value }) => puts.push(String(value)));
  await once(watcher, "delete", soon());
  await watcher.cancel();
  assert.deepEqual(puts, ["1", "3"], "the history of a key");

  await assert.rejects(client.put("salt").value(1), EtcdPermissionDeniedError);
  await assert.rejects(client.getAll().all(), EtcdPermissionDeniedError);
}

async function lease(client) {
  const lease = client.lease(3);
  const { header } = await lease.put("soup/hot").value("yes");
  // One renewal a second, so it lives longer than it was granted for.
  for (let renewals = 0; renewals < 5; renewals++) await once(lease, "keepaliveSucceeded", soon());
  assert.equal(await client.get("soup/hot"), "yes", "a key of a renewed lease");
  lease.release();
  const next = String(BigInt(header.revision) + 1n);
  const watcher = client.watch().key("soup/hot").startRevision(next).watcher();
  await once(watcher, "delete", soon());
  await watcher.cancel();
}

async function lock(client, other) {
  const order = [];
  const held = await client.lock("soup/spoon").acquire();
  // This client does not wait for a lock: whoever wants it asks again.
  const waits = (async () => {
    for (;;) {
      try {
        return await other.lock("soup/spoon").do(() => order.push("second"));
      } catch (error) {
        if (!(error instanceof EtcdLockFailedError)) throw error;
        order.push("refused");
        await sleep(50);
      }
    }
  })();
  while (order.length === 0) await sleep(10);
  order.push("released");
  await held.release();
  await waits;
  assert.deepEqual([...new Set(order)], ["refused", "released", "second"], "who had the lock");
}

async function main() {
  const [client, other] = [connect(), connect()];
  await keys(client);
  await lease(client);
  await lock(client, other);
  client.close();
  other.close();
  console.log("Node: all held");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
