"""Values, errors and faults on one node. `sdk/go/client_test.go` has the same scenarios."""

import json
import signal
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPSConnection

import pytest
from support import PATIENCE, eventually, lossy_proxy, revoke_leases, working

import synod
from synod import Client, Transaction
from synod.testing import Cluster


def test_rows_keep_their_keys_and_values(synod_client: Client) -> None:
    table = synod_client.table("rows")
    with pytest.raises(synod.NotFound):
        table.get("a")
    table.create()
    table.create()
    rows = {"a/b c+d?%#&": "<é>", "..": {"base64": "AA=="}, "東京": 2**63 - 1, "null": None}
    for key, value in rows.items():
        table.put(key, value)
        assert table.get(key, "absent") == value
        assert next(table.scan(key)) == (key, value)
        table.delete(key)
        assert table.get(key, "absent") == "absent"
    for data in b"", b"\xff\0":
        table.put(0, data)
        assert table.get(0, raw=True) == data
    with pytest.raises(synod.Invalid):
        table.put(0, "x" * (6 << 20))
    many = Transaction()
    for number in range(1, 1001):
        many.put("rows", number, number)
    synod_client.commit(many)
    assert len(list(table.scan(raw=True))) == 1001
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda _: table.update("sum", lambda n: (n or 0) + 1), range(12)))
    assert synod_client.commit(Transaction().get("rows", "sum").get("rows", "none")).values == [12, None]
    table.drop()


def test_only_safe_requests_are_repeated_after_a_lost_response(synod_cluster: Cluster) -> None:
    with lossy_proxy(synod_cluster.endpoints[0]) as proxy, Client(proxy) as client:
        with pytest.raises(synod.OutcomeUnknown):
            client.counter("plain").add()
        assert client.counter("plain").get() == 1
        assert client.counter("named").add(once="a") == 1
        client.table("t").create()
        result = client.commit(Transaction().add("t", "n", 1))
        assert (result.sums, result.repeated) == ([1], True)
        with client.lock("l", timeout=0):
            pass
        with pytest.raises(synod.OutcomeUnknown):
            client.queue("q").submit("x")
        attempts: list[int] = []
        with working(client.queue("q"), lambda task: attempts.append(task.attempt)):
            eventually(lambda: attempts)
        assert attempts == [1]
        assert not any(client.queue("q").counts().values())


def test_silent_and_stopped_nodes_are_skipped(synod_cluster: Cluster) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoints = [f"127.0.0.1:{silent.getsockname()[1]}", *synod_cluster.endpoints]
        with Client(endpoints, timeout=6) as client:
            assert client.counter("c").get() == 0
    synod_cluster.nodes[0].kill()
    with Client(synod_cluster.endpoints, timeout=0.2) as client, pytest.raises(synod.Unavailable):
        client.counter("c").add()


def test_a_lost_lock_is_reported_and_fenced(synod_cluster: Cluster, synod_client: Client) -> None:
    synod_client.table("t").create()
    with pytest.raises(synod.LeaseLost, match="while it was held"), synod_client.lock("l", ttl=600) as old:
        stale = old.fence("t", "fence")
        synod_cluster.run("del", old.key)
        assert old.wait_lost(PATIENCE)
    with synod_client.lock("l") as new:
        synod_client.commit(Transaction(fence=new.fence("t", "fence")).put("t", "owner", "new"))
    with pytest.raises(synod.LeaseLost):
        synod_client.commit(Transaction(fence=stale).put("t", "owner", "old"))
    with pytest.raises(synod.LeaseLost):
        old.fence("t", "fence")
    assert synod_client.table("t").get("owner") == "new"


def test_a_lock_is_renewed_until_the_node_freezes(synod_cluster: Cluster, synod_client: Client) -> None:
    node = synod_cluster.nodes[0].process
    with pytest.raises(synod.LeaseLost, match="while it was held"), synod_client.lock("l", ttl=4) as lock:
        assert not lock.wait_lost(4.5)
        node.send_signal(signal.SIGSTOP)
        assert lock.wait_lost(PATIENCE)
        node.send_signal(signal.SIGCONT)


def test_limits_refuse_without_an_effect(synod_client: Client) -> None:
    lock, counter, channel = synod_client.lock, synod_client.counter("c"), synod_client.channel("a/b")
    with lock("r", shared=True), lock("r", shared=True), pytest.raises(synod.Conflict), lock("r", timeout=0):
        pass
    with (
        lock("s", permits=2),
        lock("s", permits=2),
        pytest.raises(synod.Conflict),
        lock("s", permits=2, timeout=0.1),
    ):
        pass
    with pytest.raises(synod.Conflict):
        counter.add(-1, at_least=0)
    assert counter.compare_and_set(0, 5) and not counter.compare_and_set(0, 6)
    channel.create()
    with pytest.raises(TimeoutError):
        channel.receive(timeout=0.1)
    channel.send("first")
    with pytest.raises(TimeoutError):
        channel.send("second", timeout=0.1)
    channel.close()
    assert list(channel) == ["first"]


