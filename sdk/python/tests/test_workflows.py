"""Workflows. `sdk/go/workflows_test.go` has the same scenarios."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from support import PATIENCE, eventually, lossy_proxy

import synod
from synod import Client, Run, Scope, Transaction
from synod.testing import Node


@contextmanager
def working(runs: synod.Workflows, **functions: Callable[[Run, Any], object]) -> Iterator[None]:
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        worker = threads.submit(runs.work, functions, slots=4, ttl=30, stop=stop)
        try:
            yield
        finally:
            stop.set()
            worker.result(PATIENCE)


def test_a_run_gets_signals_in_order_and_its_steps_count_once_despite_lost_responses(
    client: Client, endpoints: list[str]
) -> None:
    def collect(run: Run, first: int) -> list[int]:
        run.step("count", lambda txn: txn.add("collected", "count", 1))
        numbers = [first]
        with suppress(TimeoutError):
            for index, timeout in enumerate([PATIENCE, PATIENCE, 0.05]):
                numbers.append(run.receive(f"wait {index}", signal="number", timeout=timeout))
        return numbers

    client.table("collected").create()
    runs = client.workflows("collect")
    client.commit(Transaction().start("collect", "collect", "r", 0))
    assert not runs.start("collect", "r", 9)
    for _ in range(2):
        runs.signal("r", "number", 1, signal_id="one")
    with (
        lossy_proxy(endpoints[0]) as proxy,
        Client(proxy) as lossy,
        working(lossy.workflows("collect"), collect=collect),
    ):
        eventually(lambda: runs.get("r").step == "wait 1")
        with pytest.raises(TimeoutError):
            runs.result("r", timeout=0)
        runs.signal("r", "number", 2)
        assert runs.result("r", timeout=PATIENCE) == [0, 1, 2]
    assert client.table("collected").get("count") == 1
    assert [step.state for step in runs.get("r").steps if step.kind == "receive"][-1] == "timed_out"


def test_a_failed_step_is_retried_and_a_parent_survives_a_failed_child(client: Client) -> None:
    def take(txn: Scope) -> None:
        txn.add("stocked", "lamps", -1, at_least=0)

    def part(run: Run, _: None) -> str:
        run.step("take", take, attempts=2, backoff_seconds=0.01)
        return "taken"

    def whole(run: Run, _: None) -> list[str]:
        outcomes = []
        for child in [run.child(name, "part") for name in "ab"]:
            try:
                outcomes.append(run.join(child))
            except synod.RunFailed:
                outcomes.append("failed")
        return sorted(outcomes)

    table, runs = client.table("stocked"), client.workflows("parts")
    table.create()
    table.put("lamps", 1)
    with working(runs, part=part, whole=whole):
        runs.start("whole", "r")
        assert runs.result("r", timeout=PATIENCE) == ["failed", "taken"]
        [failed] = runs.runs("failed")
        assert (failed.parent, runs.get(failed.id).steps[0].failures) == ("r", 2)
        assert "out of bounds" in str(failed.error)
        table.put("lamps", 1)
        runs.retry(failed.id, force=True)
        assert runs.result(failed.id, timeout=PATIENCE) == "taken"
    assert table.get("lamps") == 0


def test_a_canceled_run_compensates_and_misuse_fails_a_run(client: Client) -> None:
    def sleeper(run: Run, _: None) -> None:
        try:
            run.sleep("long", 3600)
        except Exception:
            run.step("undo", lambda _: "undone")
            raise

    def twice(run: Run, _: None) -> None:
        for _number in range(2):
            with suppress(Exception):
                run.step("same", lambda _: None)

    def nested(run: Run, _: None) -> None:
        run.step("outer", lambda _: run.sleep("inner", 0))

    runs = client.workflows("endings")
    with working(runs, sleeper=sleeper, twice=twice, nested=nested, large=lambda *_: "x" * 70_000):
        runs.start("sleeper", "r")
        eventually(lambda: runs.get("r").state == "waiting")
        runs.cancel("r")
        with pytest.raises(synod.RunCanceled):
            runs.result("r", timeout=PATIENCE)
        assert [(step.name, step.state) for step in runs.get("r").steps] == [
            ("long", "canceled"),
            ("undo", "succeeded"),
        ]
        for name, error in ("twice", "two steps"), ("nested", "during another"), ("large", "limit"):
            runs.start(name, name)
            with pytest.raises(synod.RunFailed, match=error):
                runs.result(name, timeout=PATIENCE)


def test_steps_that_conflict_read_again_and_a_schedule_starts_runs_in_asyncio(endpoints: list[str]) -> None:
    async def increment(txn: synod.aio.Scope) -> int:
        number = await txn.get("numbered", "last", 0) + 1
        txn.put("numbered", "last", number)
        return int(number)

    async def number(run: synod.aio.Run, _: None) -> Any:
        await run.sleep("first", 0.01)
        return await run.step("increment", increment)

    async def main() -> None:
        async with synod.aio.Client(endpoints) as client, asyncio.timeout(PATIENCE):
            await client.table("numbered").create()
            runs, stop = client.workflows("numbers"), asyncio.Event()
            for id in range(10):
                await runs.start("number", str(id))
            worker = asyncio.create_task(runs.work({"number": number}, stop=stop))
            assert sorted([await runs.result(str(id)) for id in range(10)]) == list(range(1, 11))
            await runs.set_schedule("tick", "* * * * * *", "number")
            while not any(run.id.startswith("tick@") for run in await runs.runs("succeeded")):
                await asyncio.sleep(0.05)
            await client.queue("numbers").remove_schedule("tick")
            stop.set()
            await worker

    asyncio.run(main())


def test_a_retry_goes_past_a_compensation_only_by_force(client: Client) -> None:
    issued, is_fixed = [], False

    def book(run: Run, issues: bool) -> None:
        run.step("hold", lambda _: None)
        if not is_fixed:
            run.step("release", lambda _: None)
            raise NameError("typo")
        if issues:
            run.step("issue", lambda _: issued.append(run.id))

    runs = client.workflows("retries")
    with working(runs, book=book):
        for id in "ab":
            runs.start("book", id, id == "a")
        eventually(lambda: len(runs.runs("failed")) == 2)
        is_fixed = True
        for id in "ab":
            runs.retry(id)
            with pytest.raises(synod.RunFailed, match='skipped the finished step "release"'):
                runs.result(id, timeout=PATIENCE)
        assert not issued
        runs.retry("a", force=True)
        runs.result("a", timeout=PATIENCE)
    assert issued == ["a"]


@pytest.mark.parametrize("way", ["step", "wait", "long", "explicit"])
def test_a_fix_takes_a_compensating_run_forward_only_by_force(client: Client, way: str) -> None:
    issued, prices = [], dict[str, int]()

    def book(run: Run, _: None) -> None:
        if way == "explicit" and not prices:
            run.begin_compensation("cause of refund", KeyError("opera"))
            run.receive("refunded")
            raise KeyError("opera")
        try:
            price = prices["opera"]
        except KeyError:
            if way != "wait":
                run.step("é" * 50 if way == "long" else "release", lambda _: None)
            run.receive("refunded")
            raise
        run.step("issue", lambda _: issued.append(price))

    runs = client.workflows(f"fixes-{way}")
    with working(runs, book=book):
        for id in "old", "fixed":
            runs.start("book", id)
        eventually(lambda: len(runs.runs("waiting")) == 2)
        runs.signal("old", "refunded")
        with pytest.raises(synod.RunFailed, match="KeyError"):
            runs.result("old", timeout=PATIENCE)
        failed = [step.error for step in runs.get("old").steps if step.state == "failed"]
        assert failed == ["KeyError: 'opera'"]
        prices["opera"] = 42
        runs.signal("fixed", "refunded")
        with pytest.raises(synod.RunFailed, match='skipped the finished step "cause of '):
            runs.result("fixed", timeout=PATIENCE)
        assert not issued
        runs.retry("fixed", force=True)
        runs.result("fixed", timeout=PATIENCE)
    assert issued == [42]


def test_asyncio_stores_only_the_exceptions_of_the_function_itself(endpoints: list[str]) -> None:
    async def book(run: synod.aio.Run, _: None) -> None:
        await run.sleep("first", 0)
        try:
            await run.receive("paid", timeout=0)
        except TimeoutError:
            await run.sleep("remind", 0)
        try:
            int("opera")
        except ValueError:
            await run.step("release", lambda _: asyncio.sleep(0))
            await run.sleep("pause", 0.05)

    async def main() -> list[str]:
        async with synod.aio.Client(endpoints) as client, asyncio.timeout(PATIENCE):
            runs, stop = client.workflows("causes"), asyncio.Event()
            worker = asyncio.create_task(runs.work({"book": book}, stop=stop))
            await runs.start("book", "r")
            await runs.result("r")
            stop.set()
            await worker
            return [step.name for step in (await runs.get("r")).steps]

    try:
        raise LookupError("the worker runs while this is handled")
    except LookupError:
        assert asyncio.run(main()) == ["first", "paid", "remind", "cause of release", "release", "pause"]


def test_a_cancellation_reaches_the_compensation_in_changed_code(client: Client) -> None:
    is_changed, released = False, []

    def book(run: Run, _: None) -> None:
        if is_changed:
            run.step("audit", lambda _: None)
            run.sleep("added", 0)
        run.step("hold", lambda _: None)
        try:
            run.receive("renamed" if is_changed else "paid")
        except synod.RunCanceled:
            run.step("release", lambda _: released.append(run.id))
            raise

    runs = client.workflows("changed")
    with working(runs, book=book):
        runs.start("book", "r")
        eventually(lambda: runs.get("r").step == "paid")
        is_changed = True
        runs.cancel("r")
        with pytest.raises(synod.RunCanceled):
            runs.result("r", timeout=PATIENCE)
    assert released == ["r"]


def test_an_exit_and_the_errors_of_a_group_are_failures_of_a_step(client: Client) -> None:
    def fail(_: Scope) -> None:
        raise ExceptionGroup("calls", [KeyError("a"), ValueError("b")])

    def book(run: Run, _: None) -> None:
        with suppress(synod.StepFailed):
            run.step("exit", lambda _: sys.exit(3), attempts=1)
        with suppress(synod.StepFailed):
            run.step("group", fail, attempts=1)

    runs = client.workflows("exits")
    with working(runs, book=book):
        runs.start("book", "r")
        runs.result("r", timeout=PATIENCE)
    assert [step.error for step in runs.get("r").steps] == ["SystemExit: 3", "KeyError: 'a'; ValueError: b"]


def test_a_step_that_awaits_something_canceled_or_exits_has_failed(endpoints: list[str]) -> None:
    async def fail(_: synod.aio.Scope) -> None:
        future = asyncio.get_running_loop().create_future()
        future.cancel()
        await future

    async def book(run: synod.aio.Run, _: None) -> None:
        with suppress(synod.StepFailed):
            await run.step("await", fail, attempts=1)
        with suppress(synod.StepFailed):
            await run.step("exit", lambda _: sys.exit(3), attempts=1)

    async def main() -> list[str | None]:
        async with synod.aio.Client(endpoints) as client, asyncio.timeout(PATIENCE):
            runs, stop = client.workflows("awaits"), asyncio.Event()
            worker = asyncio.create_task(runs.work({"book": book}, stop=stop))
            await runs.start("book", "r")
            await runs.result("r")
            stop.set()
            await worker
            return [step.error for step in (await runs.get("r")).steps]

    assert asyncio.run(main()) == ["CancelledError: ", "SystemExit: 3"]


def test_an_invalid_start_is_refused_before_anything_changes(client: Client) -> None:
    table, runs = client.table("starts"), client.workflows("starts")
    table.create()
    for start in [
        ("starts", "w", "r", "x" * 70_000),
        ("starts", "w", "r" * 125, None),
        ("starts", "billing/ok", "r", None),
        ("my.q", "w", "r", None),
    ]:
        with pytest.raises(synod.Invalid):
            client.commit(Transaction().put("starts", "k", 1).start(*start))
        with pytest.raises(synod.Invalid):
            client.workflows(start[0]).set_schedule(start[2], "@daily", start[1], start[3])
    assert (table.get("k"), client.queue("starts").schedules()) == (None, [])

    def parent(run: Run, _: None) -> None:
        run.step("start", lambda txn: txn.start("starts", "billing/ok", "child"), attempts=1)

    client.commit(Transaction().start("starts", "parent", "r"))
    assert client.table("starts_synod-runs").get("absent") is None
    with working(runs, parent=parent), pytest.raises(synod.RunFailed, match="a workflow's name"):
        runs.result("r", timeout=PATIENCE)


def test_an_outage_is_no_attempt_of_a_step(client: Client, endpoints: list[str]) -> None:
    refusals = [(507, b'{"error": "full", "code": "no_room", "happened": "no"}')] * 3

    def read(txn: Scope) -> Any:
        try:
            return txn.get("outages", "k")
        except synod.Error:
            return "hidden"

    client.table("outages").create()
    client.table("outages").put("k", 1)
    runs = client.workflows("outages")
    runs.start("read", "r")
    with (
        lossy_proxy(
            endpoints[0], lambda url, _: refusals.pop() if refusals and "/tables/" in url else None
        ) as proxy,
        Client(proxy) as lossy,
        working(lossy.workflows("outages"), read=lambda run, _: run.step("read", read, attempts=1)),
    ):
        eventually(lambda: "Synod could not serve the run" in (runs.get("r").error or ""))
        assert runs.result("r", timeout=PATIENCE) == 1
    assert (runs.get("r").steps[0].failures, runs.get("r").error) == (0, None)


def test_a_run_waits_in_a_task_group_and_a_timeout_around_a_step_fails_it(endpoints: list[str]) -> None:
    async def grouped(run: synod.aio.Run, _: None) -> int:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.sleep("pause", 0.05))
        return 1

    async def impatient(run: synod.aio.Run, _: None) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(0.01):
                await run.step("slow", lambda _: asyncio.sleep(PATIENCE))

    async def main() -> None:
        async with synod.aio.Client(endpoints) as client, asyncio.timeout(PATIENCE):
            runs, stop = client.workflows("groups"), asyncio.Event()
            worker = asyncio.create_task(runs.work({"grouped": grouped, "impatient": impatient}, stop=stop))
            for name in "grouped", "impatient":
                await runs.start(name, name)
            assert await runs.result("grouped") == 1
            with pytest.raises(synod.RunFailed, match="inside the step's function"):
                await runs.result("impatient")
            stop.set()
            await worker

    asyncio.run(main())


def test_a_step_whose_transaction_cannot_be_encoded_fails_like_any_other(client: Client) -> None:
    def book(run: Run, _: None) -> str:
        key: Any = object()
        try:
            run.step("issue", lambda txn: txn.put("unencoded", key, 1), attempts=1)
        except synod.StepFailed as error:
            run.step("release", lambda _: None)
            return str(error)
        return "issued"

    runs = client.workflows("unencoded")
    with working(runs, book=book):
        runs.start("book", "r")
        assert "TypeError" in runs.result("r", timeout=PATIENCE)


def test_blocking_calls_notice_that_a_node_has_closed_their_idle_connection(
    client: Client, leader: Node
) -> None:
    runs = client.workflows("reconnect")
    # Only calls outside the main thread run inline.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(runs.start, "absent", "r").result()
        leader.kill()
        leader.restart()
        with Client(leader.endpoint, timeout=PATIENCE) as other:
            other.workflows("reconnect").get("r")
        # A retry is not repeated, so on the old connection its outcome would be unknown.
        with pytest.raises(synod.Error, match="only a failed or waiting run"):
            thread.submit(runs.retry, "r").result()


def test_an_outage_in_a_task_group_is_no_attempt_of_a_step(client: Client) -> None:
    outages = [synod.Unavailable("no leader", "unavailable")]

    def read(_: Scope) -> int:
        if outages:
            raise ExceptionGroup("reads", [outages.pop()])
        return 1

    runs = client.workflows("grouped")
    with working(runs, read=lambda run, _: run.step("read", read, attempts=1)):
        runs.start("read", "r")
        assert runs.result("r", timeout=PATIENCE) == 1


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_worker_on_a_thread_goes_on_after_the_main_thread(endpoints: list[str], host: str) -> None:
    endpoints = [endpoint.replace("127.0.0.1", host) for endpoint in endpoints]
    program = f"""
import os, threading, synod
runs = synod.Client({endpoints}).workflows("threaded-{host.replace(".", "-")}")
def start():
    threading.main_thread().join()
    runs.start("one", "r")
    print(runs.result("r", timeout={PATIENCE}), flush=True)
    os._exit(0)
threading.Thread(target=runs.work, args=[{{"one": lambda run, _: 1}}]).start()
threading.Thread(target=start).start()
"""
    assert subprocess.check_output([sys.executable, "-c", program], timeout=PATIENCE) == b"1\n"
