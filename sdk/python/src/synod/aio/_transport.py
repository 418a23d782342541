"""Sends a request to one node after another, for as long as repeating it is safe."""

import asyncio
import base64
import json
import logging
import os
import random
import ssl
import time
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import TypedDict

from .._encoding import Fields, to_json
from .._environment import load_tls, read_settings
from .._errors import Error, Invalid, OutcomeUnknown, Unavailable, from_response
from .._trace import current_traceparent
from . import _inline
from ._compatibility import for_older_node
from ._http import Endpoint

CONNECT_SECONDS = 3
# Long waits are split into requests of this length, so that a frozen node is noticed.
POLL_SECONDS = 10
MAX_PAUSE_SECONDS = 0.5
MAX_BODY_BYTES = 5 << 20
# How a TLS server's answer to plain text starts.
TLS_ALERT = b"\x15\x03"
# OpenSSL's codes for a self-signed certificate, a self-signed chain and an unknown issuer.
UNKNOWN_CA_CODES = (18, 19, 20)

log = logging.getLogger("synod")


class ClientOptions(TypedDict, total=False):
    user: str
    password: str
    tls: ssl.SSLContext | str | os.PathLike[str]  # A path names the CA's certificate.
    timeout: float  # Seconds for a call with all its attempts. Each node gets a third. The default is 30.


class Effect(Enum):
    NONE = auto()
    IDEMPOTENT = auto()
    NOT_IDEMPOTENT = auto()


class Transport:
    def __init__(self, endpoints: str | Sequence[str] | None, options: ClientOptions) -> None:
        if unknown := options.keys() - ClientOptions.__annotations__.keys():
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        if endpoints is None:
            settings = read_settings()
            endpoints = settings.get("endpoints", "127.0.0.1:2379")
            options = _to_options(settings) | options
        tls = options.get("tls")
        if isinstance(tls, str | os.PathLike):
            tls = load_tls(os.fspath(tls))
        listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        self._endpoints = [Endpoint(text.strip(), tls) for text in listed if text.strip()]
        if not self._endpoints:
            raise ValueError("at least one endpoint is required")
        self._current = 0
        self._is_closed = False
        self.timeout = options.get("timeout", 30)
        self._headers = "content-type: application/json\r\n"
        if "user" in options:
            login = base64.b64encode(f"{options['user']}:{options.get('password', '')}".encode())
            self._headers += f"authorization: Basic {login.decode()}\r\n"

    async def call(
        self, effect: Effect, method: str, path: str, body: Fields | None = None, timeout: float | None = None
    ) -> Fields:
        """The time that the body's `wait` gives the node is added to the timeout."""
        content = b"" if body is None else to_json(body).encode()
        if len(content) > MAX_BODY_BYTES:
            raise Invalid(f"the request exceeds {MAX_BODY_BYTES} bytes", "too_large")
        timeout, wait = timeout or self.timeout, (body or {}).get("wait", 0)
        deadline, pause, may_have_happened = time.monotonic() + timeout + wait, 0.01, False
        while True:
            index = self._current
            node = self._endpoints[index]
            seconds = min(timeout / 3 + wait, deadline - time.monotonic())
            try:
                try:
                    return await self._attempt(node, method, path, content, seconds)
                except Invalid as refusal:
                    if (older := for_older_node(body or {}, refusal)) is None:
                        raise
                seconds = min(seconds, deadline - time.monotonic())
                return await self._attempt(node, method, path, to_json(older).encode(), seconds)
            except (Unavailable, OutcomeUnknown) as error:
                if self._current == index:
                    self._current = (index + 1) % len(self._endpoints)
                may_have_happened |= error.may_have_happened and effect is not Effect.NONE
                is_late = time.monotonic() + 2 * pause >= deadline
                if may_have_happened and (is_late or effect is Effect.NOT_IDEMPOTENT):
                    message = f"{method} {path} may have taken effect: {error}"
                    raise OutcomeUnknown(message, "unknown", error.status) from error
                if is_late:
                    message = f"{method} {path} had no effect: {error}"
                    raise Unavailable(message, "unavailable", error.status) from error
            except Error as error:
                error.may_have_happened = may_have_happened
                raise
            await _inline.pause(random.uniform(pause / 2, pause))
            pause = min(2 * pause, MAX_PAUSE_SECONDS)

    def close(self) -> None:
        self._is_closed = True
        for endpoint in self._endpoints:
            endpoint.close()

    async def _attempt(
        self, node: Endpoint, method: str, path: str, content: bytes, seconds: float
    ) -> Fields:
        if self._is_closed:
            raise Error("the client is closed")
        head = f"{method} /synod/v1{path} HTTP/1.1\r\nhost: {node.authority}\r\n{self._headers}"
        if traceparent := current_traceparent():
            head += f"traceparent: {traceparent}\r\n"
        request = f"{head}content-length: {len(content)}\r\n\r\n".encode() + content
        connection, connect_seconds = None, min(seconds, CONNECT_SECONDS)
        try:
            if _inline.is_inline():
                connection = node.connect_inline(connect_seconds, seconds)
                status, body = await node.exchange(connection, request)
            else:
                started = asyncio.get_running_loop().time()
                async with asyncio.timeout(connect_seconds) as limit:
                    connection = await node.connect()
                    if not limit.expired():
                        limit.reschedule(started + seconds)
                    status, body = await node.exchange(connection, request)
            if status == 401 and "authorization:" not in self._headers:
                refusal = from_response(status, body)
                refusal.add_note("pass user= and password=, or set SYNOD_USER and pass no endpoints")
                raise refusal
            if status != 200:
                raise from_response(status, body)
            return dict(json.loads(body))
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
            cause = _describe(error)
            raise (OutcomeUnknown if connection else Unavailable)(f"{node.authority}: {cause}") from error


def polls(timeout: float | None) -> Iterator[float]:
    """The `wait` of each long poll until the timeout. There is at least one."""
    deadline = float("inf") if timeout is None else time.monotonic() + timeout
    while True:
        yield max(0, min(POLL_SECONDS, deadline - time.monotonic()))
        if time.monotonic() >= deadline:
            return


def _describe(error: Exception) -> str:
    if isinstance(error, ssl.SSLCertVerificationError) and error.verify_code in UNKNOWN_CA_CODES:
        return f'{error.verify_message}; pass tls="ca.pem", or set SYNOD_CACERT and pass no endpoints'
    if isinstance(error, asyncio.IncompleteReadError) and error.partial.startswith(TLS_ALERT):
        return 'the node uses TLS; use https://, and pass its CA as tls="ca.pem"'
    return "the connection closed" if isinstance(error, EOFError) else str(error) or "timed out"


def _to_options(settings: dict[str, str]) -> ClientOptions:
    options: ClientOptions = {}
    if user := settings.get("user"):
        if not (password := settings.get("password")):
            user, _, password = user.partition(":")
        options = {"user": user, "password": password}
    if "cacert" in settings or "cert" in settings:
        options["tls"] = load_tls(settings.get("cacert"), settings.get("cert"), settings.get("key"))
    return options
