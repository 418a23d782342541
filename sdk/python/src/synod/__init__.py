"""A client for Synod. `synod.Client` blocks, and `synod.aio.Client` has the same methods for asyncio."""

from . import aio
from ._blocking import Channel, Client, Counter, Lock, Queue, Scope, Table, Topic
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
    Unavailable,
)
from ._trace import current_traceparent, trace
from ._transaction import Committed, FailedStep, Fence, TaskName, Transaction
from .aio._indexes import Index
from .aio._queues import Schedule
from .aio._services import Instance
from .aio._topics import Record, RecordPage
from .aio._worker import Task

__all__ = [
    "AccessDenied",
    "AlreadyCommitted",
    "Channel",
    "ChannelClosed",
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
    "Schedule",
    "Scope",
    "Table",
    "Task",
    "TaskName",
    "Topic",
    "Transaction",
    "Unavailable",
    "aio",
    "current_traceparent",
    "trace",
]
