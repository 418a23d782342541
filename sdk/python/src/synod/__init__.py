"""A client for Synod. `synod.Client` blocks, and `synod.aio.Client` has the same methods for asyncio."""

from . import aio
from ._blocking import Channel, Client, Counter, Lock, Queue, Run, Scope, Table, Topic, Workflows
from ._errors import (
    AccessDenied,
    AlreadyCommitted,
    ChannelClosed,
    ConditionFailed,
    Conflict,
    DuplicateTask,
    Error,
    Invalid,
    LeaseLost,
    NotFound,
    OutcomeUnknown,
    PermanentFailure,
    RunCanceled,
    RunFailed,
    StepFailed,
    Unavailable,
)
from ._trace import current_traceparent, trace
from ._transaction import Committed, FailedStep, Fence, TaskName, Transaction
from .aio._indexes import Index
from .aio._queues import Schedule
from .aio._run import Child
from .aio._services import Instance
from .aio._topics import Record, RecordPage
from .aio._worker import Task
from .aio._workflows import RunInfo, Step

__all__ = [
    "AccessDenied",
    "AlreadyCommitted",
    "Channel",
    "ChannelClosed",
    "Child",
    "Client",
    "Committed",
    "ConditionFailed",
    "Conflict",
    "Counter",
    "DuplicateTask",
    "Error",
    "FailedStep",
    "Fence",
    "Index",
    "Instance",
    "Invalid",
    "LeaseLost",
    "Lock",
    "NotFound",
    "OutcomeUnknown",
    "PermanentFailure",
    "Queue",
    "Record",
    "RecordPage",
    "Run",
    "RunCanceled",
    "RunFailed",
    "RunInfo",
    "Schedule",
    "Scope",
    "Step",
    "StepFailed",
    "Table",
    "Task",
    "TaskName",
    "Topic",
    "Transaction",
    "Unavailable",
    "Workflows",
    "aio",
    "current_traceparent",
    "trace",
]
