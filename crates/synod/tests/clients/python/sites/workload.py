"""Random writes at three sites that are cut, healed and killed, compared with an oracle.

The oracle knows nothing of Synod's shares or cursors. For each site it keeps the writes that the
site has seen, and those that were cancelled by a delete or an assignment that had seen them.
"""

import itertools
import os
import random
from collections import namedtuple

from deployment import SITES, converge, equal, fault, wait_for

SEED = int(os.environ.get("SYNOD_SITES_SEED", "1"))
Write = namedtuple("Write", "key member is_increment number")
# By type: assign, increment, and delete a member.
COMMANDS = {
    "string": ("SET {key} {number}", "INCRBY {key} {number}", "DEL {key}"),
    "hash": ("HSET {key} {member} {number}", "HINCRBY {key} {member} {number}", "HDEL {key} {member}"),
    "set": ("SADD {key} {member}", "SADD {key} {member}", "SREM {key} {member}"),
    "zset": ("ZADD {key} {number} {member}", "ZINCRBY {key} {number} {member}", "ZREM {key} {member}"),
}
KEYS = {f"m:{kind}{number}": kind for kind in COMMANDS for number in range(3)}


class Oracle:
    def __init__(self):
        self.seen, self.cancelled = set(), set()

    def live(self, key, member=None):
        writes = self.seen - self.cancelled
        return {write for write in writes if write.key == key and member in (None, write.member)}

    def check(self, key, actual):
        context = f"seed {SEED}: {key} is {actual} after {self.live(key)}"
        assert set(actual) == {write.member for write in self.live(key)}, context
        if KEYS[key] == "set":
            return
        for member, value in actual.items():
            writes = self.live(key, member)
            added = sum(write.number for write in writes if write.is_increment)
            # Clocks choose among concurrent assignments.
            assigned = [write.number for write in writes if not write.is_increment] or [0]
            assert float(value) - added in assigned, context


def read(site, key):
    if KEYS[key] == "string":
        return {} if (value := site.get(key)) is None else {"": value}
    if KEYS[key] == "hash":
        return site.hgetall(key)
    if KEYS[key] == "set":
        return dict.fromkeys(site.smembers(key))
    return dict(site.zrange(key, 0, -1, withscores=True))


def write(site, oracle):
    key, kind = rng.choice(list(KEYS.items()))
    member, number = "" if kind == "string" else rng.choice("xyz"), next(numbers)
    assign, increment, delete = COMMANDS[kind]
    [command] = rng.choices([assign, increment, delete, "DEL {key}"], [4, 8, 3, 1])
    site.run(command.format(key=key, member=member, number=number))
    if command != increment:
        oracle.cancelled |= oracle.live(key, None if command == "DEL {key}" else member)
    if command in (assign, increment):
        oracle.seen.add(Write(key, member, command == increment, number))
    oracle.check(key, read(site, key))


def run_round(healed, killed):
    for link in 0, 1:
        fault("cut", link)
    for index in rng.choices(range(3), k=60):
        write(SITES[index], oracles[index])
    for link in healed:
        fault("heal", link)
    if killed is not None:
        fault("restart", killed)
        SITES[killed].connection_pool.disconnect()
    joined = slice(healed[0], healed[-1] + 2)
    converge(SITES[joined])
    for one, other in itertools.permutations(oracles[joined], 2):
        one.seen |= other.seen
        one.cancelled |= other.cancelled
    for key in KEYS:
        values = [read(site, key) for site in SITES]
        for oracle, value in zip(oracles, values):
            oracle.check(key, value)
        for value in values[joined]:
            equal(value, values[joined.start])


def count_during_kills():
    """Batches are in flight when a site dies."""
    for killed in range(3):
        for site in SITES * 20:
            site.incr("m:total")
        fault("restart", killed)
        SITES[killed].connection_pool.disconnect()
    converge(SITES)
    equal([site.get("m:total") for site in SITES], ["180"] * 3)


rng, numbers, oracles = random.Random(SEED), itertools.count(1), [Oracle() for _ in SITES]
converge(SITES)
for victim in rng.sample([0, 1, 2, None, None, None, None], 7):
    run_round(rng.choice([[0], [1], [0, 1]]), victim)
run_round([0, 1], None)
count_during_kills()
SITES[2].delete("m:total", *KEYS)
converge(SITES)
equal([site.dbsize() for site in SITES], [0] * 3)
wait_for("collection", lambda: not any(site.info("sites")["site_tombstones"] for site in SITES))
