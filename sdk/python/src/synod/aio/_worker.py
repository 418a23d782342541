"""Claims, runs and finishes tasks under one lease.

One claim and one finish are in flight at a time, each with as many tasks as have accumulated. Once the
response to a claim was lost, claims list the tasks that the worker knows, and the node resends the others.
"""

import asyncio
import time
import traceback
from collections.abc import Awaitable, Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Any

from .._encoding import Fields, decode, encode, given, path, to_bytes
from .._errors import Error, LeaseLost, PermanentFailure, is_transient
from .._trace import trace
from ._lease import Lease
from ._transport import MAX_PAUSE_SECONDS, POLL_SECONDS, Effect, Transport, log

MAX_BATCH = 128
# How long a request waits for running handlers to join its batch.
LINGER_SECONDS = 0.002
# A full batch of errors and results fits into one request, even if JSON escapes every character.
MAX_ERROR_CHARACTERS = 1800
MAX_BATCH_RESULT_CHARACTERS = 256 << 10
MAX_RESULT_BYTES = 64 << 10
CHECK_SECONDS = 1


class Task:
    """A task as a handler or `Queue.get` sees it. `error` is that of the last failed attempt."""

    def __init__(self, fields: Fields, lease: Lease | None = None) -> None:
        self.id: str = fields["id"]
        self.state: str = fields.get("state", "running")
        self.attempt: int = fields.get("attempt", 0)
        self.attempts: int = fields.get("attempts", 0)
        self.error: str | None = fields.get("error")
        self.traceparent: str | None = fields.get("traceparent")
        self.raw = to_bytes(fields.get("payload", "null"))
        self.queue: str = fields.get("queue", "")
        self.due_ms: int = fields.get("due_ms", 0)
        self.started_ms: int | None = fields.get("started_ms")
        self.timeout_seconds: float | None = fields.get("timeout_seconds")
        self.raw_result = to_bytes(fields["result"]) if "result" in fields else None
        self._lease = lease
        self._stop_reason: str | None = None

    @property
    def payload(self) -> Any:
        return decode(self.raw)

    @property
    def result(self) -> Any:
        return None if self.raw_result is None else decode(self.raw_result)

    @property
    def lost(self) -> bool:
        """Whether the worker's lease has ended, the task was canceled, or its time limit has passed."""
        return self._stop_reason is not None or (self._lease is not None and self._lease.lost)

    def _attempt(self) -> Fields:
        """Names this attempt in a request. The due time tells apart submissions with one ID."""
        return {"id": self.id, "attempt": self.attempt, "due_ms": self.due_ms}

    def __repr__(self) -> str:
        return f"<Task {self.id!r}, {self.state}, attempt {self.attempt}>"


Handler = Callable[[Task], Awaitable[object]]


