"""Cuts Paris and Tokyo apart: a lock refuses on the minority side, and a counter counts on both.

    pip install redis
    python3 examples/two_sites.py target/debug/synod

It runs five nodes on this machine. The lock is in one cluster, with two nodes in Paris and one in
Tokyo. The counter is a merging key at two sites of one node each. See docs/reference/consistency.md.
"""

import json
import select
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from http.client import HTTPConnection
from typing import Any

import redis

HOST = "127.0.0.1"
SYNOD = sys.argv[1] if len(sys.argv) > 1 else "synod"


def main(stack: ExitStack) -> None:
    network = Network()
    paris_locks, tokyo_locks = start_lock_cluster(stack, network)
    paris, tokyo = start_sites(stack, network)
    paris.call("INCRBY views:home 10")
    tokyo.call(f"SYNOD.AWAIT {paris.call('SYNOD.SEEN')} 0")
    print(f"connected: Tokyo reads {tokyo.call('GET views:home')} views")

    network.is_cut = True
    try:
        tokyo_locks.call("SET lock tokyo NX", attempts=1)
        sys.exit("the minority has answered")
    except redis.ResponseError:
        print("cut: Tokyo has no majority, and refuses the lock")
    paris_locks.call("GET lock")  # Waits for an election, if Tokyo was the leader.
    print(f"cut: Paris takes the lock: {paris_locks.call('SET lock paris NX')}")
    print(f"cut: Paris adds 1 view, and reads {paris.call('INCRBY views:home 1')}")
    print(f"cut: Tokyo adds 5 views, and reads {tokyo.call('INCRBY views:home 5')}")

    network.is_cut = False
    for city, here, there in [("Paris", paris, tokyo), ("Tokyo", tokyo, paris)]:
        here.call(f"SYNOD.AWAIT {there.call('SYNOD.SEEN')} 0")
        print(f"healed: {city} reads {here.call('GET views:home')} views")
    print(f"healed: Tokyo sees that the lock belongs to {tokyo_locks.call('GET lock')}")


def start_sites(stack: ExitStack, network: Network) -> tuple[Node, Node]:
    paris, tokyo = Node(stack, "paris"), Node(stack, "tokyo")
    for node in paris, tokyo:
        node.start()
        node.wait_until_ready()
    paris.synod("site init paris --prefix views:")
    tokyo.synod(f"site link {network.proxy(paris.client_port, always_crosses=True)} --name tokyo")
    return paris, tokyo


def start_lock_cluster(stack: ExitStack, network: Network) -> tuple[Node, Node]:
    nodes = [Node(stack, name) for name in ["paris1", "paris2", "tokyo1"]]
    members = ",".join(f"{node.name}={network.proxy(node.peer_port)}" for node in nodes)
    for node in nodes:
        node.start("--initial-cluster", members)
    for node in nodes:
        node.wait_until_ready()
    for node in nodes:
        node.call("GET lock")
    network.tokyo_id = nodes[2].member_id().to_bytes(8, "little")
    return nodes[0], nodes[2]


class Node:
    """A Synod process. It stops, and its data is deleted, when the stack closes."""

    def __init__(self, stack: ExitStack, name: str) -> None:
        self.stack, self.name = stack, name
        self.client_port, self.peer_port, self.redis_port = (self.reserve_port() for _ in range(3))

    def reserve_port(self) -> int:
        reservation = self.stack.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind((HOST, 0))
        port: int = reservation.getsockname()[1]
        if sys.platform != "linux":  # Only Linux lets the node bind it while it is reserved.
            reservation.close()
        return port

    def start(self, *flags: str) -> None:
        data = self.stack.enter_context(tempfile.TemporaryDirectory())
        self.log = self.stack.enter_context(tempfile.TemporaryFile("w+"))  # noqa: SIM115
        command = [SYNOD, "server", "--stop-with-stdin", "--name", self.name, "--data", data, *flags]
        ports = {"client": self.client_port, "peer": self.peer_port, "redis": self.redis_port}
        command += [f"--listen-{kind}={HOST}:{port}" for kind, port in ports.items()]
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=self.log, text=True)
        self.stack.enter_context(self.process)
        self.stack.callback(self.process.kill)

    def wait_until_ready(self) -> None:
        if not any(" ready" in line for line in self.process.stdout or []):
            self.log.seek(0)
            sys.exit(f"{self.name} did not start: {self.log.read()}")

    def synod(self, line: str) -> None:
        subprocess.run([SYNOD, *line.split(), f"--endpoints={HOST}:{self.client_port}"], check=True)

    def call(self, line: str, attempts: int = 20) -> Any:
        """Runs a Redis command, and repeats it during an election if that is safe."""
        client: Any = redis.Redis(HOST, self.redis_port, decode_responses=True, socket_timeout=60)
        with client:
            for _ in range(attempts - 1):
                try:
                    return client.execute_command(*line.split())
                except redis.ResponseError as error:
                    if not isinstance(error, redis.exceptions.TryAgainError) and line[:3] != "GET":
                        raise
                    time.sleep(0.1)
            return client.execute_command(*line.split())

    def member_id(self) -> int:
        connection = HTTPConnection(HOST, self.client_port)
        connection.request("POST", "/v3/maintenance/status", "{}")
        return int(json.load(connection.getresponse())["header"]["member_id"])


class Network:
    """TCP proxies that close the connections between the two cities during a cut."""

    is_cut = False
    # The first message between two members has both their IDs (docs/formats/frames.md).
    tokyo_id = b""

    def proxy(self, port: int, always_crosses: bool = False) -> str:
        listener = socket.create_server((HOST, 0))

        def accept() -> None:
            while True:
                arguments = (listener.accept()[0], port, always_crosses)
                threading.Thread(target=self.forward, args=arguments, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return f"{HOST}:{listener.getsockname()[1]}"

    def forward(self, caller: socket.socket, port: int, always_crosses: bool) -> None:
        with suppress(OSError), caller, socket.create_connection((HOST, port)) as callee:
            hello = b""
            while True:
                for source in select.select([caller, callee], [], [])[0]:
                    data = source.recv(65536)
                    hello = (hello + data)[:41]
                    if not data or (self.is_cut and (always_crosses or self.tokyo_id in hello)):
                        return
                    (callee if source is caller else caller).sendall(data)


if __name__ == "__main__":
    with ExitStack() as resources:
        main(resources)
