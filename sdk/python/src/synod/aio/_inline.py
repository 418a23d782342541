"""Runs a coroutine on the caller's thread, without an event loop.

Handing a request to the background loop and back takes longer than a node needs to serve it. A coroutine
that only sends requests and pauses can run here instead: both then block, and it is never suspended.
"""

import asyncio
import threading
import time
from collections.abc import Coroutine
from typing import Any, cast

_thread = threading.local()


def is_inline() -> bool:
    return getattr(_thread, "is_inline", False)


def run_inline[T](coroutine: Coroutine[Any, Any, T]) -> T:
    was_inline, _thread.is_inline = is_inline(), True
    try:
        coroutine.send(None)
    except StopIteration as returned:
        return cast("T", returned.value)
    finally:
        _thread.is_inline = was_inline
    coroutine.close()
    raise RuntimeError("the coroutine needs an event loop")


async def pause(seconds: float) -> None:
    if is_inline():
        time.sleep(seconds)  # noqa: ASYNC251
    else:
        await asyncio.sleep(seconds)