class Worker:
    def __init__(
        self, transport: Transport, queue: str, lease: Lease, handler: Handler, slots: int, results: bool
    ) -> None:
        self._transport, self._path, self._lease = transport, path("tasks", queue), lease
        self._queue, self._handler, self._slots, self._has_results = queue, handler, slots, results
        self._group = asyncio.TaskGroup()
        # Claimed, and not yet acknowledged as finished.
        self._held: set[Task] = set()
        # When each running handler started, and the timeout that cancels it.
        self._running: dict[Task, tuple[float, asyncio.Timeout]] = {}
        self._outcomes: list[tuple[Task, Fields]] = []
        self._has_room = asyncio.Event()
        self._is_idle = asyncio.Event()
        self._may_have_missed_tasks = False

    async def run(self, stop: asyncio.Event) -> None:
        checks = asyncio.create_task(self._stop_canceled_tasks())
        try:
            async with self._lease.guard(), self._group:
                claims = self._group.create_task(self._keep_claiming())
                await stop.wait()
                claims.cancel()
                # The canceled claim may have taken tasks, which would otherwise lose an attempt.
                await self._claim(0, 0)
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        finally:
            checks.cancel()
            await self._lease.revoke()

    async def _keep_claiming(self) -> None:
        while True:
            await self._linger()
            running = len(self._held) - len(self._outcomes)
            room = min(self._slots - running, 2 * self._slots - len(self._held), MAX_BATCH)
            if room > 0:
                await self._claim(room, POLL_SECONDS)
            else:
                self._has_room.clear()
                await self._has_room.wait()

    async def _claim(self, count: int, wait: float) -> None:
        body = given(lease=self._lease.id, count=count, wait=wait)
        # Comparing with `known` makes the node read the running tasks of all workers.
        if not self._may_have_missed_tasks:
            self._may_have_missed_tasks = True
            with suppress(Error):
                claimed = await self._transport.call(
                    Effect.NOT_IDEMPOTENT, "POST", f"{self._path}/claim", body
                )
                self._may_have_missed_tasks = False
        if self._may_have_missed_tasks:
            known = [task._attempt() for task in self._held]
            claimed = await self._call("claim", known=known, **body)
        for fields in claimed["tasks"]:
            task = Task(fields | {"queue": self._queue}, self._lease)
            self._held.add(task)
            self._is_idle.clear()
            self._group.create_task(self._handle(task))

    async def _handle(self, task: Task) -> None:
        outcome: Fields
        try:
            with trace(task.traceparent):
                result = await self._run_handler(task)
            outcome = {"result": _encode_result(result)} if self._has_results and result is not None else {}
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            # A handler may also get CancelledError from something that it awaits. That is a failure.
            current = asyncio.current_task()
            if isinstance(error, asyncio.CancelledError) and current and current.cancelling():
                raise
            _drop_worker_frames(error)
            log.error("task %s failed in attempt %d", task.id, task.attempt, exc_info=error)
            outcome = {"error": _describe(error)}
            if isinstance(error, PermanentFailure):
                outcome["retry"] = False
        self._outcomes.append((task, {"error": task._stop_reason} if task._stop_reason else outcome))
        self._has_room.set()
        if len(self._outcomes) == len(self._held):
            self._is_idle.set()
        if len(self._outcomes) == 1:
            await self._finish()

    async def _run_handler(self, task: Task) -> object:
        async with asyncio.timeout(None) as timeout:
            self._running[task], timer = (time.monotonic(), timeout), None
            if task.timeout_seconds:
                loop = asyncio.get_running_loop()
                timer = loop.call_later(task.timeout_seconds, self._stop, task, "it exceeded its time limit")
            try:
                return await self._handler(task)
            finally:
                self._running.pop(task, None)
                if timer:
                    timer.cancel()

    def _stop(self, task: Task, reason: str) -> None:
        if task in self._running:
            log.warning("stopping task %s: %s", task.id, reason)
            task._stop_reason = reason
            _, timeout = self._running.pop(task)
            timeout.reschedule(0)

    async def _stop_canceled_tasks(self) -> None:
        """Short tasks cause no requests."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            before = time.monotonic() - CHECK_SECONDS
            tasks = [task for task, (started, _) in self._running.items() if started <= before]
            try:
                for first in range(0, len(tasks), MAX_BATCH):
                    await self._check(tasks[first : first + MAX_BATCH])
            except Error as error:
                if error.status != HTTPStatus.METHOD_NOT_ALLOWED:  # That is a node of 0.3.0.
                    log.warning("cannot check for canceled tasks: %s", error)

    async def _check(self, tasks: list[Task]) -> None:
        body = {"tasks": [{"id": task.id, "due_ms": task.due_ms} for task in tasks]}
        checked = await self._transport.call(Effect.NONE, "POST", f"{self._path}/check", body)
        canceled = {(each["id"], each["due_ms"]) for each in checked["canceled"]}
        for task in tasks:
            if (task.id, task.due_ms) in canceled:
                self._stop(task, "it was canceled")

    async def _finish(self) -> None:
        while self._outcomes:
            await self._linger()
            batch = _first_batch(self._outcomes)
            tasks = [task._attempt() | outcome for task, outcome in batch]
            await self._call("finish", tasks=tasks)
            del self._outcomes[: len(batch)]
            self._held.difference_update(task for task, _ in batch)
            self._has_room.set()

    async def _linger(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(LINGER_SECONDS):
                await self._is_idle.wait()

    async def _call(self, action: str, **body: object) -> Fields:
        """Retries for as long as the lease lasts."""
        body["lease"] = self._lease.id
        while not self._lease.lost:
            try:
                return await self._transport.call(Effect.IDEMPOTENT, "POST", f"{self._path}/{action}", body)
            except Error as error:
                if not is_transient(error):
                    self._lease.ended.set()  # Handlers on threads learn of it only through `Task.lost`.
                    raise
                log.warning("cannot %s tasks: %s", action, error)
                await asyncio.sleep(MAX_PAUSE_SECONDS)
        raise LeaseLost("the worker's lease has ended", "lease_lost")


def _first_batch(outcomes: list[tuple[Task, Fields]]) -> list[tuple[Task, Fields]]:
    size = 0
    for index, (_, outcome) in enumerate(outcomes):
        size += len(outcome.get("result", ""))
        if index == MAX_BATCH or size > MAX_BATCH_RESULT_CHARACTERS:
            return outcomes[:index]
    return outcomes[:]


def _encode_result(result: object) -> str:
    """Refuses a result that would make the node refuse the whole batch."""
    encoded = encode(result)
    if not isinstance(encoded, str) or len(encoded.encode()) > MAX_RESULT_BYTES:
        raise ValueError(f"a result must be UTF-8 of at most {MAX_RESULT_BYTES} bytes")
    return encoded


def _drop_worker_frames(error: BaseException) -> None:
    """Starts the traceback at the handler, because a task keeps only 1,000 characters of it."""
    entry, own = error.__traceback__, ("synod.", "concurrent.futures.")
    while entry and entry.tb_frame.f_globals.get("__name__", "").startswith(own):
        entry = entry.tb_next
    error.__traceback__ = entry


def _describe(error: BaseException) -> str:
    text = "".join(traceback.format_exception(error)).encode(errors="backslashreplace").decode()
    half = MAX_ERROR_CHARACTERS // 2
    return text if len(text) <= MAX_ERROR_CHARACTERS else f"{text[:half]}\n...\n{text[-half:]}"
