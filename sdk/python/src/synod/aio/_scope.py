"""Functions as transactions. Writes are buffered, and each value that was read becomes a condition."""

import asyncio
import random
import time
from typing import Any

from .._encoding import Key, decode, path, to_bytes
from .._errors import ConditionFailed
from .._transaction import Transaction, _Effects
from ._tables import Table, commit
from ._transport import Transport

MAX_CONFLICT_PAUSE_SECONDS = 0.1


class Scope(_Effects):
    """One run of the function given to `Client.transact`."""

    def __init__(self, transport: Transport) -> None:
        super().__init__()
        self._transport = transport
        self._read: dict[tuple[str, str], bytes | None] = {}

    async def get(self, table: str, key: Key, default: object = None, *, raw: bool = False) -> Any:
        """Sees this run's own writes, and otherwise the same value each time."""
        path(key)  # This refuses bytes, of which `str` would make another key.
        stored = await self._stored(table, str(key))
        return default if stored is None else decode(stored, raw)

    async def _stored(self, table: str, key: str) -> bytes | None:
        for write in reversed(self._steps.get("write", [])):
            if write["table"] == table and str(write.get("put", write.get("delete"))) == key:
                return to_bytes(write["value"]) if "put" in write else None
        if (table, key) not in self._read:
            self._read.setdefault((table, key), await Table(self._transport, table).get(key, raw=True))
        return self._read[table, key]


class Runs:
    """Ends the runs of one function. After a conflict, its methods pause and return false."""

    def __init__(self, transport: Transport) -> None:
        self._deadline, self._pause = time.monotonic() + transport.timeout, 0.002

    async def confirm_failure(self, scope: Scope) -> bool:
        """The function may have failed on values that never existed together."""
        scope._steps.clear()
        return await self.commit(scope)

    async def commit(self, scope: Scope) -> bool:
        if len(scope._read) <= 1 and not scope._steps:
            return True
        transaction = Transaction()
        transaction._steps.update(scope._steps)
        for (table, key), stored in scope._read.items():
            if stored is None:
                transaction.when_absent(table, key)
            else:
                transaction.when_equal(table, key, stored)
        try:
            await commit(scope._transport, transaction)
        except ConditionFailed:
            if time.monotonic() >= self._deadline:
                raise
            await asyncio.sleep(random.uniform(0, self._pause))
            self._pause = min(2 * self._pause, MAX_CONFLICT_PAUSE_SECONDS)
            return False
        return True
