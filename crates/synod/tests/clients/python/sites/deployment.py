"""The sites that the Rust test has started: a chain, in which link i joins sites i and i + 1.

The arguments are their Redis ports. A line on standard output asks the test for a fault, and an
empty line on standard input confirms it.
"""

import sys
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry


class Site(redis.Redis):
    """Repeats only commands that are known not to have run."""

    def __init__(self, port, db=0):
        once = Retry(NoBackoff(), 0)
        super().__init__("127.0.0.1", port, db, decode_responses=True, socket_timeout=90, retry=once)
        self.port = port

    def execute_command(self, *words, **options):
        return retrying(lambda: redis.Redis.execute_command(self, *words, **options))

    def run(self, line):
        return self.execute_command(*line.split())


def retrying(command):
    for _ in range(30):
        try:
            return command()
        except redis.exceptions.TryAgainError:
            time.sleep(0.1)
    return command()


def fault(action, index):
    input(f"{action} {index}\n")


def converge(sites):
    for token in [site.run("SYNOD.SEEN") for site in sites]:
        for site in sites:
            site.run(f"SYNOD.AWAIT {token} 60000")


def wait_for(what, condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


def equal(actual, expected):
    assert actual == expected, f"{actual!r:.500} is not {expected!r:.500}"


SITES = [Site(int(port)) for port in sys.argv[1:]]
