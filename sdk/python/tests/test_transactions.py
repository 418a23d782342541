"""Scans, expiry, functions and topics. `sdk/go/transactions_test.go` has the same scenarios."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from enum import Enum
from typing import Any

import pytest
from support import PATIENCE, eventually

import synod
from synod import Client, FailedStep, Transaction


def test_scans_select_by_prefix_type_and_direction(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("synod.aio._scan.PAGE_ROWS", 2)
    table = client.table("scanned")
    table.create()
    for key in "7", "2026-03", "a b/1", "a b/2", "a b/3", "a b/4", "b":
        table.put(key, 0)
    assert list(dict(table.scan(prefix="a b/"))) == ["a b/1", "a b/2", "a b/3", "a b/4"]
    assert list(dict(table.scan(prefix="a b/", reverse=True, limit=3))) == ["a b/4", "a b/3", "a b/2"]
    assert list(table.scan("2026", "2027", bounds="text")) == [("2026-03", 0)]
    assert list(table.scan(1, bounds="id")) == [("7", 0)]
    assert list(table.scan(2026, 2027)) == []
    with pytest.raises(synod.Invalid):
        list(table.scan("2026", "2027"))


def test_rows_expire(client: Client) -> None:
    table = client.table("expiring")
    table.create()
    table.put("long", 1, ttl=600)
    table.put("short", 1, ttl=0.1)
    client.commit(Transaction().add("expiring", "sum", 1, ttl=0.1))
    eventually(lambda: list(table.scan()) == [("long", 1)])


def test_a_failed_step_is_named_and_a_request_id_applies_once(client: Client) -> None:
    client.table("t").create()
    client.commit(Transaction("once").put("t", "fence", 1))
    with pytest.raises(synod.Invalid):
        client.commit(Transaction("once").put("t", "other", 1))
    fenced = Transaction(fence=synod.Fence("t", "fence", 1))
    with pytest.raises(synod.ConditionFailed) as refusal:
        client.commit(fenced.when_absent("t", "a").when_present("t", "b").put("t", "a", 1))
    assert refusal.value.failed == FailedStep("when", 1, "t", "b")
    with pytest.raises(synod.ConditionFailed) as refusal:
        client.commit(Transaction().put("t", "a", 1).add("t", "n", -1, at_least=0))
    assert refusal.value.failed == FailedStep("write", 1, "t", "n")


def test_functions_run_again_after_a_conflict(client: Client, endpoints: list[str]) -> None:
    accounts = client.table("accounts")
    accounts.create()

    def transfer(scope: synod.Scope) -> int:
        scope.put("accounts", 1, scope.get("accounts", 1, 0) - 1)
        scope.put("accounts", 2, scope.get("accounts", 2, 0) + 1)
        return int(scope.get("accounts", "2"))

    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(client.transact, [transfer] * 12)) == list(range(1, 13))

    async def fail(scope: synod.aio.Scope) -> None:
        first = await scope.get("accounts", 1)
        if first == -12:
            client.transact(transfer)
        assert await scope.delete("accounts", 1).get("accounts", 1) is None
        raise ValueError(f"the sum is {first + await scope.get('accounts', 2)}")

    async def main() -> None:
        async with synod.aio.Client(endpoints) as other:
            await other.transact(fail)

    with pytest.raises(ValueError, match="the sum is 0"):
        asyncio.run(main())
    assert dict(accounts.scan()) == {"1": -13, "2": 13}


def test_functions_scan_without_phantoms_add_and_take_a_request_id(client: Client) -> None:
    seats = client.table("seats")
    seats.create()
    seats.put("free", 2)

    def book(guest: int) -> bool:
        def take_seat(scope: synod.Scope) -> bool:
            has_room = len(scope.scan("seats", prefix="guest/")) < 3
            if has_room:
                scope.put("seats", f"guest/{guest}", guest)
            return has_room

        return client.transact(take_seat)

    with ThreadPoolExecutor(8) as threads:
        assert sum(threads.map(book, range(16))) == 3
    last = client.transact(lambda scope: scope.scan("seats", "guest/", limit=1, reverse=True))
    assert last == list(seats.scan(prefix="guest/"))[2:]

    def take_two(scope: synod.Scope) -> None:
        scope.add("seats", "free", -2, at_least=0)

    client.transact(take_two, request_id="a")
    with pytest.raises(synod.AlreadyCommitted):
        client.transact(take_two, request_id="a")
    with pytest.raises(synod.ConditionFailed, match="row 'free'"):
        client.transact(take_two, request_id="b")
    with pytest.raises(synod.Invalid, match="after it has added"):
        client.transact(lambda scope: scope.add("seats", "free", 1).get("seats", "free"))
    assert seats.get("free") == 0


def test_a_function_guards_the_rows_that_its_scan_has_read(client: Client) -> None:
    table = client.table("bounds")
    table.create()

    def rows_per_run(phantom: str, *bounds: Any, **options: Any) -> list[int]:
        counts = []

        def count(scope: synod.Scope) -> None:
            counts.append(len(scope.scan("bounds", *bounds, **options)))
            table.put(phantom, 0)

        client.transact(count)
        table.delete(phantom)
        return counts

    assert rows_per_run("a b+/1", b"a b+/", b"a b+0") == [0, 1]
    assert rows_per_run("7", 1, 9, limit=None) == [0, 1]
    assert rows_per_run("42", prefix=4) == [0, 1]
    assert rows_per_run("2026-03", "2026", "2027", bounds="text") == [0, 1]
    with pytest.raises(synod.Invalid, match="needs the option `bounds`"):
        rows_per_run("2026-03", "2026", "2027")


def test_a_group_continues_at_its_offsets(client: Client) -> None:
    topic = client.topic("events")
    topic.create(partitions=1)
    topic.create()
    client.table("source").create()
    steps = Transaction().put("source", 1, 1).publish("events", "placed", key=1, headers={"h": "v"})
    client.commit(steps.publish("events", None, key=1))
    page = topic.read(limit=1, wait=PATIENCE)
    assert [(each.key, each.value, each.headers["h"]) for each in page.records] == [(b"1", "placed", b"v")]
    topic.commit_offsets("g", page.offsets)
    assert topic.offsets("g") == page.offsets
    page = topic.read(group="g", wait=PATIENCE)
    assert [each.raw for each in page.records] == [None]
    assert topic.read(page.offsets).records == topic.read(from_latest=True).records == []
    topic.drop()


def test_an_update_keeps_the_deadline(client: Client) -> None:
    table = client.table("sessions")
    table.create()
    table.put("s", 1, ttl=600)
    deadline = table.deadline_ms("s")
    table.update("s", lambda pages: pages + 1)
    client.transact(lambda scope: scope.put("sessions", "s", scope.get("sessions", "s") + 1, keep_ttl=True))
    assert deadline and (table.get("s"), table.deadline_ms("s")) == (3, deadline)
    table.put("s", 1)
    assert table.deadline_ms("s") is None
    with pytest.raises(synod.NotFound):
        table.deadline_ms("absent")


def test_bytes_stay_bytes_and_a_group_goes_on_after_retention(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    table, topic = client.table("forwarded"), client.topic("forwarded")
    table.create()
    topic.create(partitions=1, configs={"retention.bytes": "2000", "segment.bytes": "1024"})
    topic.commit_offsets("slow", {0: 0})

    def publish_until_deleted() -> bool:
        event = Transaction().put("forwarded", 1, 1)
        client.commit(event.publish("forwarded", "x" * 1000, key=b"\xff7", headers={"h": b"\xfe"}))
        return topic.read(limit=1, wait=PATIENCE).records[0].offset > 0

    eventually(publish_until_deleted)
    record = topic.read(group="slow").records[0]
    assert record.offset > 0 and (record.key, record.headers) == (b"\xff7", {"h": b"\xfe"})
    assert "group slow had not read" in caplog.text
    with pytest.raises(TypeError):
        table.get(b"1")  # type: ignore[arg-type]


def test_a_member_of_an_enum_names_the_same_row_in_every_call(client: Client) -> None:
    keys: list[Any] = [Enum("Name", {"FEES": "fees"}, type=str).FEES, Enum("Id", {"ONE": 1}, type=int).ONE]  # type: ignore[attr-defined]
    table = client.table("enums")
    table.create()
    for key in keys:
        table.put(key, 100)
        client.transact(lambda txn, key=key: txn.put("enums", key, txn.get("enums", key, 0) + 1))  # type: ignore[misc]
        assert (table.get(key), table.get(key.value)) == (101, 101)
        assert next(table.scan(key)) == (str(key.value), 101)
    client.commit(Transaction().enqueue(keys[0], 1, id=keys[0]))
    assert not client.queue(keys[0]).submit_once(keys[0], 2)
    assert client.queue("fees").get("fees").payload == 1
