"""Starts, signals and inspects the runs of workflows, and runs their functions as a queue's handler."""

import asyncio
import json
import uuid
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import urlencode

from .._encoding import Fields, given, path, plain, to_json
from .._errors import RunCanceled, RunFailed
from ._queues import Queue
from ._run import Raised, Run, is_failure, is_interruption
from ._transport import Effect, Transport, polls
from ._worker import Task

RunState = Literal["running", "waiting", "succeeded", "failed", "canceled"]


@dataclass(frozen=True)
class Step:
    """An entry of a run's history. The HTTP reference lists the kinds and the states."""

    name: str
    kind: str
    state: str
    started_ms: int
    ended_ms: int | None
    failures: int
    result: Any
    error: str | None


@dataclass(frozen=True)
class RunInfo:
    """A run. `step` is where it waits. Only `Workflows.get` fills in `payload`, `result` and `steps`."""

    id: str
    workflow: str
    state: RunState
    started_ms: int
    since_ms: int
    step: str | None
    error: str | None
    parent: str | None
    payload: Any
    result: Any
    steps: list[Step]


class Workflows:
    """The runs of one queue, which should have no other tasks. Payloads and results are stored as JSON."""

    def __init__(self, transport: Transport, queue: str) -> None:
        self._transport, self._queue = transport, Queue(transport, queue)
        self._path, self._schedules = path("workflows", queue), path("schedules", queue)

    async def start(self, workflow: str, id: str, payload: object = None) -> bool:
        """Starts a run, and returns whether it is new. If one with this ID exists, nothing changes.

        After a lost response, the run that exists may be that of this call.
        """
        body = {"workflow": workflow, "id": id, "payload": to_json(payload)}
        return not (await self._transport.call(Effect.IDEMPOTENT, "POST", self._path, body))["duplicate"]

    async def signal(
        self, id: str, name: str, payload: object = None, *, signal_id: str | None = None
    ) -> None:
        """Sends a signal, which the run keeps until it waits for it. It gets one for each `signal_id`."""
        body = {"name": name, "id": signal_id or uuid.uuid4().hex, "payload": to_json(payload)}
        await self._transport.call(Effect.IDEMPOTENT, "POST", self._path + path(id, "signal"), body)

    async def result(self, id: str, *, timeout: float | None = None) -> Any:
        """Waits for the run's result. Raises `RunFailed`, `RunCanceled`, or `TimeoutError`."""
        for wait in polls(timeout):
            run = await self._transport.call(
                Effect.NONE, "POST", self._path + path(id, "result"), {"wait": wait}
            )
            match run["state"]:
                case "succeeded":
                    return json.loads(run["result"])
                case "failed":
                    raise RunFailed(id, run["error"])
                case "canceled":
                    raise RunCanceled(f"run {id} was canceled")
        raise TimeoutError(f"run {id} has not ended")

    async def cancel(self, id: str, *, force: bool = False) -> bool:
        """Raises `RunCanceled` in the run's current or next wait. With `force`, it ends the run at once.

        Returns false if the run had ended before.
        """
        url = self._path + path(id, "cancel")
        return not (await self._transport.call(Effect.IDEMPOTENT, "POST", url, {"force": force}))["too_late"]

    async def retry(self, id: str, *, force: bool = False) -> None:
        """Continues a failed run after its stored steps. Without `force`, skipping one fails it again."""
        await self._transport.call(
            Effect.NOT_IDEMPOTENT, "POST", self._path + path(id, "retry"), {"force": force}
        )

    async def get(self, id: str) -> RunInfo:
        return _run_info(await self._transport.call(Effect.NONE, "GET", self._path + path(id)))

    async def runs(self, state: RunState | None = None, limit: int = 100) -> list[RunInfo]:
        """Runs in one state are together, the most recently changed first."""
        runs: list[RunInfo] = []
        page: Fields = {"next": None}
        while "next" in page and len(runs) < limit:
            query = urlencode(given(state=plain(state), cursor=page["next"]))
            page = await self._transport.call(Effect.NONE, "GET", f"{self._path}?{query}")
            runs += map(_run_info, page["runs"])
        return runs[:limit]

    async def set_schedule(
        self, id: str, cron: str, workflow: str, payload: object = None, *, time_zone: str = "UTC"
    ) -> None:
        """Starts a run with the ID `id@TIME` at these times. It is one of the queue's schedules."""
        body = {"cron": cron, "workflow": workflow, "payload": to_json(payload), "time_zone": time_zone}
        await self._transport.call(Effect.IDEMPOTENT, "PUT", self._schedules + path(id), body)

    async def work(
        self,
        functions: Mapping[str, Callable[[Run, Any], Awaitable[object]]],
        *,
        slots: int = 16,
        ttl: int = 10,
        stop: asyncio.Event | None = None,
    ) -> None:
        """Continues runs, as `Queue.work` runs tasks. An exception that leaves a function fails its run."""

        async def handle(task: Task) -> None:
            if run := await Run._resume(self._transport, task):
                function, result = function_of(run, functions), None
                try:
                    result = await function(run, json.loads(run._resumed["payload"]))
                except BaseException as error:
                    if is_failure(error):
                        result = Raised(error)
                    elif not is_interruption(error):  # The run knows the reason for an interruption.
                        raise
                # The function's cleanup may have replaced the worker's cancellation with another exception.
                if (current := asyncio.current_task()) and current.cancelling():
                    raise asyncio.CancelledError
                await run._end(result)

        await self._queue.work(handle, slots=slots, ttl=ttl, stop=stop)


def function_of[F](run: Run, functions: Mapping[str, F]) -> F:
    """The error fails only the task's attempt, so a worker with newer code can take the run."""
    if (workflow := run._resumed["workflow"]) not in functions:
        raise LookupError(f"the worker does not know the workflow {workflow}")
    return functions[workflow]


def _run_info(run: Fields) -> RunInfo:
    steps = [
        Step(
            *(step["name"], step["kind"], step["state"], step["started_ms"], step.get("ended_ms")),
            failures=step["failures"],
            result=json.loads(step.get("result", "null")),
            error=step.get("error", step.get("retried_error")),
        )
        for step in run.get("steps", [])
    ]
    return RunInfo(
        *(run["id"], run["workflow"], run["state"], run["started_ms"], run["since_ms"]),
        step=run.get("step"),
        error=run.get("error"),
        parent=run.get("parent"),
        payload=json.loads(run.get("payload", "null")),
        result=json.loads(run.get("result", "null")),
        steps=steps,
    )
