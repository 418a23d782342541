"""Celery with its broker and its results there: tasks, later ones, retries, a chain and a chord.

How it is called is in redis_clients.rs. It starts itself a second time, as the worker.
"""

import faulthandler
import os
import subprocess
import sys
import threading

from celery import Celery, chord

PORT, CLIENT, WORK, STOP = sys.argv[1:]
PATIENCE = 50

app = Celery("tasks", broker=f"redis://127.0.0.1:{PORT}/1", backend=f"redis://127.0.0.1:{PORT}/2")
# A lost connection is to be seen, not mended.
app.conf.update(task_acks_late=True, task_publish_retry=False, broker_connection_retry=False)
app.conf.broker_connection_retry_on_startup = False
runs = []


@app.task
def add(a, b):
    runs.append("add")
    return a + b


@app.task
def total(parts):
    runs.append("total")
    return sum(parts)


@app.task(bind=True)
def flaky(task):
    runs.append("flaky")
    if task.request.retries == 0:
        raise task.retry(countdown=0)
    return task.request.retries


@app.task
def double(text):
    return 2 * text


@app.task
def count_runs():
    return {name: runs.count(name) for name in set(runs)}


def expect(what, expected, result):
    came = result.get(timeout=PATIENCE)
    assert expected == came, f"{what}: expected {expected!r}, came {came!r}"


def end_with_parent():
    sys.stdin.read()
    os._exit(0)


def work():
    threading.Thread(target=end_with_parent, daemon=True).start()
    app.worker_main(["--quiet", "worker", "--pool=solo", "--hostname=worker@test", "--loglevel=warning"])


def order():
    if WORK == "large":
        half = "x" * (12 << 20)
        assert double.delay(half).get(timeout=PATIENCE) == 2 * half
    n = 0
    while not os.path.exists(STOP):
        n += 1
        later, retried = add.apply_async((n, 1), countdown=0.1), flaky.delay()
        expect("a chain", n + 5, (add.s(n, 2) | add.s(3)).delay())
        expect("a chord", 3 * n + 3, chord(add.s(n, part) for part in range(3))(total.s()))
        expect("a later task", n + 1, later)
        expect("a retried task", 1, retried)
        print("round ", end="", flush=True)
    expect("runs", {"add": 6 * n, "total": n, "flaky": 2 * n}, count_runs.delay())
    pongs = app.control.ping(timeout=PATIENCE, limit=1)
    assert pongs == [{"worker@test": {"ok": "pong"}}], pongs


faulthandler.dump_traceback_later(600, exit=True)
if WORK == "worker":
    work()
else:
    with subprocess.Popen([sys.executable, __file__, PORT, CLIENT, "worker", STOP], stdin=subprocess.PIPE):
        order()
    print("all held")
