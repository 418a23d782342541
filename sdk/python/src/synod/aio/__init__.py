"""Synod for asyncio. Transactions, tasks and exceptions are those of `synod`."""

from ._channels import Channel
from ._client import Client
from ._counters import Counter
from ._locks import Lock
from ._queues import Queue
from ._run import Run
from ._scope import Scope
from ._tables import Table
from ._topics import Topic
from ._workflows import Workflows

__all__ = ["Channel", "Client", "Counter", "Lock", "Queue", "Run", "Scope", "Table", "Topic", "Workflows"]
