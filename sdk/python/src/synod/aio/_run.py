"""What the function of a workflow calls. It returns stored outcomes, and reports new ones to the node."""

import asyncio
import hashlib
import json
import random
import sys
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, NoReturn, Self, TypedDict, Unpack

from .._encoding import Fields, given, path, plain, to_json
from .._errors import (
    Error,
    Invalid,
    LeaseLost,
    PermanentFailure,
    RunCanceled,
    RunFailed,
    StepFailed,
    Unavailable,
    is_transient,
)
from .._transaction import _Effects
from ._inline import pause
from ._scope import MAX_CONFLICT_PAUSE_SECONDS, Scope
from ._transport import Effect, Transport, log
from ._worker import MAX_ERROR_CHARACTERS, Task

# Then the attempt fails, and the step's pause applies.
MAX_CONFLICTS = 100
MAX_NAME_BYTES = 100


class StepOptions(TypedDict, total=False):
    attempts: int  # The default is 5.
    backoff_seconds: (
        float  # The pause after the first failure, by default 1. It doubles with each further one.
    )


class Interrupted(BaseException):
    """Ends the function's turn. `except Exception` does not catch it."""


class Run:
    """One run of a workflow. Its function stops when it has to wait, and later runs again from its start.

    So everything that may differ between two calls belongs in a step. Each step needs its own name.
    """

    def __init__(self, transport: Transport, task: Task, resumed: Fields) -> None:
        self.id: str = resumed["id"]
        self._transport, self._task, self._resumed = transport, task, resumed
        self._stored: dict[str, Fields] = {step["name"]: step for step in resumed["steps"]}
        self._used_names: set[str] = set()
        self._known_steps = len(self._stored)
        self._is_busy = self._is_interrupted = False
        self._error: Error | None = None
        self._skipped: str | None = None
        # These exceptions need no entry in the history. Holding them keeps their IDs from being reused.
        self._explained: dict[int, BaseException | None] = {}
        self._explain(sys.exception())  # The worker itself may run in an `except` block.

    async def step(
        self, name: str, function: Callable[[Scope], Awaitable[object]], **options: Unpack[StepOptions]
    ) -> Any:
        """Runs a function until it succeeds, and returns its result as it is stored in JSON.

        What it does with its scope commits with that result, exactly once. Any other effect happens at
        least once. After the last attempt, or after a `PermanentFailure`, this raises `StepFailed`.
        """
        await self._store_cause(name)
        outcome, conflicts = self._begin(name), 0
        with self._refusing_cancellation(name):
            while outcome is None:
                scope, result = Scope(self._transport), None
                try:
                    result = await function(scope)
                except BaseException as error:
                    if not is_failure(error):
                        raise
                    result = Raised(error)
                outcome = await self._report(name, scope, result, options, conflicts)
                conflicts += 1
        return self._value_of(name, outcome)

    async def sleep(self, name: str, seconds: float) -> None:
        """Waits without occupying a worker."""
        await self._once("wait", name, timeout_seconds=max(seconds, 0))

    async def receive(self, name: str, *, signal: str | None = None, timeout: float | None = None) -> Any:
        """Returns the payload of the oldest signal called `signal`, by default `name`.

        Raises `TimeoutError` if none has come after `timeout` seconds.
        """
        seconds = None if timeout is None else max(timeout, 0)
        return await self._once("wait", name, **given(signal=signal or name, timeout_seconds=seconds))

    async def child(self, name: str, workflow: str, payload: object = None) -> Child:
        """Starts another run in this queue, which goes on whatever happens to this one."""
        return Child(name, await self._once("child", name, workflow=workflow, payload=to_json(payload)))

    async def join(self, child: Child) -> Any:
        """Waits for the result of a child. Raises `RunFailed` if that has failed or was canceled."""
        try:
            return await self._once("wait", f"{child.name}:result", child=child.id)
        except StepFailed as error:
            raise self._explain(RunFailed(child.id, error.error)) from None

    async def begin_compensation(self, name: str, cause: object) -> None:
        """Stores the cause as a failed step, so that changed code cannot go forward from undone steps.

        A step or a wait in an `except` block does this by itself.
        """
        self._explain(sys.exception())
        error = _printable(str(Raised(cause) if isinstance(cause, Exception) else cause))
        with self._refusing_cancellation(name):
            if self._begin(name) is None:
                await self._outcome("step", name=name, error=error, attempts=1)

    @classmethod
    async def _resume(cls, transport: Transport, task: Task) -> Self | None:
        url, body = path("workflows", task.queue, task.id, "resume"), {"payload": task.raw.decode()}
        with _marking_outage():
            resumed = await transport.call(Effect.IDEMPOTENT, "POST", url, body)
        return cls(transport, task, resumed["run"]) if "run" in resumed else None

    async def _end(self, result: object) -> None:
        """Reports what the function has returned or `Raised`, unless it was interrupted before."""
        if self._is_busy and not self._is_interrupted:
            self._is_interrupted = True
            self._error = Invalid("the function has ended during a step; await each step", "invalid")
        if self._skipped or not self._is_interrupted:
            try:
                await self._call("end", **self._ending(result))
            except Error as error:
                self._error = error
        with _marking_outage():
            if isinstance(self._error, Invalid):  # Another attempt would be refused too.
                await self._call("end", aborted=str(self._error))
            elif self._error:
                raise self._error

    def _ending(self, result: object) -> Fields:
        result = _encoded(result)
        if self._skipped:
            return {"skipped": self._skipped}
        if not isinstance(result, Raised):
            return {"skipped": name} if (name := self._unreached()) else {"result": result}
        while isinstance(result.error, ExceptionGroup) and len(result.error.exceptions) == 1:
            result = Raised(result.error.exceptions[0])
        if isinstance(result.error, RunCanceled):
            return {"canceled": True}
        log.error("run %s failed", self.id, exc_info=result.error)
        if isinstance(result.error, StepFailed | RunFailed):
            return {"error": _printable(str(result.error))}
        return {"error": _printable(f"{result}\n{''.join(traceback.format_tb(result.error.__traceback__))}")}

    async def _store_cause(self, name: str) -> None:
        """Begins a compensation before this step, if the function handles an exception of its own."""
        error = sys.exception()
        if isinstance(error, Exception) and id(error) not in self._explained:
            cause = f"cause of {plain(name)}".encode(errors="backslashreplace")
            if len(cause) > MAX_NAME_BYTES:
                cause = f"cause of {hashlib.sha256(cause).hexdigest()}".encode()
            await self.begin_compensation(cause.decode(), error)

    def _explain[E: BaseException | None](self, error: E) -> E:
        self._explained[id(error)] = error
        return error

    def _value_of(self, name: str, outcome: Fields) -> Any:
        match outcome["state"]:
            case "succeeded":
                return json.loads(outcome["result"])
            case "timed_out":
                raise self._explain(TimeoutError(f"no signal has come in step {name}"))
            case "canceled":
                raise self._explain(RunCanceled("the run was canceled"))
        raise self._explain(StepFailed(name, outcome["error"]))

    def _begin(self, name: str) -> Fields | None:
        """Returns the stored outcome. Without one, the run is busy until the step has one."""
        if self._is_interrupted:
            raise Interrupted
        if self._task.lost:
            self._interrupt(LeaseLost("the worker no longer holds the run", "lease_lost"))
        if self._is_busy:
            self._interrupt(Invalid(f"step {name!r} began during another; use children", "invalid"))
        if name in self._used_names:
            self._interrupt(Invalid(f"two steps have the name {name!r}", "invalid"))
        self._used_names.add(name)
        self._is_busy = name not in self._stored
        if self._is_busy and (skipped := self._unreached()):
            self._skipped = skipped
            self._interrupt(None)
        return self._stored.pop(name, None)

    def _unreached(self) -> str | None:
        """A stored step that the function must still reach."""
        return next((name for name in self._resumed["required_steps"] if name in self._stored), None)

    @contextmanager
    def _refusing_cancellation(self, name: str) -> Iterator[None]:
        """A canceled step has no stored outcome, so a replay could take another path."""
        try:
            yield
        except asyncio.CancelledError:
            if not self._is_interrupted:
                why = f"asyncio has canceled step {name!r}; put a timeout inside the step's function"
                self._is_interrupted, self._error = True, Invalid(why, "invalid")
            raise

    async def _once(self, action: str, name: str, **fields: object) -> Any:
        await self._store_cause(name)
        if action == "wait":  # A wait that changed code has put before a stored step takes no cancellation.
            fields |= given(unreached=next(iter(self._stored), None))
        with self._refusing_cancellation(name):
            outcome = self._begin(name) or await self._outcome(action, name=name, **fields)
        return self._value_of(name, outcome)

    async def _report(
        self, name: str, scope: Scope, result: object, options: StepOptions, conflicts: int
    ) -> Fields | None:
        """Returns `None` after a conflict. A transaction that is refused fails the attempt."""
        if self._is_interrupted:
            raise Interrupted
        if scope._outage:
            self._interrupt(scope._outage)
        errors = list(_leaves(result.error)) if isinstance(result, Raised) else []
        for raised in errors:
            if isinstance(raised, Error) and is_transient(raised):
                self._interrupt(raised)
        result, fields = _encoded(result), {"name": name, **options}
        if isinstance(result, Raised):
            log.warning("step %s of run %s failed", name, self.id, exc_info=result.error)
            scope._steps.clear()
            causes = "; ".join(str(Raised(each)) for each in errors or [result.error])
            ending: Fields = {"error": _printable(causes)}
            ending |= {"attempts": 1} if any(isinstance(each, PermanentFailure) for each in errors) else {}
        else:
            ending = {"result": result}
        try:
            outcome = await self._call("step", **fields | ending, transaction=scope._transaction()._steps)
        except Error as error:
            if is_transient(error):
                self._interrupt(error)
            return await self._outcome("step", **fields, error=str(error))
        except (TypeError, ValueError) as error:  # The transaction cannot be encoded, so nothing was sent.
            return await self._outcome("step", **fields, error=_printable(str(Raised(error))))
        if outcome["state"] != "conflict":
            return self._accept(outcome)
        if conflicts >= MAX_CONFLICTS:
            return await self._outcome("step", **fields, error="the rows that it reads have kept changing")
        await pause(random.uniform(0, min(2**conflicts / 500, MAX_CONFLICT_PAUSE_SECONDS)))
        return None

    async def _outcome(self, action: str, /, **fields: object) -> Fields:
        try:
            return self._accept(await self._call(action, **fields))
        except Error as error:
            self._interrupt(error)
        except (TypeError, ValueError) as error:
            self._interrupt(Invalid(_printable(f"a call of the run cannot be encoded: {error}"), "invalid"))

    def _accept(self, outcome: Fields) -> Fields:
        if outcome["state"] == "suspended":
            self._interrupt(None)
        self._is_busy = False
        self._known_steps += 1
        return outcome

    def _interrupt(self, error: Error | None) -> NoReturn:
        """The function must not mistake an outage for the failure of a step."""
        self._is_interrupted, self._error = True, self._error or error
        raise Interrupted

    async def _call(self, action: str, /, **fields: object) -> Fields:
        url = path("workflows", self._task.queue, self.id, action)
        body = fields | {"turn": self._resumed["turn"], "known_steps": self._known_steps}
        return await self._transport.call(Effect.IDEMPOTENT, "POST", url, body)


