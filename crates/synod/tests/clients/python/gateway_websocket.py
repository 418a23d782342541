"""A WebSocket echo server or, given a gateway's port, its client."""

import os
import socket
import sys

from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect
from websockets.sync.server import serve


def echo(connection):
    for message in connection:
        connection.send(message)


def run_server():
    with serve(echo, "127.0.0.1", 0, subprotocols=["echo"]) as server:
        print(f"127.0.0.1:{server.socket.getsockname()[1]}", flush=True)
        server.serve_forever()


def run_client(port):
    gateway = socket.create_connection(("127.0.0.1", port))
    with connect("ws://chat/", sock=gateway, subprotocols=["echo"], open_timeout=60) as connection:
        assert connection.subprotocol == "echo"
        for message in ["", "grüß dich", os.urandom(1_000), os.urandom(900_000)]:
            connection.send(message)
            assert connection.recv() == message
        assert connection.ping().wait(60)
        print("echoed", flush=True)
        try:
            connection.recv()
        except ConnectionClosed as closed:
            print("closed with", closed.rcvd.code)


if len(sys.argv) > 1:
    run_client(int(sys.argv[1]))
else:
    run_server()
