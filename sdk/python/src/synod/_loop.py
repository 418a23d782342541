"""The background event loop of the blocking API. It renews leases while the program's threads are busy."""

import asyncio
import functools
import os
import selectors
import socket
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, Concatenate

from .aio._inline import run_inline

# By process ID, because a forked child does not inherit the thread.
_loops: dict[int, asyncio.AbstractEventLoop] = {}


class _Loop(asyncio.SelectorEventLoop):
    """Resolves names on plain threads. The default executor refuses work once the main thread has ended."""

    async def getaddrinfo(self, *arguments: Any, **options: Any) -> Any:
        addresses: Future[object] = Future()

        def resolve() -> None:
            if addresses.set_running_or_notify_cancel():
                try:
                    addresses.set_result(socket.getaddrinfo(*arguments, **options))
                except Exception as error:  # noqa: BLE001
                    addresses.set_exception(error)

        threading.Thread(target=resolve, name="synod-resolver", daemon=True).start()
        return await asyncio.wrap_future(addresses)


def background_loop() -> asyncio.AbstractEventLoop:
    pid = os.getpid()
    if pid not in _loops:
        # Unlike epoll, poll has no state in the kernel that a forked child would share.
        loop = _Loop(getattr(selectors, "PollSelector", selectors.SelectSelector)())
        if _loops.setdefault(pid, loop) is loop:
            threading.Thread(target=loop.run_forever, name="synod", daemon=True).start()
        else:
            loop.close()
    return _loops[pid]


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    future = asyncio.run_coroutine_threadsafe(coroutine, background_loop())
    try:
        return future.result()
    finally:
        future.cancel()  # After KeyboardInterrupt.


def run_requests[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that only sends requests and pauses, inline unless this is the main thread.

    There, the exception of a signal handler would look like the failure of a connection.
    """
    return (run if threading.current_thread() is threading.main_thread() else run_inline)(coroutine)


def blocking[**P, T](
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]], *, inline: bool = False
) -> Callable[Concatenate[Any, P], T]:
    """A method with the same signature that calls `method` on `self._aio` and waits for it.

    With `inline`, it goes through `run_requests`.
    """

    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return (run_requests if inline else run)(method(self._aio, *args, **kwargs))

    return call