class Child:
    """A run that another has started. `name` is that of the step."""

    def __init__(self, name: str, id: str) -> None:
        self.name, self.id = name, id


class Raised:
    """Stands for the result of a function that has raised an exception."""

    def __init__(self, error: BaseException) -> None:
        self.error = error

    def __str__(self) -> str:
        return f"{type(self.error).__name__}: {self.error}"


def is_failure(error: BaseException) -> bool:
    """Whether a coroutine has failed. It may also get `CancelledError` from something that it awaits."""
    if isinstance(error, asyncio.CancelledError):
        current = asyncio.current_task()
        return not (current and current.cancelling())
    return isinstance(error, Exception | SystemExit)


def is_interruption(error: BaseException) -> bool:
    """A task group wraps the exception in a group."""
    if isinstance(error, BaseExceptionGroup):
        return error.subgroup(Interrupted) is not None
    return isinstance(error, Interrupted)


@contextmanager
def _marking_outage() -> Iterator[None]:
    """The node does not count an attempt of a task whose error has these words."""
    try:
        yield
    except Error as error:
        if is_transient(error):
            raise Unavailable(f"Synod could not serve the run: {error}", error.code, error.status) from None
        raise


def _leaves(error: BaseException) -> Iterator[BaseException]:
    """The exception itself, or those that a task group has collected."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _leaves(inner)
    else:
        yield error


def _encoded(result: object) -> str | Raised:
    if isinstance(result, Raised):
        return result
    try:
        # The scope's methods return the scope, so a lambda that only writes has no result.
        return to_json(None if isinstance(result, _Effects) else result).encode().decode()
    except (TypeError, ValueError) as error:
        return Raised(error)


def _printable(text: str) -> str:
    return text.encode(errors="backslashreplace").decode()[:MAX_ERROR_CHARACTERS]
