"""Waiting, background workers, and a proxy that loses responses."""

import json
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import synod
from synod.testing import Cluster

PATIENCE = 60
TRACE = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.05)


def http(endpoint: str, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
    with closing(HTTPConnection(endpoint, timeout=PATIENCE)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read()


def records(endpoint: str, topic: str) -> Any:
    return json.loads(http(endpoint, "POST", f"/synod/v1/topics/{topic}/consume", b"{}")[1]).get(
        "records", []
    )


def revoke_leases(cluster: Cluster) -> None:
    for lease in json.loads(http(cluster.endpoints[0], "POST", "/v3/lease/leases", b"{}")[1])["leases"]:
        http(cluster.endpoints[0], "POST", "/v3/lease/revoke", json.dumps(lease).encode())


@contextmanager
def working(
    queue: synod.Queue,
    handler: Callable[[synod.Task], object],
    slots: int = 4,
    ttl: int = 30,
    results: bool = False,
) -> Iterator[threading.Event]:
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        worker = threads.submit(queue.work, handler, slots=slots, ttl=ttl, stop=stop, results=results)
        try:
            yield stop
        finally:
            stop.set()
            worker.result(PATIENCE)


@contextmanager
def lossy_proxy(
    endpoint: str, refuse: Callable[[str, bytes], tuple[int, bytes] | None] = lambda *_: None
) -> Iterator[str]:
    """Forwards what `refuse` does not answer, but drops the first response for each method and path."""
    seen = set()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            with suppress(OSError):
                request = self.rfile.read(int(self.headers["content-length"]))
                refusal = refuse(self.path, request)
                status, body = refusal or http(endpoint, self.command, self.path, request)
                if refusal or self.requestline in seen:
                    self.send_response_only(status)
                    self.send_header("transfer-encoding", "chunked")
                    self.end_headers()
                    self.wfile.write(b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body))
                else:
                    seen.add(self.requestline)

        do_GET = do_PUT = do_DELETE = do_POST

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
