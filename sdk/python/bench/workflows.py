"""Workflows of three empty steps in one Python process: Synod beside DBOS on PostgreSQL, both syncing.

It also fails over a cluster with many sleeping runs. It needs Linux, PostgreSQL's programs and `dbos`.
"""

import argparse
import asyncio
import multiprocessing
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import synod
from synod.testing import Cluster, _reserve_address

STEPS = ["a", "b", "c"]
# The runs that are under way at a time, in the measurement of the rate.
CONCURRENCY = 32
PATIENCE_SECONDS = 1800

# Starts a run, and waits for its result.
Execute = Callable[[], object]


@contextmanager
def with_synod() -> Iterator[Execute]:
    def three_steps(run: synod.Run, _: None) -> int:
        return sum(run.step(name, lambda _: 1) for name in STEPS)

    with Cluster() as cluster, synod.Client(cluster.endpoints) as client, ThreadPoolExecutor() as threads:
        runs, stop = client.workflows("bench"), threading.Event()
        worker = threads.submit(runs.work, {"three": three_steps}, slots=CONCURRENCY, stop=stop)

        def execute() -> object:
            runs.start("three", id := uuid.uuid4().hex)
            return runs.result(id, timeout=PATIENCE_SECONDS)

        try:
            yield execute
        finally:
            stop.set()
            worker.result()


@contextmanager
def with_dbos() -> Iterator[Execute]:
    """DBOS runs the function in the caller's thread, which is its fastest way: it uses no queue."""
    from dbos import DBOS  # type: ignore[import-not-found,unused-ignore]

    def one() -> int:
        return 1

    def three_steps() -> int:
        return sum(step() for _ in STEPS)

    with ExitStack() as stack:
        url = f"postgresql://postgres@{start_postgres(stack)}/bench"
        DBOS(
            config={
                "name": "bench",
                "system_database_url": url,
                "sys_db_pool_size": CONCURRENCY,
                "log_level": "WARNING",
            }
        )
        step, workflow = DBOS.step()(one), DBOS.workflow()(three_steps)
        DBOS.launch()
        stack.callback(DBOS.destroy)
        yield workflow


def start_postgres(stack: ExitStack) -> str:
    """By default, it syncs every commit. It refuses to run as root."""
    programs = Path(subprocess.check_output(["pg_config", "--bindir"], text=True).strip())
    address, directory = _reserve_address(stack), stack.enter_context(tempfile.TemporaryDirectory())
    user = "nobody" if os.getuid() == 0 else None
    if user:
        shutil.chown(directory, user)

    def run(program: str, *arguments: str) -> None:
        command = [str(programs / program), "-D", directory, *arguments]
        subprocess.run(command, user=user, cwd=directory, stdout=subprocess.DEVNULL, check=True)

    host, port = address.split(":")
    run("initdb", "--username=postgres", "--auth=trust")
    run("pg_ctl", "start", "--wait", "-o", f"-h {host} -p {port} -k {directory}")
    stack.callback(run, "pg_ctl", "stop")
    return address


def measure(system: str, count: int) -> tuple[float, float]:
    """The steps per second of many runs, and the median milliseconds of single ones."""
    with {"synod": with_synod, "dbos": with_dbos}[system]() as execute:

        def timed(_: object) -> float:
            started = time.monotonic()
            if (result := execute()) != len(STEPS):
                sys.exit(f"a run of {system} has returned {result}")
            return time.monotonic() - started

        # The first ones create tables and connections.
        latency = statistics.median([timed(number) for number in range(220)][20:])
        with ThreadPoolExecutor(CONCURRENCY) as threads:
            list(threads.map(timed, range(count // 10)))
            started = time.monotonic()
            list(threads.map(timed, range(count)))
            return len(STEPS) * count / (time.monotonic() - started), 1000 * latency


async def sleep_through_failover(count: int) -> float:
    """The most megabytes of anonymous memory that the sleeping runs have added to a node."""

    async def sleeper(run: synod.aio.Run, number: int) -> Any:
        return number + await run.receive("wake", timeout=24 * 3600)

    async def for_each(numbers: range, call: Callable[[int], Any]) -> None:
        async def some(first: int) -> None:
            for number in numbers[first::CONCURRENCY]:
                await call(number)

        await asyncio.gather(*map(some, range(CONCURRENCY)))

    async def put_to_sleep(numbers: range) -> None:
        await for_each(numbers, lambda number: runs.start("sleeper", str(number), number))
        while (await queue.counts())["later"] < numbers.stop:
            await asyncio.sleep(0.5)

    async def wake(number: int) -> None:
        await runs.signal(str(number), "wake", 1)
        if await runs.result(str(number)) != number + 1:
            sys.exit(f"run {number} has a wrong result")

    def megabytes() -> list[float]:
        texts = [Path(f"/proc/{node.process.pid}/status").read_text() for node in cluster.nodes]
        return [int(re.findall(r"RssAnon:\s*(\d+)", text)[0]) * 1024 / 1e6 for text in texts]

    with Cluster(3) as cluster:
        async with (
            synod.aio.Client(cluster.endpoints, timeout=60) as client,
            asyncio.timeout(PATIENCE_SECONDS),
        ):
            runs, queue, stop = client.workflows("sleep"), client.queue("sleep"), asyncio.Event()
            worker = asyncio.create_task(runs.work({"sleeper": sleeper}, slots=CONCURRENCY, stop=stop))
            await put_to_sleep(range(100))
            before = megabytes()
            await put_to_sleep(range(100, 100 + count))
            await asyncio.sleep(30)  # Nodes return freed memory after a while.
            added = max(now - earlier for now, earlier in zip(megabytes(), before, strict=True))
            # Each node is killed once, so every partition has had to fail over.
            for node in cluster.nodes:
                await asyncio.to_thread(node.kill)
                await queue.counts()
                await asyncio.to_thread(node.restart)
            kept = len(await runs.runs("waiting", 2 * count + 100)), (await queue.counts())["later"]
            if kept != (100 + count, 100 + count):
                sys.exit(f"{kept} runs and timers are left after the failovers")
            await for_each(range(0, 100 + count, 100), wake)
            stop.set()
            await worker
            return added


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=3000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--sleeping", type=int, default=100_000)
    parser.add_argument("--systems", nargs="+", default=["synod", "dbos"], choices=["synod", "dbos"])
    arguments = parser.parse_args()
    results: dict[str, list[tuple[float, float]]] = {system: [] for system in arguments.systems}
    for system in arguments.systems * arguments.rounds:
        # DBOS has global state, so each measurement gets a new process.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            rate, latency = process.submit(measure, system, arguments.runs).result()
        results[system].append((rate, latency))
        print(f"{system}: {rate:,.0f} steps/s, {latency:.1f} ms for one run", flush=True)
    if len(results) == 2 and arguments.rounds:
        ours, theirs = (
            map(statistics.median, zip(*results[name], strict=True)) for name in ("synod", "dbos")
        )
        rate, latency = (one / other for one, other in zip(ours, theirs, strict=True))
        report(f"Steps per second, Synod / DBOS: {rate:.2f}; target >= 2", rate >= 2)
        report(f"Latency, Synod / DBOS: {latency:.2f}; target <= 1", latency <= 1)
    if arguments.sleeping:
        added = asyncio.run(sleep_through_failover(arguments.sleeping))
        report(
            f"{arguments.sleeping:,} sleeping runs survive, and add {added:.0f} MB; target < 100", added < 100
        )


def report(line: str, is_met: bool) -> None:
    print(f"{line}: {'met' if is_met else 'NOT MET'}", flush=True)


if __name__ == "__main__":
    main()
