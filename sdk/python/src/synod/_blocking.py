"""The blocking API: `synod.aio` on a background thread. The program's own code never runs on that thread."""

import asyncio
import contextvars
import inspect
import json
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Self, Unpack

from . import aio
from ._encoding import Key, decode
from ._errors import ChannelClosed, LeaseLost
from ._loop import background_loop, blocking, run
from ._threads import HandlerThreads
from ._transaction import TaskOptions, _Effects
from .aio._indexes import IndexScan, IndexScanOptions, IndexValue
from .aio._inline import run_inline
from .aio._run import Raised, StepOptions, is_interruption
from .aio._scan import Scan, ScanOptions
from .aio._scope import Runs
from .aio._services import Instance, Registration
from .aio._transport import ClientOptions
from .aio._worker import Task
from .aio._workflows import function_of


class Table:
    """Rows by key. Values are stored as JSON, except `bytes`; read those with `raw=True`."""

    def __init__(self, table: aio.Table) -> None:
        self._aio, self.name = table, table.name

    create = blocking(aio.Table.create)
    drop = blocking(aio.Table.drop)
    get = blocking(aio.Table.get)
    deadline_ms = blocking(aio.Table.deadline_ms)
    put = blocking(aio.Table.put)
    delete = blocking(aio.Table.delete)
    create_index = blocking(aio.Table.create_index)
    drop_index = blocking(aio.Table.drop_index)
    indexes = blocking(aio.Table.indexes)

    def update(self, key: Key, change: Callable[[Any], Any]) -> Any:
        """Stores and returns `change(value)`. It runs again after a conflict; an absent row is `None`.

        The row keeps its deadline.
        """
        attempt = 1
        while True:
            old = self.get(key, raw=True)
            new = change(None if old is None else decode(old))
            if run(self._aio._replace(key, old, new, attempt)):
                return new
            attempt += 1

    def scan(
        self,
        start: Key | None = None,
        end: Key | None = None,
        *,
        raw: bool = False,
        **options: Unpack[ScanOptions],
    ) -> Iterator[tuple[str, Any]]:
        """The rows from `start` to before `end`, in key order. This is not a snapshot."""
        scan = Scan(self._aio._transport, self._aio._path, start, end, options)
        while scan.rows_left:
            yield from run(scan.next_page(raw))

    def scan_index(
        self, name: str, *equal: IndexValue, raw: bool = False, **options: Unpack[IndexScanOptions]
    ) -> Iterator[tuple[str, Any]]:
        """The rows whose first fields have the values `equal`, in the index's order. Not a snapshot."""
        scan = IndexScan(self._aio._transport, self._aio._path, name, equal, options)
        while scan.rows_left:
            yield from run(scan.next_page(raw))


class Scope(_Effects):
    """One run of the function given to `Client.transact`."""

    def __init__(self, scope: aio.Scope) -> None:
        self._aio, self._steps = scope, scope._steps

    get = blocking(aio.Scope.get)
    scan = blocking(aio.Scope.scan)


class Topic:
    """The records of `Transaction.publish` and of Kafka's producers."""

    def __init__(self, topic: aio.Topic) -> None:
        self._aio = topic

    create = blocking(aio.Topic.create)
    drop = blocking(aio.Topic.drop)
    read = blocking(aio.Topic.read)
    commit_offsets = blocking(aio.Topic.commit_offsets)
    offsets = blocking(aio.Topic.offsets)


