"""Workflows. `sdk/go/workflows_test.go` has the same scenarios."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from support import PATIENCE, eventually, lossy_proxy

import synod
from synod import Client, Run, Scope, Transaction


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
        runs.retry(failed.id)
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
