"""Rows and commits. Every write is a transaction with a request ID, which makes its retries safe."""

import asyncio
import random
import uuid
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any, Literal, Unpack

from .._encoding import Fields, Key, decode, given, path, to_bytes
from .._errors import ConditionFailed, Conflict, DuplicateTask, Error, Invalid, LeaseLost, NotFound
from .._transaction import Committed, FailedStep, TaskName, Transaction
from ._indexes import Index, IndexScan, IndexScanOptions, IndexValue
from ._scan import Scan, ScanOptions
from ._transport import MAX_PAUSE_SECONDS, Effect, Transport

MAX_UPDATE_ATTEMPTS = 100


async def commit(transport: Transport, transaction: Transaction) -> Committed:
    body: Fields = dict(transaction._steps) | given(once=transaction._once)
    effect = Effect.NONE
    if "finish" in body:
        body["finish"] = body["finish"][0]
    if body.keys() & {"write", "enqueue", "cancel", "finish"}:
        effect, id = Effect.IDEMPOTENT, transaction._request_id
        body |= {"request_id": id} if id else {"retry_id": uuid.uuid4().hex}
    result = await transport.call(effect, "POST", "/txn", body)
    values = [None if value is None else to_bytes(value) for value in result["values"]]
    if (fence := transaction._fence) and values.pop(0) != str(fence.token).encode():
        raise LeaseLost("the transaction changed nothing: the lock has a later holder", "lease_lost")
    if not result["succeeded"]:
        failed = transaction._failed_step(result.get("failed", {}))
        error = _failure(transaction, failed)
        error.raw, error.failed = values, failed
        raise error
    duplicates = [TaskName(task["queue"], task["id"]) for task in result.get("duplicates", [])]
    canceled = [TaskName(task["queue"], task["id"]) for task in result.get("canceled", [])]
    return Committed(values, result.get("sums", []), result.get("repeated", False), duplicates, canceled)


def _failure(transaction: Transaction, failed: FailedStep | None) -> ConditionFailed:
    if failed and failed.kind == "enqueue":
        step = transaction._steps["enqueue"][failed.index]
        queue, id = step["queue"], step["id"]
        error = DuplicateTask(
            f"the transaction changed nothing: the task ID {id!r} is taken in queue {queue}"
        )
        error.task = TaskName(queue, id)
        return error
    row = f" for row {failed.key!r} of table {failed.table}" if failed else ""
    return ConditionFailed(f"the transaction changed nothing: a condition or a bound does not hold{row}")


