"""Task queues over HTTP. Most tests run on a queue without partitions and on one with them."""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from api import Api, wait_for

TRACE = f"00-{'a' * 32}-{'b' * 16}-01"


def on_both_kinds(test: Callable[[Api, str], None]) -> Callable[[Api], None]:
    def run(api: Api) -> None:
        name = test.__name__[:40]
        subprocess.run([sys.argv[2], "tasks", "partitions", name, "2", f"--endpoints={api.address}"], check=True)
        test(api, f"/tasks/{name}-keys")
        test(api, f"/tasks/{name}")

    return run


def counts(api: Api, queue: str) -> dict[str, int]:
    return {state: count for state, count in api(f"GET {queue}").items() if count}


def attempts(tasks: list[Any]) -> list[Any]:
    return [{"id": task["id"], "attempt": task["attempt"]} for task in tasks]


def grant(api: Api) -> dict[str, Any]:
    return {"lease": api("POST /leases", {"ttl": 600})["lease"]}


@on_both_kinds
def test_a_task_is_awaited_renewed_failed_retried_and_canceled(api: Api, queue: str) -> None:
    assert api(f"POST {queue}/take", {"wait": 0.05}) == {}
    new = {"payload": {"order": 1}, "delay_seconds": 0.2, "attempts": 2, "backoff_seconds": 0}
    task = f"{queue}/" + api(f"POST {queue}", new, traceparent=TRACE)["id"]
    for attempt in 1, 2:
        taken = api(f"POST {queue}/take?format=json", {"wait": 60, "seconds": 600})
        assert (taken["payload"], taken["attempt"], taken["traceparent"]) == ({"order": 1}, attempt, TRACE)
        lease = {"lease": taken["lease"]}
        assert api(f"POST {task}/heartbeat", lease) == {"ttl": 600}
        api.refused("409 lease_lost", f"POST {task}/heartbeat", grant(api))
        assert api(f"GET {task}")["state"] == "running"
        api.refused("409 conflict", f"DELETE {task}")
        api(f"PUT {task}", lease | {"error": f"Traceback {'é' * 5000} KeyError {attempt}"})
        api.refused("409 lease_lost", f"PUT {task}", lease)
    [dead] = api(f"GET {queue}?state=dead")["tasks"]
    assert dead["error"].startswith("Traceback") and dead["error"].endswith("KeyError 2")
    api(f"POST {task}/retry")
    assert api(f"GET {task}")["state"] == "ready"
    api(f"DELETE {task}")
    for line in f"GET {task}", f"DELETE {task}", f"POST {task}/retry":
        api.refused("404 not_found", line)
    task = f"{queue}/" + api(f"POST {queue}", {"payload": "", "backoff_seconds": 3000})["id"]
    taken = api(f"POST {queue}/take")
    api(f"PUT {task}", {"lease": taken["lease"], "error": "no"})
    assert api(f"GET {task}")["due_ms"] >= taken["due_ms"] + 3_000_000


@on_both_kinds
def test_a_lost_claim_is_recovered_and_a_repeated_finish_ends_no_other_attempt(api: Api, queue: str) -> None:
    ids = api(f"POST {queue}/batch", {"tasks": [{"payload": "x", "backoff_seconds": 0}] * 300})["ids"]
    assert api(f"GET {queue}/{ids[150]}")["state"] == "ready"
    lease = grant(api)
    first, second, lost = (api(f"POST {queue}/claim", lease | {"count": 100})["tasks"] for _ in range(3))
    assert sorted(task["id"] for task in first + second + lost) == ids
    found = api(f"POST {queue}/claim", lease | {"count": 0, "known": attempts(first + second)})["tasks"]
    assert sorted(found, key=str) == sorted(lost, key=str)
    failure = {"tasks": [attempts(lost)[0] | {"error": "no"}]}
    assert api(f"POST {queue}/finish", grant(api) | failure) == {"not_held": [lost[0]["id"]]}
    assert api(f"POST {queue}/finish", lease | failure) == {"not_held": []}
    again = api(f"POST {queue}/claim", lease | {"wait": 60})["tasks"]
    assert api(f"POST {queue}/finish", lease | failure) == {"not_held": [lost[0]["id"]]}
    for tasks in again + lost[1:], second, first:
        assert api(f"POST {queue}/finish", lease | {"tasks": attempts(tasks)}) == {"not_held": []}
    assert counts(api, queue) == {"workers": 1}
    api(f"DELETE /leases/{lease['lease']}")
    api.refused("409 lease_lost", f"POST {queue}/claim", lease)


