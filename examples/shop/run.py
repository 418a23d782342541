"""Starts the shop on three nodes with temporary data. At the end, it prints a report and checks the totals."""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import audit
import report

import synod
from synod.testing import Cluster

HERE = Path(__file__).resolve().parent
PRICES = {"chair": 4900, "desk": 19900, "lamp": 2500}
STOCK = {"chair": 1000, "desk": 20, "lamp": 1000}
CUSTOMERS = ["ann", "anna", "bob", "eve"]
PATIENCE_SECONDS = 120


class Shop:
    """The cluster, the gateway, two order services and a worker. They stop when the stack closes."""

    def __init__(self, stack: ExitStack, binary: str | None, port: int, has_faults: bool) -> None:
        self.stack, self.has_faults, self.fault_lock = stack, has_faults, threading.Lock()
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        subprocess.run(["go", "build", "-buildvcs=false", "-o", directory / "shop"], cwd=HERE, check=True)
        self.cluster = stack.enter_context(Cluster(3, binary=binary))
        self.db = stack.enter_context(synod.Client(self.cluster.endpoints))
        for table in "prices", "stock", "holds", "orders", "spent":
            self.db.table(table).create()
        for item, cents in PRICES.items():
            self.db.commit(synod.Transaction().put("prices", item, cents).put("stock", item, STOCK[item]))
        self.db.topic("order-events").create()

        gateway = self.start(self.cluster.binary, "gateway", f"--listen=127.0.0.1:{port}")
        ready = gateway.stdout and re.search(r"127\.0\.0\.1:\d+", gateway.stdout.readline())
        if not ready:
            sys.exit("the gateway did not start; if its port is in use, choose another with --port")
        self.address = ready[0]
        self.services = [self.start(directory / "shop") for _ in range(2)]
        # With a bank that hangs, the first kill is sure to interrupt payments.
        self.start_worker(*(["--bank-seconds=600"] if has_faults else []))
        wait_for("the order services", lambda: len(self.db.instances("shop")) == 2)
        self.cluster.run("gateway", "apply", str(HERE / "routes.toml"))
        wait_for("the route", lambda: request(self.address, "POST", "/holds", {})[0] == 400)
        wait_for("the route", lambda: request(self.address, "GET", "/orders/ann")[0] == 200)

    def start(self, *command: str | Path) -> subprocess.Popen[str]:
        environment = os.environ | {"SYNOD_ENDPOINTS": ",".join(self.cluster.endpoints)}
        # Ctrl-C does not reach another process group, so the processes stop in order.
        process = subprocess.Popen(
            command, env=environment, stdout=subprocess.PIPE, text=True, process_group=0
        )
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return process

    def start_worker(self, *options: str) -> None:
        self.worker = self.start(sys.executable, HERE / "worker.py", *options)
        if self.has_faults:
            self.stack.callback(self.worker.kill)

    def kill_worker(self) -> None:
        print("killing the worker")
        self.worker.kill()
        self.start_worker()

    def kill_busy_worker(self) -> None:
        queue = self.db.queue("order-steps")
        wait_for(
            "a payment", lambda: any(task.payload["state"] == "placed" for task in queue.tasks("running"))
        )
        self.kill_worker()

    def kill_leader(self) -> None:
        for node in self.cluster.nodes:
            if node.process.poll() is not None:
                node.restart()
        leader = self.cluster.leader()
        print(f"killing the leader at {leader.endpoint}")
        leader.kill()

    def drain_service(self) -> None:
        print("draining one order service")
        self.services[0].terminate()

    def concurrently(self, count: int, action: Callable[[int], None], *faults: Callable[[], None]) -> None:
        """Calls `action` with each number, and causes the faults at even intervals."""
        left = list(faults) if self.has_faults else []
        due = [count * (index + 1) // (len(left) + 1) for index in range(len(left))]

        def act(number: int) -> None:
            action(number)
            for _ in range(due.count(number)):
                with self.fault_lock:
                    left.pop(0)()

        with ThreadPoolExecutor(8) as customers:
            list(customers.map(act, range(count)))

    def buy(self, count: int) -> dict[str, str]:
        """Holds, orders and returns items through the gateway. Returns the state that each ID must reach."""
        promised: dict[str, str] = {}

        def order(number: int) -> None:
            is_abandoned = number % 7 == 6
            wanted = {
                "customer": CUSTOMERS[number % len(CUSTOMERS)],
                "item": list(PRICES)[number % len(PRICES)],
                "quantity": 1 + number % 2,
                "seconds": 1 if is_abandoned else 600,
            }
            if id := self.call("POST", "/holds", wanted, expected=(200, 409)).get("id"):
                promised[id] = "expired" if is_abandoned else "paid"
                if not is_abandoned:
                    self.call("PUT", f"/orders/{id}")

        def refund(number: int) -> None:
            id = returned[number]
            wait_for(f"the payment of {id}", lambda: self.call("GET", f"/orders/{id}")["state"] == "paid")
            for _ in range(2):  # Asking again must change nothing.
                self.call("POST", f"/orders/{id}/refund")
            promised[id] = "refunded"

        self.concurrently(
            count, order, self.kill_busy_worker, self.drain_service, self.kill_leader, self.kill_worker
        )
        returned = [id for id, state in promised.items() if state == "paid"][::4]
        self.concurrently(len(returned), refund, self.kill_worker, self.kill_leader)
        return promised

    def call(self, method: str, path: str, body: object = None, expected: tuple[int, ...] = (200,)) -> Any:
        status, answer = request(self.address, method, path, body)
        if status not in expected:
            raise RuntimeError(f"{method} {path} got status {status}: {answer}")
        return answer

    def check_customers(self, promised: dict[str, str]) -> None:
        expired = {id for id, state in promised.items() if state == "expired"}
        for id in expired:
            self.call("PUT", f"/orders/{id}", expected=(404,))
        newest = sorted(promised.keys() - expired, reverse=True)
        for customer in CUSTOMERS:
            listed = [order["id"] for order in self.call("GET", f"/orders/{customer}")]
            if listed != [id for id in newest if id.startswith(f"{customer}/")][:100]:
                sys.exit(f"the orders of {customer} are listed as {listed}")

    def check_totals(self, promised: dict[str, str] | None) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while differences := audit.differences(self.db, STOCK, promised):
            if time.monotonic() > deadline:
                sys.exit("\n".join(differences))
            time.sleep(0.5)
        if promised is not None:
            self.check_customers(promised)
        sales = report.sales(self.cluster) if any(self.db.table("orders").scan(limit=1)) else []
        for row in [report.Sales._fields, *sales]:
            print("".join(f"{cell!s:>13}" for cell in row))
        if any(row.cents != row.paid_cents - row.refund_cents for row in sales):
            sys.exit("the exported payments and refunds disagree with the orders")
        print(f"each step of {sum(row.orders for row in sales)} orders took effect once")


def request(address: str, method: str, path: str, body: object = None) -> tuple[int, Any]:
    with closing(HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body))
        response = connection.getresponse()
        is_json = "json" in response.getheader("content-type", "")
        return response.status, json.load(response) if is_json else response.read()


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"gave up waiting for {what}")
        time.sleep(0.2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("synod", nargs="?", help="the binary (default: $SYNOD_BIN, or synod on the PATH)")
    parser.add_argument("--port", type=int, default=8080, help="the gateway's port; 0 picks a free one")
    parser.add_argument("--orders", type=int, help="place this many orders, instead of serving until Ctrl-C")
    parser.add_argument(
        "--faults", action="store_true", help="meanwhile, drain a service, and kill workers and leaders"
    )
    arguments = parser.parse_args()
    if arguments.faults and not arguments.orders:
        parser.error("--faults needs --orders")
    for stop in signal.SIGTERM, signal.SIGHUP:
        signal.signal(stop, signal.default_int_handler)
    with ExitStack() as stack:
        try:
            shop = Shop(stack, arguments.synod, arguments.port, arguments.faults)
        except FileNotFoundError as error:
            sys.exit(f"the shop needs Go and Synod: {error}")
        if arguments.orders is not None:
            shop.check_totals(shop.buy(arguments.orders))
            return
        print(
            f"""hold:    curl {shop.address}/holds -d '{{"customer": "ann", "item": "lamp", "quantity": 2}}'"""
        )
        print(f"order:   curl {shop.address}/orders/ID -X PUT")
        print(f"console: http://{shop.cluster.endpoints[0]}/\nCtrl-C prints the report.", flush=True)
        with suppress(KeyboardInterrupt):
            signal.pause()
        for service in shop.services:
            service.terminate()
            service.wait()
        shop.check_totals(None)


if __name__ == "__main__":
    main()