class Queue:
    """Tasks that run at least once. Payloads are stored as JSON, except `bytes`, which must be UTF-8."""

    def __init__(self, queue: aio.Queue) -> None:
        self._aio = queue

    submit = blocking(aio.Queue.submit)
    submit_once = blocking(aio.Queue.submit_once)
    get = blocking(aio.Queue.get)
    tasks = blocking(aio.Queue.tasks)
    cancel = blocking(aio.Queue.cancel)
    retry = blocking(aio.Queue.retry)
    counts = blocking(aio.Queue.counts)
    set_schedule = blocking(aio.Queue.set_schedule)
    schedules = blocking(aio.Queue.schedules)
    remove_schedule = blocking(aio.Queue.remove_schedule)

    def submit_many(self, payloads: Iterable[object], **options: Unpack[TaskOptions]) -> list[str]:
        """Submits up to 1,000 tasks in one request. After `OutcomeUnknown`, some of them may exist."""
        return run(self._aio.submit_many(list(payloads), **options))

    def work(
        self,
        handler: Callable[[Task], object],
        *,
        slots: int = 16,
        ttl: int = 10,
        stop: threading.Event | None = None,
        results: bool = False,
    ) -> None:
        """Runs tasks on `slots` threads, also across outages. An exception fails the attempt.

        Once `stop` is set, or on Ctrl-C, it finishes the running tasks. Long handlers should check
        `task.lost`. With `results`, what the handler returns is the task's result.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("an async handler needs synod.aio.Client")
        loop, stopping = background_loop(), asyncio.Event()

        def call(task: Task) -> object:
            try:
                result = handler(task)
            except BaseException as error:
                if isinstance(error, Exception | SystemExit) and not isinstance(error, StopIteration):
                    raise
                # A future cannot carry StopIteration, and the others would end the worker or its loop.
                raise RuntimeError(f"the handler raised {type(error).__name__}") from error
            if inspect.iscoroutine(result):
                raise TypeError("an async handler needs synod.aio.Client")
            return result

        async def handle(task: Task) -> object:
            context = contextvars.copy_context()
            running = asyncio.wrap_future(threads.submit(lambda: context.run(call, task)))
            try:
                return await asyncio.shield(running)
            except asyncio.CancelledError:
                # A thread cannot be stopped. It keeps its slot, or the next task's time would pass unused.
                if task._stop_reason:
                    await running
                running.cancel()
                raise

        with HandlerThreads(slots) as threads:
            work = self._aio.work(handle, slots=slots, ttl=ttl, stop=stopping, results=results)
            worker = asyncio.run_coroutine_threadsafe(work, loop)
            try:
                # `stop.wait` could deadlock with a signal handler that calls `stop.set`.
                while not worker.done() and not (stop and stop.is_set()):
                    time.sleep(0.05)
            finally:
                loop.call_soon_threadsafe(stopping.set)
                worker.result()


class Run:
    """One run of a workflow. Its function stops when it has to wait, and later runs again from its start.

    So everything that may differ between two calls belongs in a step. Each step needs its own name.
    """

    def __init__(self, run: aio.Run) -> None:
        self._aio, self.id = run, run.id

    sleep = blocking(aio.Run.sleep, inline=True)
    receive = blocking(aio.Run.receive, inline=True)
    child = blocking(aio.Run.child, inline=True)
    join = blocking(aio.Run.join, inline=True)
    begin_compensation = blocking(aio.Run.begin_compensation, inline=True)

    def step(self, name: str, function: Callable[[Scope], object], **options: Unpack[StepOptions]) -> Any:
        """Runs a function until it succeeds, and returns its result as it is stored in JSON.

        What it does with its scope commits with that result, exactly once. Any other effect happens at
        least once. After the last attempt, or after a `PermanentFailure`, this raises `StepFailed`.
        """
        run_inline(self._aio._store_cause(name))
        outcome, conflicts = self._aio._begin(name), 0
        while outcome is None:
            scope = aio.Scope(self._aio._transport)
            result = _result_of(function, Scope(scope))
            outcome = run_inline(self._aio._report(name, scope, result, options, conflicts))
            conflicts += 1
        return self._aio._value_of(name, outcome)


class Workflows:
    """The runs of one queue, which should have no other tasks. Payloads and results are stored as JSON."""

    def __init__(self, workflows: aio.Workflows) -> None:
        self._aio = workflows

    start = blocking(aio.Workflows.start, inline=True)
    signal = blocking(aio.Workflows.signal, inline=True)
    result = blocking(aio.Workflows.result, inline=True)
    cancel = blocking(aio.Workflows.cancel, inline=True)
    retry = blocking(aio.Workflows.retry, inline=True)
    get = blocking(aio.Workflows.get, inline=True)
    runs = blocking(aio.Workflows.runs, inline=True)
    set_schedule = blocking(aio.Workflows.set_schedule, inline=True)

    def work(
        self,
        functions: Mapping[str, Callable[[Run, Any], object]],
        *,
        slots: int = 16,
        ttl: int = 10,
        stop: threading.Event | None = None,
    ) -> None:
        """Continues runs, as `Queue.work` runs tasks. An exception that leaves a function fails its run."""
        if any(map(inspect.iscoroutinefunction, functions.values())):
            raise TypeError("an async function needs synod.aio.Client")

        def handle(task: Task) -> None:
            if resumed := run_inline(aio.Run._resume(self._aio._transport, task)):
                function, payload = function_of(resumed, functions), resumed._resumed["payload"]
                run_inline(resumed._end(_result_of(lambda: function(Run(resumed), json.loads(payload)))))

        Queue(self._aio._queue).work(handle, slots=slots, ttl=ttl, stop=stop)


class Counter:
    """A counter, which starts at 0."""

    def __init__(self, counter: aio.Counter) -> None:
        self._aio = counter

    get = blocking(aio.Counter.get)
    add = blocking(aio.Counter.add)
    compare_and_set = blocking(aio.Counter.compare_and_set)


class Channel:
    """Delivers each message at most once, in order. Use a queue for work that must complete."""

    def __init__(self, channel: aio.Channel) -> None:
        self._aio = channel

    create = blocking(aio.Channel.create)
    send = blocking(aio.Channel.send)
    receive = blocking(aio.Channel.receive)
    close = blocking(aio.Channel.close)

    def __iter__(self) -> Iterator[Any]:
        with suppress(ChannelClosed):
            while True:
                yield self.receive()


class Lock:
    """A held lock. Its fencing `token` is higher than that of every earlier holder."""

    def __init__(self, lock: aio.Lock) -> None:
        self._aio, self.name, self.key, self.token = lock, lock.name, lock.key, lock.token

    fence = blocking(aio.Lock.fence)
    wait_lost = blocking(aio.Lock.wait_lost)

    @property
    def lost(self) -> bool:
        """Whether another client may hold the lock by now."""
        return self._aio.lost


class Client:
    """A client that fails over between `endpoints`. Threads and forked processes can share it.

    Without endpoints, it reads `SYNOD_ENDPOINTS` and the other variables of the `synod` command.
    """

    def __init__(
        self, endpoints: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]
    ) -> None:
        self._aio = aio.Client(endpoints, **options)

    commit = blocking(aio.Client.commit)
    next_id = blocking(aio.Client.next_id)
    next_ids = blocking(aio.Client.next_ids)
    instances = blocking(aio.Client.instances)
    close = blocking(aio.Client.close)

    def table(self, name: str) -> Table:
        return Table(self._aio.table(name))

    def queue(self, name: str) -> Queue:
        return Queue(self._aio.queue(name))

    def workflows(self, queue: str) -> Workflows:
        return Workflows(self._aio.workflows(queue))

    def topic(self, name: str) -> Topic:
        return Topic(self._aio.topic(name))

    def counter(self, name: str) -> Counter:
        return Counter(self._aio.counter(name))

    def channel(self, name: str) -> Channel:
        return Channel(self._aio.channel(name))

    def transact[T](self, function: Callable[[Scope], T], *, request_id: str | None = None) -> T:
        """Runs a function as one transaction, and returns its result. An exception discards its writes.

        It runs again if a row that it has read changes, so it should have no other effects. Conflicts
        that last for the client's timeout raise `ConditionFailed`, and so does an `add` out of bounds.
        A taken ID of a task with `require_new` raises `DuplicateTask`.
        For an hour, only one function with this `request_id` can write; others raise `AlreadyCommitted`.
        """
        runs = Runs(self._aio._transport, request_id)
        while True:
            scope = aio.Scope(self._aio._transport)
            try:
                result = function(Scope(scope))
            except Exception:
                if run(runs.confirm_failure(scope)):
                    raise
            else:
                if inspect.iscoroutine(result):
                    raise TypeError("an async function needs synod.aio.Client")
                if run(runs.commit(scope)):
                    return result

    @contextmanager
    def lock(
        self,
        name: str,
        *,
        ttl: int = 10,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
    ) -> Iterator[Lock]:
        """Holds a lock during the block. If it was lost meanwhile, the block ends with `LeaseLost`.

        Raises `Conflict` after `timeout`, rounded up to whole seconds; 0 does not wait. `shared` takes
        a read lock, and `permits` one of that many permits of a semaphore.
        """
        lock = run(aio.Lock._acquire(self._aio._transport, name, ttl, timeout, shared, permits))
        try:
            yield Lock(lock)
        except BaseException:
            with suppress(LeaseLost):
                run(lock._release())
            raise
        run(lock._release())

    @contextmanager
    def register(
        self, service: str, instance: Instance, *, ttl: int = 10, drain_timeout: float = 30
    ) -> Iterator[None]:
        """Registers the instance during the block, and drains it at the end. Keep serving until then."""
        registration = run(Registration(self._aio._transport, service, instance, ttl).start())
        try:
            yield
        finally:
            run(registration.leave(drain_timeout))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _result_of(function: Callable[..., object], *arguments: object) -> object:
    try:
        return function(*arguments)
    except BaseException as error:  # noqa: BLE001
        # The run knows the reason for an interruption, and reports no result.
        return None if is_interruption(error) else Raised(error)