@on_both_kinds
def test_waiting_workers_get_one_task_each(api: Api, queue: str) -> None:
    with ThreadPoolExecutor(4) as pool:
        claims = [pool.submit(api, f"POST {queue}/claim", grant(api) | {"wait": 100}) for _ in range(4)]
        wait_for(lambda: counts(api, queue) == {"workers": 4})
        ids = api(f"POST {queue}/batch", {"tasks": [{"payload": ""}] * 4})["ids"]
        assert sorted(claim.result(60)["tasks"][0]["id"] for claim in claims) == ids


@on_both_kinds
def test_the_state_is_true_without_a_worker(api: Api, queue: str) -> None:
    last, _ = api(f"POST {queue}/batch", {"tasks": [{"payload": "lost", "attempts": n} for n in (1, 2)]})["ids"]
    lease = grant(api)
    api(f"POST {queue}/claim", lease | {"count": 2})
    assert counts(api, queue) == {"running": 2, "workers": 1}
    api(f"DELETE /leases/{lease['lease']}")
    api(f"POST {queue}/batch", {"tasks": [{"payload": delay, "delay_seconds": delay} for delay in (0.2, 9000)]})
    api(f"POST {queue}", {"payload": "single", "delay_seconds": 0.2})
    wait_for(lambda: counts(api, queue) == {"ready": 3, "later": 1, "dead": 1})
    for state, payloads in {"ready": ["lost", "0.2", "single"], "later": ["9000"], "dead": ["lost"]}.items():
        listed = api(f"GET {queue}?state={state}")["tasks"]
        assert [task["payload"] for task in listed] == payloads
        assert all(api(f"GET {queue}/{task['id']}") == task | {"state": state} for task in listed)
    api(f"POST {queue}/{last}/retry")
    assert "dead" not in counts(api, queue)


def test_a_task_may_have_the_name_of_a_route_and_releases_its_dependents(api: Api) -> None:
    api("POST /tasks/named", {"payload": "", "id": "claim"})
    api("POST /tasks/named", {"payload": "", "id": "finish", "after": ["claim"]})
    assert api("GET /tasks/named/finish")["state"] == "waiting"
    api("PUT /tasks/named/claim", {"lease": api("POST /tasks/named/take")["lease"]})
    assert api("GET /tasks/named/claim") == {"id": "claim", "state": "succeeded"}
    assert counts(api, "/tasks/named") == {"ready": 1}


def test_a_dead_task_keeps_the_error_output_of_its_command(api: Api) -> None:
    api("POST /tasks/shell", {"payload": "", "id": "a", "attempts": 1})
    script = "seq 2000 >&2; echo no paper >&2; exit 3"
    command = [sys.argv[2], "work", "shell", f"--endpoints={api.address}", "--", "sh", "-c", script]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as worker:
        try:
            wait_for(lambda: api("GET /tasks/shell/a")["state"] == "dead")
        finally:
            worker.terminate()
        assert b"1\n2\n3\n" in worker.communicate()[1]
    error = api("GET /tasks/shell/a")["error"]
    assert error.startswith("exit code 3: ") and error.endswith("2000\nno paper")


def test_a_duplicate_is_reported_and_a_canceled_id_is_free(api: Api) -> None:
    def leases() -> set[str]:
        command = [sys.argv[2], "leases", "list", "--json", f"--endpoints={api.address}"]
        return {json.loads(line)["id"] for line in subprocess.check_output(command).splitlines()}

    queue, before = "/tasks/reminders", leases()
    for duplicate in False, True, True:
        assert api(f"POST {queue}", {"id": "a", "payload": "old", "delay_seconds": 9000})["duplicate"] == duplicate
    api(f"DELETE {queue}/a")
    assert leases() <= before
    api.refused("409 conflict", f"POST {queue}", {"payload": "", "after": ["a"]})
    assert api(f"POST {queue}", {"id": "a", "payload": "new"}) == {"id": "a", "duplicate": False}
    api(f"PUT {queue}/a", {"lease": api(f"POST {queue}/take")["lease"], "result": {"sent": 1}})
    assert api(f"GET {queue}/a?format=json") == {"id": "a", "state": "succeeded", "result": {"sent": 1}}


