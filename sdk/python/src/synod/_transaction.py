"""Builds the steps of a transaction. `Client.commit` sends them."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, Self, TypedDict, Unpack

from ._encoding import Fields, Key, decode, encode, encode_key, given, to_json
lazy from .aio._worker import Task  # It imports this module.


class AttemptOptions(TypedDict, total=False):
    priority: int  # Lower runs first. The default is 5.
    attempts: int
    backoff_seconds: float  # The pause after the first failure. It doubles with each further one.
    timeout_seconds: float  # An attempt that takes longer fails.


class TaskOptions(AttemptOptions, total=False):
    delay_seconds: float


@dataclass(frozen=True)
class TaskName:
    """Names a task among those of all queues."""

    queue: str
    id: str


@dataclass(frozen=True)
class FailedStep:
    """The condition that was false, the `add` whose sum was out of bounds, or the task that was not new."""

    kind: Literal["when", "write", "enqueue"]
    index: int  # Among the transaction's conditions, its puts, deletes and additions, or its new tasks.
    table: str  # The table and the key are empty for a task, which `DuplicateTask` names.
    key: Key


@dataclass(frozen=True)
class Fence:
    """A row that holds the token of a lock's latest holder. `Lock.fence` returns it."""

    table: str
    key: Key
    token: int


@dataclass(frozen=True)
class Committed:
    """The rows of each `get`, and the sum of each `add`. `repeated` marks an earlier attempt's result.

    `duplicates` are the tasks that were left out because their ID was taken; a node older than 0.5.0
    reports none. `canceled` are the tasks that were removed.
    """

    raw: list[bytes | None]
    sums: list[int]
    repeated: bool
    duplicates: list[TaskName] = field(default_factory=list)
    canceled: list[TaskName] = field(default_factory=list)

    @property
    def values(self) -> list[Any]:
        return [None if value is None else decode(value) for value in self.raw]


class _Effects:
    """The steps that a `Transaction` and a `Scope` have in common."""

    def __init__(self) -> None:
        self._steps: defaultdict[str, list[Fields]] = defaultdict(list)

    def put(
        self, table: str, key: Key, value: object, *, ttl: float | None = None, keep_ttl: bool = False
    ) -> Self:
        """The row expires after `ttl` seconds. Without one, it loses its deadline unless `keep_ttl`."""
        optional = given(ttl_seconds=ttl, keep_ttl=keep_ttl or None)
        return self._step("write", table=table, put=key, value=encode(value), **optional)

    def delete(self, table: str, key: Key) -> Self:
        return self._step("write", table=table, delete=key)

    def add(
        self,
        table: str,
        key: Key,
        amount: int,
        *,
        at_least: int | None = None,
        at_most: int | None = None,
        ttl: float | None = None,
    ) -> Self:
        """Adds to an integer row. An absent row counts as 0. Without a `ttl`, it keeps its deadline."""
        optional = given(at_least=at_least, at_most=at_most, ttl_seconds=ttl)
        return self._step("write", table=table, add=key, amount=amount, **optional)

    def publish(
        self,
        topic: str,
        value: object,
        *,
        key: Key | bytes | None = None,
        headers: Mapping[str, str | bytes] | None = None,
    ) -> Self:
        """Publishes a record. The value `None` is a tombstone. A key is stored as text, unless it is bytes."""
        encoded = {
            name: encode(header) if isinstance(header, bytes) else header
            for name, header in (headers or {}).items()
        }
        optional = given(key=None if key is None else encode_key(key), headers=encoded)
        return self._step("publish", topic=topic, value=None if value is None else encode(value), **optional)

    def enqueue(
        self,
        queue: str,
        payload: object,
        *,
        id: str | None = None,
        require_new: bool = False,
        **options: Unpack[TaskOptions],
    ) -> Self:
        """Submits a task. If its `id` is taken, the task is left out and the other steps are applied.

        With `require_new`, the commit then changes nothing and raises `DuplicateTask`.
        """
        optional = given(id=id, require_new=require_new or None)
        return self._step("enqueue", queue=queue, payload=encode(payload), **optional, **options)

    def start(self, queue: str, workflow: str, id: str, payload: object = None) -> Self:
        """Starts a run of a workflow, unless one with this ID exists."""
        return self._step("enqueue", queue=queue, id=id, workflow=workflow, payload=to_json(payload))

    def cancel(self, queue: str, id: str) -> Self:
        """Removes a task, also a running one, and frees its ID. It ignores an absent or succeeded task.

        It is applied before every `enqueue`, so a transaction can replace a task.
        """
        return self._step("cancel", queue=queue, id=id)

    def finish(self, task: Task, result: object = None) -> Self:
        """Makes the running task succeed with this commit. Only one attempt can; others get `LeaseLost`."""
        if "finish" in self._steps:
            raise ValueError("a transaction can finish only one task")
        optional = given(result=None if result is None else encode(result))
        return self._step("finish", queue=task.queue, **task._attempt(), **optional)

    def _step(self, kind: str, **fields: object) -> Self:
        self._steps[kind].append(fields)
        return self


class Transaction(_Effects):
    """Rows, events and tasks that are committed together or not at all.

    For an hour, commits with the same `request_id` are applied once. Without one, each commit gets a
    random ID. With a `fence`, the commit raises `LeaseLost` once a later holder has fenced that row.
    """

    def __init__(self, request_id: str | None = None, *, fence: Fence | None = None) -> None:
        super().__init__()
        self._request_id, self._fence = request_id, fence
        self._once: str | None = None
        if fence:
            self.when_equal(fence.table, fence.key, fence.token).get(fence.table, fence.key)

    def when_absent(self, table: str, key: Key) -> Self:
        return self._step("when", table=table, key=key, exists=False)

    def when_present(self, table: str, key: Key) -> Self:
        return self._step("when", table=table, key=key, exists=True)

    def when_equal(self, table: str, key: Key, value: object) -> Self:
        """Compares the stored bytes. For an object, pass what `get(key, raw=True)` returned."""
        return self._step("when", table=table, key=key, value=encode(value))

    def get(self, table: str, key: Key) -> Self:
        """Reads the row as it was before the writes."""
        return self._step("get", table=table, key=key)

    def _failed_step(self, failed: Fields) -> FailedStep | None:
        if "when" in failed:
            step = self._steps["when"][failed["when"]]
            return FailedStep("when", failed["when"] - bool(self._fence), step["table"], step.get("key", ""))
        if "write" in failed:
            step = self._steps["write"][failed["write"]]
            return FailedStep("write", failed["write"], step["table"], step["add"])
        if "enqueue" in failed:
            return FailedStep("enqueue", failed["enqueue"], "", "")
        return None
