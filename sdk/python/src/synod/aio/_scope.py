"""Functions as transactions. Writes are buffered, and each value that was read becomes a condition."""

import asyncio
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Unpack

from .._encoding import Fields, Key, decode, path, plain, to_bytes
from .._errors import ConditionFailed, Error, Invalid, is_transient
from .._transaction import Transaction, _Effects
from ._scan import Scan, ScanOptions
from ._tables import Table, commit
from ._transport import Transport

MAX_CONFLICT_PAUSE_SECONDS = 0.1
MAX_TRANSACTION_STEPS = 1000


class Scope(_Effects):
    """One run of the function given to `Client.transact`."""

    def __init__(self, transport: Transport) -> None:
        super().__init__()
        self._transport = transport
        self._read: dict[tuple[str, str], bytes | None] = {}
        self._scans: list[Fields] = []
        self._outage: Error | None = None

    async def get(self, table: str, key: Key, default: object = None, *, raw: bool = False) -> Any:
        """Sees this run's own writes, and otherwise the same value each time."""
        path(key)  # This refuses bytes, of which `str` would make another key.
        stored = await self._stored(table, str(plain(key)))
        return default if stored is None else decode(stored, raw)

    async def scan(
        self,
        table: str,
        start: Key | None = None,
        end: Key | None = None,
        *,
        raw: bool = False,
        **options: Unpack[ScanOptions],
    ) -> list[tuple[str, Any]]:
        """Like `Table.scan`, and the function commits only if it would still find the same rows.

        It must come before the function's writes to this table.
        """
        if any(write["table"] == table for write in self._steps.get("write", [])):
            raise Invalid(f"a function must scan table {table} before it writes to it", "invalid")
        if isinstance(end, int) and not isinstance(start, str):
            options["bounds"] = options.get("bounds") or "id"
        scan = Scan(self._transport, path("tables", table), start, end, options)
        found: list[tuple[str, bytes]] = []
        while scan.rows_left:
            with self._noting_outage():
                found += await scan.next_page(raw=True)
            if len(found) >= MAX_TRANSACTION_STEPS:
                raise Invalid(
                    f"a scan in a transaction must find fewer than {MAX_TRANSACTION_STEPS} rows", "invalid"
                )
        self._scans.append({"table": table, "scan": scan.selection(), "keys": [key for key, _ in found]})
        rows = []
        for key, stored in found:
            # If the row was absent at first, the commit fails anyway.
            first = self._read.setdefault((table, key), stored)
            rows.append((key, decode(stored if first is None else first, raw)))
        return rows

    def _transaction(self) -> Transaction:
        transaction = Transaction()
        transaction._steps.update(self._steps)
        for condition in self._scans:
            transaction._step("when", **condition)
        for (table, key), stored in self._read.items():
            if stored is None:
                transaction.when_absent(table, key)
            else:
                transaction.when_equal(table, key, stored)
        return transaction

    async def _stored(self, table: str, key: str) -> bytes | None:
        for write in reversed(self._steps.get("write", [])):
            if write["table"] == table and "add" in write:
                if str(plain(write["add"])) == key:
                    raise Invalid("a function cannot read a row after it has added to it", "invalid")
                continue
            if write["table"] == table and str(plain(write.get("put", write.get("delete")))) == key:
                return to_bytes(write["value"]) if "put" in write else None
        if (table, key) not in self._read:
            with self._noting_outage():
                self._read.setdefault((table, key), await Table(self._transport, table).get(key, raw=True))
        return self._read[table, key]

    @contextmanager
    def _noting_outage(self) -> Iterator[None]:
        """A workflow must learn of an outage, whatever its step does with the exception."""
        try:
            yield
        except Error as error:
            if is_transient(error):
                self._outage = error
            raise


class Runs:
    """Ends the runs of one function. After a conflict, its methods pause and return false."""

    def __init__(self, transport: Transport, request_id: str | None) -> None:
        self._request_id = request_id
        self._deadline, self._pause = time.monotonic() + transport.timeout, 0.002

    async def confirm_failure(self, scope: Scope) -> bool:
        """The function may have failed on values that never existed together."""
        scope._steps.clear()
        return await self.commit(scope)

    async def commit(self, scope: Scope) -> bool:
        if len(scope._read) <= 1 and not scope._steps and not scope._scans and self._request_id is None:
            return True
        transaction = scope._transaction()
        transaction._once = self._request_id
        try:
            await commit(scope._transport, transaction)
        except ConditionFailed as error:
            # A node names a bound or a task only if all conditions hold, so the function's reads were current.
            is_conflict = error.failed is None or error.failed.kind == "when"
            if not is_conflict or time.monotonic() >= self._deadline:
                raise
            await asyncio.sleep(random.uniform(0, self._pause))
            self._pause = min(2 * self._pause, MAX_CONFLICT_PAUSE_SECONDS)
            return False
        return True
