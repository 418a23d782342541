"""The entry point of the asyncio API."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import fields
from typing import Literal, Self, Unpack

from .._encoding import path
from .._errors import LeaseLost
from .._transaction import Committed, Transaction
from ._channels import Channel
from ._counters import Counter
from ._locks import Lock
from ._queues import Queue
from ._scope import Runs, Scope
from ._services import Instance, Registration
from ._tables import Table, commit
from ._topics import Topic
from ._transport import ClientOptions, Effect, Transport
from ._workflows import Workflows


class Client:
    """A client that fails over between `endpoints`, and connects on first use.

    Without endpoints, it reads `SYNOD_ENDPOINTS` and the other variables of the `synod` command.
    """

    def __init__(
        self, endpoints: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]
    ) -> None:
        self._transport = Transport(endpoints, options)

    def table(self, name: str) -> Table:
        return Table(self._transport, name)

    def queue(self, name: str) -> Queue:
        return Queue(self._transport, name)

    def workflows(self, queue: str) -> Workflows:
        return Workflows(self._transport, queue)

    def topic(self, name: str) -> Topic:
        return Topic(self._transport, name)

    def counter(self, name: str) -> Counter:
        return Counter(self._transport, name)

    def channel(self, name: str) -> Channel:
        return Channel(self._transport, name)

    async def commit(self, transaction: Transaction) -> Committed:
        """Applies all steps once, or raises `ConditionFailed` and applies none."""
        return await commit(self._transport, transaction)

    async def transact[T](
        self, function: Callable[[Scope], Awaitable[T]], *, request_id: str | None = None
    ) -> T:
        """Runs a function as one transaction, and returns its result. An exception discards its writes.

        It runs again if a row that it has read changes, so it should have no other effects. Conflicts
        that last for the client's timeout raise `ConditionFailed`, and so does an `add` out of bounds.
        A taken ID of a task with `require_new` raises `DuplicateTask`.
        For an hour, only one function with this `request_id` can write; others raise `AlreadyCommitted`.
        """
        runs = Runs(self._transport, request_id)
        while True:
            scope = Scope(self._transport)
            try:
                result = await function(scope)
            except Exception:
                if await runs.confirm_failure(scope):
                    raise
            else:
                if await runs.commit(scope):
                    return result

    async def next_id(self) -> int:
        """A unique Sonyflake ID: 63 bits, sorted by time."""
        return (await self.next_ids(1))[0]

    async def next_ids(self, count: int, kind: Literal["sonyflake", "snowflake"] = "sonyflake") -> list[int]:
        """Up to 10,000 IDs, which are unique within their kind."""
        generated = await self._transport.call(Effect.NONE, "POST", "/ids", {"kind": kind, "count": count})
        return [int(id) for id in generated["ids"]]

    @asynccontextmanager
    async def lock(
        self,
        name: str,
        *,
        ttl: int = 10,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
    ) -> AsyncIterator[Lock]:
        """Holds a lock during the block. If it is lost, the block is canceled and raises `LeaseLost`.

        Raises `Conflict` after `timeout`, rounded up to whole seconds; 0 does not wait. `shared` takes
        a read lock, and `permits` one of that many permits of a semaphore.
        """
        lock = await Lock._acquire(self._transport, name, ttl, timeout, shared, permits)
        try:
            async with lock._lease.guard():
                yield lock
        except BaseException:
            with suppress(LeaseLost):
                await lock._release()
            raise
        await lock._release()

    @asynccontextmanager
    async def register(
        self, service: str, instance: Instance, *, ttl: int = 10, drain_timeout: float = 30
    ) -> AsyncIterator[None]:
        """Registers the instance during the block, and drains it at the end. Keep serving until then."""
        registration = await Registration(self._transport, service, instance, ttl).start()
        try:
            yield
        finally:
            await registration.leave(drain_timeout)

    async def instances(self, service: str) -> list[Instance]:
        """The instances that are healthy and not draining."""
        listed = await self._transport.call(Effect.NONE, "GET", path("services", service))
        routable = (entry for entry in listed["instances"] if entry["routable"])
        return [Instance(*(entry[field.name] for field in fields(Instance))) for entry in routable]

    async def close(self) -> None:
        self._transport.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
