"""Task queues."""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Unpack
from urllib.parse import urlencode

from .._encoding import decode, encode, given, path, plain, to_bytes
from .._errors import Error, LeaseLost, is_transient
from .._transaction import AttemptOptions, TaskOptions
from ._lease import Lease
from ._transport import MAX_PAUSE_SECONDS, Effect, Transport, log
from ._worker import Handler, Task, Worker


@dataclass(frozen=True)
class Schedule:
    """Creates a task at the times of a cron pattern, while a worker runs."""

    id: str
    cron: str
    time_zone: str
    next_ms: int
    raw: bytes
    skip_overlapping: bool = False
    skipped_runs: int = 0

    @property
    def payload(self) -> Any:
        return decode(self.raw)


class Queue:
    """Tasks that run at least once. Payloads are stored as JSON, except `bytes`, which must be UTF-8."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport, self._name, self._path = transport, name, path("tasks", name)

    async def submit(
        self,
        payload: object,
        *,
        id: str | None = None,
        after: Sequence[str] = (),
        keep_result: bool = False,
        **options: Unpack[TaskOptions],
    ) -> str:
        """Returns the task's ID. An `id` is deduplicated for a day, and is retried after a lost response."""
        body = given(payload=encode(payload), id=id, after=after, keep_result=keep_result or None, **options)
        effect = Effect.IDEMPOTENT if id else Effect.NOT_IDEMPOTENT
        return str((await self._transport.call(effect, "POST", self._path, body))["id"])

    async def submit_once(
        self, id: str, payload: object, *, after: Sequence[str] = (), **options: Unpack[TaskOptions]
    ) -> bool:
        """Submits a task with an ID, and returns whether it is new. A duplicate changes nothing.

        After a lost response, the task that exists may be that of this call.
        """
        body = given(payload=encode(payload), id=str(plain(id)), after=after, **options)
        return not (await self._transport.call(Effect.IDEMPOTENT, "POST", self._path, body)).get("duplicate")

    async def submit_many(self, payloads: Iterable[object], **options: Unpack[TaskOptions]) -> list[str]:
        """Submits up to 1,000 tasks in one request. After `OutcomeUnknown`, some of them may exist."""
        body = {"tasks": [given(payload=encode(payload), **options) for payload in payloads]}
        batch = await self._transport.call(Effect.NOT_IDEMPOTENT, "POST", f"{self._path}/batch", body)
        return list(batch["ids"])

    async def get(self, id: str) -> Task:
        """A task that has succeeded is found only if it was submitted with an `id` or `keep_result`."""
        fields = await self._transport.call(Effect.NONE, "GET", self._path + path(id))
        return Task(fields | {"queue": self._name})

    async def tasks(
        self, state: Literal["ready", "later", "waiting", "running", "dead"], limit: int = 100
    ) -> list[Task]:
        query = urlencode({"state": plain(state), "limit": limit})
        listed = await self._transport.call(Effect.NONE, "GET", f"{self._path}?{query}")
        return [Task(fields | {"state": state, "queue": self._name}) for fields in listed["tasks"]]

    async def cancel(self, id: str, *, force: bool = False) -> None:
        """Removes a task and frees its ID. Raises `Conflict` if it has succeeded, or runs without `force`."""
        query = "?force=true" if force else ""
        await self._transport.call(Effect.NOT_IDEMPOTENT, "DELETE", self._path + path(id) + query)

    async def retry(self, id: str) -> None:
        """Makes a dead task ready again."""
        await self._transport.call(Effect.NOT_IDEMPOTENT, "POST", self._path + path(id, "retry"))

    async def counts(self) -> dict[str, int]:
        """The numbers of `ready`, `later`, `waiting`, `running` and `dead` tasks, and of `workers`."""
        return await self._transport.call(Effect.NONE, "GET", self._path)

    async def set_schedule(
        self,
        id: str,
        cron: str,
        payload: object,
        *,
        time_zone: str = "UTC",
        skip_overlapping: bool = False,
        **options: Unpack[AttemptOptions],
    ) -> None:
        """Creates or replaces a schedule. With the same pattern and zone, it keeps its next run.

        With `skip_overlapping`, it skips a run while the task of the previous one has not ended.
        """
        body = given(cron=cron, payload=encode(payload), time_zone=time_zone, **options)
        body |= given(skip_overlapping=skip_overlapping or None)
        await self._transport.call(Effect.IDEMPOTENT, "PUT", path("schedules", self._name, id), body)

    async def schedules(self) -> list[Schedule]:
        listed = await self._transport.call(Effect.NONE, "GET", path("schedules", self._name))
        return [
            Schedule(
                *(each["id"], each["cron"], each["time_zone"], each["next_ms"], to_bytes(each["payload"])),
                skip_overlapping=each.get("skip_overlapping", False),
                skipped_runs=each.get("skipped_runs", 0),
            )
            for each in listed["schedules"]
        ]

    async def remove_schedule(self, id: str) -> None:
        await self._transport.call(Effect.NOT_IDEMPOTENT, "DELETE", path("schedules", self._name, id))

    async def work(
        self,
        handler: Handler,
        *,
        slots: int = 16,
        ttl: int = 10,
        stop: asyncio.Event | None = None,
        results: bool = False,
    ) -> None:
        """Runs up to `slots` tasks at a time, also across outages. An exception fails the attempt.

        Once `stop` is set, it finishes the running tasks and returns. Handlers are canceled if this call
        is, or if the lease is lost; blocking the event loop for `ttl` seconds loses it. So is one whose task
        is canceled or exceeds its time limit. With `results`, what a handler returns is the task's result.
        """
        if slots < 1:
            raise ValueError("a worker needs at least one slot")
        stop = stop or asyncio.Event()
        while not stop.is_set():
            try:
                lease = await Lease.grant(self._transport, ttl)
                await Worker(self._transport, self._name, lease, handler, slots, results).run(stop)
            except Error as error:
                if not is_transient(error) and not isinstance(error, LeaseLost):
                    raise
                log.warning("the worker of %s needs a new lease: %s", self._path, error)
                await asyncio.sleep(MAX_PAUSE_SECONDS)
