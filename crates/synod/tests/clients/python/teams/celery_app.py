"""Celery on its defaults. The worker is `celery -A celery_app worker`; see redis_teams/programs.rs."""

import os
import sys
from urllib.parse import urlsplit

from celery import Celery, chord

URL = os.environ["REDIS_URL"]
USER = urlsplit(URL).username
PATIENCE = 50

app = Celery("celery_app", broker=URL, backend=URL)


@app.task
def sign(number):
    return [USER, number]


@app.task
def collect(parts):
    return [USER, parts]


if __name__ == "__main__":
    n = 0
    while not os.path.exists(sys.argv[1]):
        n += 1
        one = sign.apply_async((n,), task_id=f"task-{n}").get(timeout=PATIENCE)
        assert one == [USER, n], one
        both = chord([sign.s(1), sign.s(2)])(collect.s()).get(timeout=PATIENCE)
        assert both == [USER, [[USER, 1], [USER, 2]]], both
        print("round ", end="", flush=True)
    (stats,) = app.control.inspect(timeout=PATIENCE, limit=1).stats().values()
    assert stats["total"] == {"celery_app.sign": 3 * n, "celery_app.collect": n}, stats["total"]
    print("all held")
