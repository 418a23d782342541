"""Workflows over HTTP, with a worker that uses no SDK."""

from typing import Any

from api import Api

RUNS = "/workflows/flows"


def resume(api: Api) -> tuple[str, dict[str, Any], dict[str, Any]]:
    """The path of the next run, the run, and its turn. Its task stays claimed."""
    task = api("POST /tasks/flows/take", {"wait": 60, "seconds": 600})
    run = api(f"POST {RUNS}/{task['id']}/resume", {"payload": task["payload"]})["run"]
    return f"{RUNS}/{run['id']}", run, {"turn": run["turn"]}


def test_a_run_takes_steps_waits_for_a_signal_and_a_child_and_is_retried(api: Api) -> None:
    api("PUT /tables/flows")
    for is_duplicate in False, True:
        assert api(f"POST {RUNS}", {"workflow": "w", "id": "r", "payload": [1]}) == {"duplicate": is_duplicate}
    path, run, turn = resume(api)
    assert (run["workflow"], run["payload"], run["steps"]) == ("w", "[1]", [])
    once = {"table": "flows", "when": [{"key": "k", "exists": False}], "write": [{"add": "k", "amount": 1}]}
    for result in 1, 2:
        step = turn | {"name": "a", "result": result, "transaction": once}
        assert api(f"POST {path}/step", step) == {"state": "succeeded", "result": "1"}
    assert api(f"POST {path}/step", turn | {"name": "b", "transaction": once}) == {"state": "conflict"}
    api.refused("400 invalid", f"POST {path}/step", turn | {"name": "b", "transaction": {"request_id": "x"}})
    assert api("GET /tables/flows/rows/k")["value"] == "1"

    assert api(f"POST {path}/wait", turn | {"name": "c", "signal": "go"}) == {"state": "suspended"}
    assert api(f"POST {path}/result", {"wait": 0.05})["step"] == "c"
    api(f"POST {path}/signal", {"name": "go", "payload": {"n": 1}})
    assert api(f"POST {path}/end", turn) == {"state": "suspended"}
    path, run, turn = resume(api)
    assert api(f"POST {path}/wait?format=json", turn | {"name": "c", "signal": "go"})["result"] == {"n": 1}
    child = api(f"POST {path}/child?format=json", turn | {"name": "d", "workflow": "part"})["result"]
    api(f"POST {RUNS}/{child}/cancel", {"force": True})
    assert api(f"POST {path}/wait", turn | {"name": "e", "child": child})["state"] == "failed"
    api(f"POST {path}/end", turn | {"error": "no"})

    first = api(f"GET {RUNS}?limit=1")
    assert [run["id"] for run in first["runs"] + api(f"GET {RUNS}?cursor={first['next']}")["runs"]] == ["r", child]
    assert [step["kind"] for step in api(f"GET {path}")["steps"]] == ["step", "receive", "signal", "child", "join"]
    api(f"POST {path}/retry")
    api.refused("409 conflict", f"POST {path}/retry")
    api.refused("404 not_found", f"GET {RUNS}/absent")
    api.refused("400 invalid", "GET /workflows/a.b")
