"""The threads of a blocking worker.

`ThreadPoolExecutor` refuses all work once the main thread has ended, which would fail every task of a
worker that runs on another thread.
"""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Self


class HandlerThreads:
    """Starts up to `count` threads as they are needed. Leaving its context waits for them."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._jobs: SimpleQueue[tuple[Future[object], Callable[[], object]] | None] = SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._threads: list[threading.Thread] = []

    def submit(self, function: Callable[[], object]) -> Future[object]:
        """Only one thread may call it."""
        if not self._idle.acquire(blocking=False) and len(self._threads) < self._count:
            thread = threading.Thread(target=self._work, name=f"synod-worker_{len(self._threads)}")
            thread.start()
            self._threads.append(thread)
        future: Future[object] = Future()
        self._jobs.put((future, function))
        return future

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for _thread in self._threads:
            self._jobs.put(None)
        for thread in self._threads:
            thread.join()

    def _work(self) -> None:
        while job := self._jobs.get():
            future, function = job
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(function())
                except BaseException as error:  # noqa: BLE001
                    future.set_exception(error)
            del job, future, function
            self._idle.release()
