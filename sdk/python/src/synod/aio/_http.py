"""HTTP/1.1 connections to one node. The standard library has no HTTP client for asyncio."""

import asyncio
import os
import ssl
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import cast
from urllib.parse import urlsplit

from ._blocking_socket import BlockingSocket
from ._inline import is_inline

DEFAULT_PORT = 2379
MAX_IDLE_CONNECTIONS = 64
# Firewalls drop idle connections silently, which would leave the next write's outcome unknown.
MAX_IDLE_SECONDS = 30


@dataclass
class Connection:
    reader: asyncio.StreamReader | BlockingSocket
    writer: asyncio.StreamWriter | BlockingSocket
    idle_since: float = 0

    def close(self) -> None:
        (self.writer if isinstance(self.writer, BlockingSocket) else self.writer.transport).abort()

    async def read_response(self) -> tuple[int, bytes]:
        head = await self.reader.readuntil(b"\r\n\r\n")
        first, *lines = head.lower().splitlines()
        status = int(first[9:12])
        headers = {name: value.strip() for name, _, value in (line.partition(b":") for line in lines)}
        if headers.get(b"transfer-encoding") == b"chunked":
            body = await self._read_chunks()
        elif b"content-length" in headers:
            body = await self.reader.readexactly(int(headers[b"content-length"]))
        else:
            body = await self.reader.read()
        # A node may refuse a request without reading its body, and then closes the connection.
        if headers.get(b"connection") == b"close" or first.startswith(b"http/1.0") or status in (401, 413):
            self.close()
        return status, body

    async def _read_chunks(self) -> bytes:
        chunks = []
        while size := int((await self.reader.readline()).partition(b";")[0], 16):
            chunks.append((await self.reader.readexactly(size + 2))[:-2])
        while (await self.reader.readline()).strip():
            pass
        return b"".join(chunks)


class Endpoint:
    """A node's address and its idle connections."""

    def __init__(self, address: str, tls: ssl.SSLContext | None) -> None:
        url = urlsplit(address if "://" in address else f"{'https' if tls else 'http'}://{address}")
        if url.username is not None:
            raise ValueError("an endpoint cannot contain credentials; pass user and password")
        if url.scheme not in ("http", "https") or not url.hostname or url.path.strip("/"):
            raise ValueError(f"the endpoint {address!r} is not HOST:PORT or https://HOST:PORT")
        if tls and url.scheme == "http":
            raise ValueError(f"TLS is configured, but the endpoint {address!r} is not encrypted")
        self.authority = url.netloc
        self._host, self._port = url.hostname, url.port or DEFAULT_PORT
        self._tls = (tls or ssl.create_default_context()) if url.scheme == "https" else None
        self._pools: dict[asyncio.AbstractEventLoop, deque[Connection]] = {}
        # By process ID. All threads share them.
        self._inline_pools: dict[int, deque[Connection]] = {}
        self._is_closed = False

    async def connect(self) -> Connection:
        return self._reuse() or Connection(
            *await asyncio.open_connection(self._host, self._port, ssl=self._tls)
        )

    def connect_inline(self, connect_seconds: float, seconds: float) -> Connection:
        """Its reads and writes block, and time out `seconds` from now."""
        deadline, connection = time.monotonic() + seconds, self._reuse()
        if connection is None:
            new = BlockingSocket(self._host, self._port, self._tls, connect_seconds)
            connection = Connection(new, new)
        cast("BlockingSocket", connection.reader).deadline = deadline
        return connection

    async def exchange(self, connection: Connection, request: bytes) -> tuple[int, bytes]:
        try:
            connection.writer.write(request)
            response = await connection.read_response()
        except BaseException:
            connection.close()
            raise
        connection.idle_since = time.monotonic()
        idle = self._idle
        idle.append(connection)
        if self._is_closed or len(idle) > MAX_IDLE_CONNECTIONS:
            with suppress(IndexError):  # Other threads have taken them.
                idle.popleft().close()
        return response

    def close(self) -> None:
        self._is_closed = True
        for idle in (self._idle, *self._inline_pools.values()):
            while connection := _pop(idle):
                connection.close()

    def _reuse(self) -> Connection | None:
        while connection := _pop(self._idle):
            is_recent = time.monotonic() - connection.idle_since < MAX_IDLE_SECONDS
            if is_recent and not connection.writer.is_closing() and not connection.reader.at_eof():
                return connection
            connection.close()
        return None

    @property
    def _idle(self) -> deque[Connection]:
        """A connection belongs to one event loop. A forked child or another `asyncio.run` has its own."""
        if is_inline():
            return self._inline_pools.setdefault(os.getpid(), deque())
        loop = asyncio.get_running_loop()
        if (pool := self._pools.get(loop)) is None:
            pool = deque()
            live = {other: idle for other, idle in self._pools.items() if not other.is_closed()}
            self._pools = live | {loop: pool}
        return pool


def _pop(idle: deque[Connection]) -> Connection | None:
    try:
        return idle.pop()
    except IndexError:
        return None
