"""The methods of asyncio's streams on a socket that blocks, for requests that run inline."""

import asyncio
import socket
import ssl
import time
from contextlib import suppress

RECEIVE_BYTES = 64 << 10
# That of asyncio's streams.
MAX_LINE_BYTES = 64 << 10


class BlockingSocket:
    """Its coroutines are never suspended. They raise `TimeoutError` at the `deadline`."""

    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None, connect_seconds: float) -> None:
        self.deadline = time.monotonic() + connect_seconds
        self._received = bytearray()
        self._socket = socket.create_connection((host, port), self._seconds_left())
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self._socket = tls.wrap_socket(self._socket, server_hostname=host)

    def write(self, request: bytes) -> None:
        self._socket.settimeout(self._seconds_left())
        # A node may have refused the request before its end. The read then gets the refusal, or fails.
        with suppress(ConnectionError):
            self._socket.sendall(request)

    async def readuntil(self, separator: bytes) -> bytes:
        while (start := self._received.find(separator)) < 0:
            if len(self._received) > MAX_LINE_BYTES:
                raise ValueError("the response is not HTTP")
            self._receive()
        return self._take(start + len(separator))

    async def readline(self) -> bytes:
        return await self.readuntil(b"\n")

    async def readexactly(self, count: int) -> bytes:
        while len(self._received) < count:
            self._receive()
        return self._take(count)

    async def read(self) -> bytes:
        with suppress(EOFError):
            while True:
                self._receive()
        return self._take(len(self._received))

    def at_eof(self) -> bool:
        """Whether the node has closed an idle connection."""
        self._socket.settimeout(0)
        try:
            self._socket.recv(1)
        except OSError as error:
            return not isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return True

    def is_closing(self) -> bool:
        return self._socket.fileno() < 0

    def abort(self) -> None:
        self._socket.close()

    def _receive(self) -> None:
        self._socket.settimeout(self._seconds_left())
        if not (received := self._socket.recv(RECEIVE_BYTES)):
            raise asyncio.IncompleteReadError(bytes(self._received), None)
        self._received += received

    def _take(self, count: int) -> bytes:
        return self._received.take_bytes(count)

    def _seconds_left(self) -> float:
        if (seconds := self.deadline - time.monotonic()) <= 0:
            raise TimeoutError
        return seconds