class Table:
    """Rows by key. Values are stored as JSON, except `bytes`; read those with `raw=True`."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport, self._path = transport, path("tables", name)

    async def create(
        self,
        *,
        scheme: Literal["hash", "modulo", "range"] = "hash",
        partitions: int | None = None,
        replicas: int | None = None,
    ) -> None:
        """Creates the table. One that exists keeps its rows and settings."""
        settings = given(scheme=scheme, partitions=partitions, replicas=replicas)
        try:
            await self._transport.call(Effect.IDEMPOTENT, "PUT", self._path, settings)
        except Conflict as error:
            if error.code != "table_exists":
                raise

    async def drop(self) -> None:
        """Deletes the table with all its rows."""
        await self._transport.call(Effect.NOT_IDEMPOTENT, "DELETE", self._path)

    async def get(self, key: Key, default: object = None, *, raw: bool = False) -> Any:
        try:
            row = await self._transport.call(Effect.NONE, "GET", self._path + path("rows", key))
        except NotFound as error:
            if error.code != "no_such_row":
                raise
            return default
        return decode(to_bytes(row["value"]), raw)

    async def deadline_ms(self, key: Key) -> int | None:
        """The Unix time at which the row expires, or `None` for never. An absent row raises `NotFound`."""
        url = f"{self._path}{path('rows', key)}?deadline=true"
        row = await self._transport.call(Effect.NONE, "GET", url)
        if "deadline_ms" not in row:
            raise Invalid("the node cannot report deadlines: it is older than 0.5.0", "invalid")
        return None if row["deadline_ms"] is None else int(row["deadline_ms"])

    async def put(self, key: Key, value: object, *, ttl: float | None = None, keep_ttl: bool = False) -> None:
        """The row expires after `ttl` seconds. Without one, it loses its deadline unless `keep_ttl`."""
        await commit(self._transport, Transaction().put(self.name, key, value, ttl=ttl, keep_ttl=keep_ttl))

    async def delete(self, key: Key) -> None:
        await commit(self._transport, Transaction().delete(self.name, key))

    async def update(self, key: Key, change: Callable[[Any], Any]) -> Any:
        """Stores and returns `change(value)`. It runs again after a conflict; an absent row is `None`.

        The row keeps its deadline.
        """
        attempt = 1
        while True:
            old = await self.get(key, raw=True)
            new = change(None if old is None else decode(old))
            if await self._replace(key, old, new, attempt):
                return new
            attempt += 1

    async def scan(
        self,
        start: Key | None = None,
        end: Key | None = None,
        *,
        raw: bool = False,
        **options: Unpack[ScanOptions],
    ) -> AsyncIterator[tuple[str, Any]]:
        """The rows from `start` to before `end`, in key order. This is not a snapshot."""
        scan = Scan(self._transport, self._path, start, end, options)
        while scan.rows_left:
            for row in await scan.next_page(raw):
                yield row

    async def create_index(self, name: str, fields: str | Sequence[str]) -> None:
        """Indexes the rows by these fields, such as "owner" or "/address/city", and waits for the build.

        An index that exists must have the same fields. The build continues if the caller stops waiting.
        """
        body = {"fields": [fields] if isinstance(fields, str) else list(fields)}
        url, pause = self._path + path("indexes", name), 0.01
        index = await self._transport.call(Effect.IDEMPOTENT, "PUT", url, body)
        while not index["ready"]:
            if index["obstacle"]:
                raise Error(index["obstacle"], "quota_exceeded")
            await asyncio.sleep(pause)
            pause = min(2 * pause, MAX_PAUSE_SECONDS)
            index = await self._transport.call(Effect.NONE, "GET", url)

    async def drop_index(self, name: str) -> None:
        await self._transport.call(Effect.NOT_IDEMPOTENT, "DELETE", self._path + path("indexes", name))

    async def indexes(self) -> list[Index]:
        found = await self._transport.call(Effect.NONE, "GET", self._path + path("indexes"))
        return [Index(index["name"], index["fields"], index["ready"]) for index in found["indexes"]]

    async def scan_index(
        self, name: str, *equal: IndexValue, raw: bool = False, **options: Unpack[IndexScanOptions]
    ) -> AsyncIterator[tuple[str, Any]]:
        """The rows whose first fields have the values `equal`, in the index's order. Not a snapshot."""
        scan = IndexScan(self._transport, self._path, name, equal, options)
        while scan.rows_left:
            for row in await scan.next_page(raw):
                yield row

    async def _replace(self, key: Key, old: bytes | None, new: object, attempt: int) -> bool:
        def write(keep_ttl: bool) -> Transaction:
            put = Transaction().put(self.name, key, new, keep_ttl=keep_ttl)
            return put.when_absent(self.name, key) if old is None else put.when_equal(self.name, key, old)

        try:
            try:
                await commit(self._transport, write(keep_ttl=old is not None))
            except Invalid as refusal:
                # A cluster whose upgrade to 0.5.0 is not finished cannot keep a deadline.
                if "keep_ttl" not in str(refusal) or refusal.may_have_happened:
                    raise
                await commit(self._transport, write(keep_ttl=False))
        except ConditionFailed:
            if attempt == MAX_UPDATE_ATTEMPTS:
                raise
            await asyncio.sleep(random.uniform(0, min(2**attempt / 1000, MAX_PAUSE_SECONDS)))
            return False
        return True