def test_a_failing_task_is_retried_and_keeps_its_error(synod_client: Client) -> None:
    queue = synod_client.queue("q")
    queue.submit(0, id="bad", attempts=2, backoff_seconds=0.01)
    with working(queue, lambda task: 1 / task.payload if task.attempt == 2 else next(iter([]))):
        eventually(lambda: queue.tasks("dead"))
    error = str(queue.get("bad").error)
    assert "ZeroDivisionError" in error
    assert "test_client.py" in error.splitlines()[1]
    queue.retry("bad")
    with working(queue, lambda _: None):
        eventually(lambda: queue.get("bad").state == "succeeded")
    later = queue.submit(1, delay_seconds=600, priority=1)
    queue.cancel(later)
    with pytest.raises(synod.NotFound):
        queue.get(later)


def test_a_stopped_worker_finishes_its_tasks(synod_client: Client) -> None:
    queue, started = synod_client.queue("q"), threading.Event()

    def handle(task: synod.Task) -> None:
        started.set()
        threading.Event().wait(0.3)
        assert not task.lost

    queue.submit(None, id="slow")
    with working(queue, handle):
        assert started.wait(PATIENCE)
    assert queue.get("slow").state == "succeeded"


def test_workers_and_registrations_replace_a_lost_lease(synod_cluster: Cluster, synod_client: Client) -> None:
    queue = synod_client.queue("q")
    queue.submit(None, backoff_seconds=0.01)
    attempts = []

    def handle(task: synod.Task) -> None:
        if task.attempt == 1:
            revoke_leases(synod_cluster)
            eventually(lambda: task.lost)
        attempts.append(task.attempt)

    with (
        synod_client.register("web", synod.Instance("127.0.0.1", 8001), ttl=3),
        working(queue, handle, ttl=3),
    ):
        eventually(lambda: 1 in attempts and max(attempts) > 1)
        eventually(lambda: synod_client.instances("web"))


def test_tls_and_users_are_verified(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(flags=["--auto-tls"]) as cluster:
        ca = str(cluster.nodes[0].directory / "fixtures/client/cert.pem")
        tls = ssl.create_default_context(cafile=ca)
        setup: dict[str, object] = {
            "user/add": {"name": "root", "password": "sé:cret"},
            "user/grant": {"user": "root", "role": "root"},
            "enable": {},
        }
        for call, body in setup.items():
            with closing(HTTPSConnection(cluster.endpoints[0], context=tls)) as connection:
                connection.request("POST", f"/v3/auth/{call}", json.dumps(body))
                assert connection.getresponse().status == 200
        with (
            Client(f"https://{cluster.endpoints[0]}", timeout=0.5) as client,
            pytest.raises(synod.Unavailable),
        ):
            client.next_id()
        with (
            Client(cluster.endpoints, tls=tls, user="root", password="wrong") as client,
            pytest.raises(synod.AccessDenied),
        ):
            client.queue("q").work(print)
        monkeypatch.setenv("SYNOD_ENDPOINTS", cluster.endpoints[0])
        monkeypatch.setenv("SYNOD_CACERT", ca)
        monkeypatch.setenv("SYNOD_USER", "root:sé:cret")
        with Client() as client, client.lock("l"):
            assert client.counter("c").add() == 1


def test_a_secure_node_is_reached_or_the_error_says_what_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(flags=["--secure"]) as cluster:
        address, files = cluster.endpoints[0], cluster.nodes[0].directory / "pki/client"
        for client, advice in [
            (Client(address), "the node uses TLS"),
            (Client(f"https://{address}", timeout=3), "SYNOD_CACERT"),
            (Client(address, tls=files / "ca.pem"), "SYNOD_USER"),
        ]:
            with client, pytest.raises(synod.Error, match=advice):
                client.counter("c").add()
        with pytest.raises(FileNotFoundError, match="missing-ca"):
            Client(address, tls="missing-ca")

        monkeypatch.setenv("SYNOD_CLIENT_CONFIG", str(files / "config.toml"))
        with Client() as client:
            assert client.counter("c").add() == 1
        monkeypatch.setenv("SYNOD_USER", "root:wrong")
        with Client() as client, pytest.raises(synod.AccessDenied):
            client.counter("c").add()
        monkeypatch.setenv("SYNOD_CLIENT_CONFIG", str(files / "missing.toml"))
        with pytest.raises(ValueError, match="SYNOD_CLIENT_CONFIG"):
            Client()


def test_a_worker_goes_on_after_any_exception_of_a_handler(synod_client: Client) -> None:
    errors, stop = [KeyboardInterrupt(), BaseException(), StopIteration()], threading.Event()

    def handle(_: synod.Task) -> None:
        if errors:
            raise errors.pop()
        stop.set()

    queue = synod_client.queue("interrupts")
    for number in range(4):
        queue.submit(number)
    worker = threading.Thread(target=lambda: queue.work(handle, slots=1, stop=stop), daemon=True)
    worker.start()
    assert stop.wait(PATIENCE)
    worker.join(PATIENCE)
    assert not worker.is_alive()
