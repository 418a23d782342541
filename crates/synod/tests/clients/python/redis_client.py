"""redis-py: counters, a cache, a lock, WATCH, a blocking queue and messages.

How it is called is in redis_clients.rs.
"""

import faulthandler
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

PORT, CLIENT, WORK, STOP = sys.argv[1:]
WORKERS = 3
# Of four partitions each has one of these.
TAGS = "abcd"


def key(tag, name):
    return f"py:{CLIENT}:{{{tag}}}:{name}"


def expect(what, expected, came):
    assert expected == came, f"{what}: expected {expected!r}, came {came!r}"


def rounds():
    n = 0
    while not os.path.exists(STOP):
        n += 1
        yield n
        time.sleep(0.05)


def add_watched(pipe):
    seen = int(pipe.get(key("a", "watched")) or 0)
    pipe.multi()
    pipe.set(key("a", "watched"), seen + 1)


def contend(r):
    r.transaction(add_watched, key("a", "watched"))
    with r.lock(key("b", "lock"), timeout=120, sleep=0.01) as lock:
        seen = int(r.get(key("c", "locked")) or 0)
        lock.extend(1)
        r.set(key("c", "locked"), seen + 1)
    return r.blpop([key("d", "queue")], 0)[1]


def hear(r, subscriber, text):
    r.publish(key("a", "news"), text)
    expect("a message", text, next(subscriber.listen())["data"])


def exact(r):
    subscriber = r.pubsub()
    subscriber.subscribe(key("a", "news"))
    expect("a subscription", "subscribe", next(subscriber.listen())["type"])
    hear(r, subscriber, "first")
    r.set(key("a", "brief"), 1, px=50)
    pool = ThreadPoolExecutor(WORKERS)
    for n in rounds():
        workers = [pool.submit(contend, r) for _ in range(WORKERS)]
        pipe = r.pipeline(transaction=False)
        for tag in TAGS:
            pipe.incr(key(tag, "count"))
        expect("a pipeline", [n] * len(TAGS), pipe.execute())
        cached, user = key(n, "cached"), {"name": "ann", "visits": str(n)}
        pipe = r.pipeline(transaction=True).hset(cached, mapping=user).expire(cached, 3600)
        expect("a transaction", [2, True, user], pipe.hgetall(cached).execute())
        expect("a score", n / 2, r.zincrby(key("b", "board"), 0.5, "ann"))
        items = [f"{n}-{worker}" for worker in range(WORKERS)]
        r.rpush(key("d", "queue"), *items)
        expect("the queue", items, sorted(worker.result() for worker in workers))
        print("round ", end="", flush=True)
    expect("counted under WATCH", str(n * WORKERS), r.get(key("a", "watched")))
    expect("counted under the lock", str(n * WORKERS), r.get(key("c", "locked")))
    expect("left in the queue", 0, r.llen(key("d", "queue")))
    expect("a scan", n, len(set(r.scan_iter(key("*", "cached"), count=500))))
    while r.exists(key("a", "brief")):
        time.sleep(0.01)
    hear(r, subscriber, "last")


def acknowledged(r):
    answered = {tag: [] for tag in TAGS}
    for n in rounds():
        try:
            for tag in TAGS:
                answered[tag].append((r.rpush(key(tag, "log"), n), str(n)))
            print("round ", end="", flush=True)
        except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
            print("let pass:", error, file=sys.stderr)
    for tag in TAGS:
        log = r.lrange(key(tag, "log"), 0, -1)
        for length, item in answered[tag]:
            expect(f"item {length} of {tag}", [item], log[length - 1 : length])


def fail(*error):
    sys.__excepthook__(*error)
    # Python would wait for the workers, and they for the queue.
    os._exit(1)


sys.excepthook = fail
faulthandler.dump_traceback_later(300, exit=True)
connect = redis.RedisCluster if CLIENT == "cluster" else redis.Redis
options = {"decode_responses": True, "socket_timeout": 60}
if CLIENT == "sentinel":
    sentinels = redis.Sentinel([("127.0.0.1", int(port)) for port in PORT.split(",")])
    acknowledged(sentinels.master_for("mymaster", **options))
elif WORK == "exact":
    exact(connect(host="127.0.0.1", port=int(PORT), retry=Retry(NoBackoff(), 0), **options))
else:
    acknowledged(connect(host="127.0.0.1", port=int(PORT), **options))
print("all held")