@on_both_kinds
def test_a_running_task_is_listed_and_canceled(api: Api, queue: str) -> None:
    api(f"POST {queue}/batch", {"tasks": [{"payload": ""}] * 2})
    lease = grant(api)
    tasks = api(f"POST {queue}/claim", lease | {"count": 2})["tasks"]
    assert api(f"GET {queue}?state=running")["tasks"] == tasks
    api(f"DELETE {queue}/{tasks[0]['id']}?force=true")
    running = [{"id": task["id"], "due_ms": task["due_ms"]} for task in tasks]
    assert api(f"POST {queue}/check", {"tasks": running}) == {"canceled": running[:1]}
    assert api(f"POST {queue}/finish", lease | {"tasks": attempts(tasks)}) == {"not_held": [tasks[0]["id"]]}


@on_both_kinds
def test_only_the_task_that_crashes_its_worker_dies(api: Api, queue: str) -> None:
    new = [{"payload": name, "backoff_seconds": 0, "attempts": 3} for name in ["crash"] + ["fine"] * 5]
    api(f"POST {queue}/batch", {"tasks": new})
    while "ready" in counts(api, queue):
        lease = grant(api)
        tasks = api(f"POST {queue}/claim", lease | {"count": 9, "wait": 60})["tasks"]
        tasks += api(f"POST {queue}/claim", lease | {"count": 9})["tasks"]
        if all(task["payload"] == "fine" for task in tasks):
            api(f"POST {queue}/finish", lease | {"tasks": attempts(tasks)})
        api(f"DELETE /leases/{lease['lease']}")
    assert [task["payload"] for task in api(f"GET {queue}?state=dead")["tasks"]] == ["crash"]


def test_a_schedule_has_a_time_zone_and_keeps_a_run_that_is_due(api: Api) -> None:
    daily = api("PUT /schedules/cron/a", {"cron": "0 9 * * *", "time_zone": "Asia/Tokyo", "payload": "x"})
    assert daily["next_ms"] % 86_400_000 == 0
    often = {"cron": "* * * * * *", "payload": "x"}
    first = api("PUT /schedules/cron/a", often)
    wait_for(lambda: time.time() * 1000 > first["next_ms"] + 100)
    assert [api("PUT /schedules/cron/a", often)] == api("GET /schedules/cron")["schedules"] == [first]
    assert api("POST /tasks/cron/take", {"wait": 60})["id"] == f"a@{first['next_ms']}"
    api.refused("400 invalid", "PUT /schedules/cron/a", often | {"time_zone": "Tokyo"})
    api("DELETE /schedules/cron/a")
    api.refused("404 not_found", "DELETE /schedules/cron/a")


def test_a_command_is_stopped_or_gives_a_result(api: Api) -> None:
    endpoints = f"--endpoints={api.address}"

    def run(line: str) -> str:
        words = [sys.argv[2], "tasks", *line.split(), endpoints]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    for flags in "600 --id slow --time-limit 1s --attempts 1", "600 --id unwanted", "0 --id quick":
        run(f"submit commands {flags}")
    assert "duplicate" in run("submit commands 0 --id quick")
    command = [sys.argv[2], "work", "commands", "--result", endpoints, "--", "sh", "-c", "sleep $(cat); echo rested"]
    with subprocess.Popen(command) as worker:
        try:
            wait_for(lambda: "unwanted" in run("list commands --state running"))
            assert "--force" in run("cancel commands unwanted")
            assert run("cancel commands unwanted --force") == "task unwanted canceled\n"
            wait_for(lambda: "rested" in run("describe commands quick"))
        finally:
            worker.terminate()
    assert "time limit" in run("describe commands slow")
