"""scenarios.py ADDRESS BINARY: uses every operation of the HTTP API on a new node."""

import base64
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import document
import tasks
import workflows
from api import Api
from tasks import TRACE, grant

# They need database servers, and the `sql_admin` tests call them.
UNUSED = {"changeSql", "explainSql", "planSql"}
# They need --secure, and the `secure_cluster` tests call them.
UNUSED |= {"listJoinTokens", "changeJoinTokens", "createCertificate"}


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def test_released_bodies_and_statuses_stay(api: Api) -> None:
    assert len(api("POST /ids", [])["ids"]) == 1
    assert api("POST /tasks/old/take", []) == {}
    api("POST /tasks/old", ["text", None, -1, 200, 0])
    held = api("POST /locks/old", [])
    api("PUT /locks/old", [held["lease"], None, None, None])
    api("DELETE /locks/old", held)
    assert api("POST /counters/old", {"add": 2}) == api("GET /counters/old", [])
    api.refused("409 conflict", "POST /counters/old", {"add": 1, "at_most": 2})
    api.refused("409 conflict", "POST /tasks/old", {"payload": "", "after": ["none"]})
    api.refused("409 conflict", "POST /tasks/old", {"payload": "x" * 2**20})
    for line in "PUT /locks/old", "PUT /tasks/old/a":
        api.refused("409 lease_lost", line, {"lease": "malformed"})


def test_errors_outside_the_handlers_have_the_same_shape(api: Api) -> None:
    api.refused("404 not_found", "GET /none")
    api.refused("405 method_not_allowed", "GET /ids")
    api.refused("403 forbidden", "POST /ids", Origin="http://other.test")
    api.refused("400 invalid", "POST /ids?cas=1")
    api.refused("400 invalid", "GET /feeds/%FF")


def test_json_values_keep_their_digits_and_order(api: Api) -> None:
    api("PUT /tables/json")
    row, stored = "/tables/json/rows/1", r'{"z":[18446744073709551616123,0.10],"value":"a \" \\"}'
    spaced = stored.replace(":", " : ")
    api(f"PUT {row}", f'{{"value": {spaced}}}'.encode())
    assert api(f"GET {row}")["value"] == stored
    assert stored.encode() in api.send("GET /tables/json/rows?format=json")[1]
    assert api("POST /tables/json/txn", f'{{"when": [{{"key": 1, "value": {spaced}}}]}}'.encode())["succeeded"]
    for value in "7", 7, False, ["x"], {"base64": "/w=="}:
        api(f"PUT {row}?format=json", {"value": value})
        assert api("POST /txn?format=json", {"table": "json", "get": [1, 2]})["values"] == [value, None]
    for other in "not JSON", '1,"key":"2"', "null", {"base64": "/w=="}:
        api(f"PUT {row}", {"value": other})
        assert api(f"GET {row}?format=json") == {"key": "1", "value": other}
    api.refused("400 invalid", f"PUT {row}", {"value": None})
    api(f"DELETE {row}")
    assert api("GET /tables/json/rows")["rows"] == []


def test_a_transaction_carries_its_trace_and_is_repeated_under_another(api: Api) -> None:
    api("PUT /tables/orders")
    api("PUT /topics/orders")
    txn = {
        "request_id": "r",
        "write": [{"table": "orders", "add": 1, "amount": 1}],
        "publish": [{"topic": "orders", "value": {"id": 1}}],
        "enqueue": [{"queue": "orders", "payload": [1], "backoff_seconds": 7}],
    }
    api("POST /txn", txn, traceparent=TRACE)
    assert api("POST /txn", txn, traceparent=TRACE.replace("b", "c"))["repeated"]
    task = api("POST /tasks/orders/take", {"wait": 60})
    assert (task["payload"], task["backoff_seconds"], task["traceparent"]) == ("[1]", 7, TRACE)
    [record] = api("POST /topics/orders/consume?format=json", {"wait": 60})["records"]
    assert (record["value"], record["headers"]) == ({"id": 1}, {"traceparent": TRACE})


def test_records_are_consumed_once_and_in_order(api: Api) -> None:
    api("PUT /topics/t", {"partitions": 3, "configs": {"max.message.bytes": "9000"}})
    api.refused("409 topic_exists", "PUT /topics/t")
    records = [{"key": str(n), "value": n or None, "headers": {"value": "1"}} for n in range(20)]
    places = api("POST /topics/t/records?format=json", {"records": records})["records"]
    seen = []
    while (page := api("POST /topics/t/consume?format=json", {"group": "g", "limit": 3}))["records"]:
        assert len(page["records"]) <= 3
        seen += [{name: own for name, own in one.items() if name != "timestamp_ms"} for one in page["records"]]
        api("PUT /topics/t/groups/g", {"offsets": page["offsets"]})
    for index in range(3):
        sent = [record | place for record, place in zip(records, places, strict=True) if place["partition"] == index]
        assert sent and [one for one in seen if one["partition"] == index] == sent
    ends = {"offsets": {str(one["partition"]): one["end_offset"] for one in api("GET /topics/t")["partitions"]}}
    assert api("GET /topics/t/groups/g") == ends
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(api, "POST /topics/t/consume", {"wait": 100, **ends})
        assert api("POST /topics/t/consume", {"from": "latest", "wait": 0.2}) == {"records": [], **ends}
        api("POST /topics/t/records", {"records": [{"value": "new"}]})
        assert [one["value"] for one in waiting.result(60)["records"]] == ["new"]
    api.refused("409 offset_out_of_range", "POST /topics/t/consume", {"offsets": {"0": 99}})
    large, small = {"value": "x" * 9000, "partition": 0}, {"value": "", "partition": 1}
    api.refused("413 too_large", "POST /topics/t/records", {"records": [large]})
    api.refused("504 unknown unknown", "POST /topics/t/records", {"records": [large, small]})
    assert {"name": "t", "partitions": 3, "replicas": 1} in api("GET /topics")["topics"]
    api("DELETE /topics/t")
    api.refused("404 not_found", "POST /topics/t/records", {"records": [small]})


def test_a_lock_is_acquired_again_with_its_lease_and_reports_its_loss(api: Api) -> None:
    lease = grant(api)
    held = api("POST /locks/l", lease)
    assert api("POST /locks/l", lease) == held
    api.refused("409 conflict partly", "POST /locks/l", (waiter := grant(api)) | {"wait": 1})
    with ThreadPoolExecutor() as pool:
        watching = pool.submit(api.refused, "409 lease_lost", "PUT /locks/l", held | {"wait": 100})
        assert api("PUT /locks/l", held | {"wait": 0.2}) == api(f"PUT /leases/{held['lease']}") == {"ttl": 600}
        api(f"DELETE /leases/{held['lease']}")
        watching.result(60)
    api.refused("409 lease_lost", "POST /locks/l", lease)
    api.refused("409 conflict", "POST /locks/l")
    assert api("POST /locks/l", waiter)["token"] > held["token"]


def test_a_renewal_is_timed_unless_it_waits(api: Api) -> None:
    def timed() -> int:
        metrics = api.send("GET /metrics")[1].decode()
        return int(metrics.split('synod_api_request_seconds_count{api="coordination"}')[1].split()[0])

    held = api("POST /locks/timed", {"ttl": 600})
    for line, body, count in [
        ("PUT /locks/timed", held, 1),
        ("PUT /locks/timed", held | {"wait": 0.01}, 0),
        ("POST /counters/send", {"add": 1}, 1),
    ]:
        before = timed()
        api.send(line, body)
        assert timed() == before + count, (line, body)


def test_a_channel_is_bounded_ordered_and_closed(api: Api) -> None:
    api.refused("404 not_found", "POST /channels/c/receive")
    api("PUT /channels/c", {"capacity": 1})
    assert api("POST /channels/c/receive", {"wait": 0.05}) == {}
    api("POST /channels/c/send", {"value": "a"})
    with ThreadPoolExecutor() as pool:
        sending = pool.submit(api, "POST /channels/c/send", {"value": [2], "wait": 100})
        api.refused("409 full", "POST /channels/c/send", {"value": "b", "wait": 0.1})
        assert api("POST /channels/c/receive") == {"value": "a"}
        sending.result(60)
    api("POST /channels/c/close")
    assert api("POST /channels/c/receive?format=json") == {"value": [2]}
    api.refused("409 closed", "POST /channels/c/receive")
    for damaged in "channel 9 5 9 open", "channel 1 2 9 open":
        api.send("POST /v3/kv/put", {"key": encoded("c"), "value": encoded(damaged)})
        api.refused("409 conflict", "POST /channels/c/receive")


def test_only_its_own_lease_drains_an_instance(api: Api) -> None:
    def routable() -> list[bool]:
        return [instance["routable"] for instance in api("GET /services/s")["instances"]]

    lease, instance = grant(api), {"host": "127.0.0.1", "port": 1, "metadata": {"value": "1"}}
    api("PUT /services/s/a", instance | lease)
    api("PUT /services/s/b", instance)
    assert api("GET /services") == {"services": ["s"]}
    api("GET /prometheus")
    api.refused("409 lease_lost", "POST /services/s/b/drain", lease)
    router = {"key": encoded("synod/routers/s/1"), "value": encoded('{"name":"r","complaints":[],"released":{}}')}
    api.send("POST /v3/kv/put", router)
    api.refused("409 still_in_use partly", "POST /services/s/a/drain", lease)
    assert routable() == [False, True]
    api.send("POST /v3/kv/deleterange", {"key": router["key"]})
    api("POST /services/s/a/drain", lease | {"wait": 60})
    api("DELETE /services/s/a/drain")
    api("DELETE /services/s/b")
    assert routable() == [True]
    api(f"DELETE /leases/{lease['lease']}")
    assert routable() == []
    api.refused("409 lease_lost", "PUT /services/s/a", instance | lease)


def test_files_and_administration_answer_as_documented(api: Api) -> None:
    api("PUT /tables/r", {"scheme": "range"})
    api("POST /tables/r/split", {"at": 5})
    api("POST /tables/r/merge", {"at": 5})
    api("PATCH /tables/r", {"replicas": 1})
    api("PUT /tables/r/indexes/i", {"fields": ["owner"]})
    api("PUT /tables/r/rows/1", {"value": {"owner": 7}})
    assert [row["key"] for row in api("GET /tables/r/indexes/i/rows?equal=7")["rows"]] == ["1"]
    assert api("GET /tables/r/indexes")["indexes"][0]["fields"] == api("GET /tables/r/indexes/i")["fields"]
    api("DELETE /tables/r/indexes/i")
    api.refused("404 no_such_index", "GET /tables/r/indexes/i")
    api("POST /feeds", {"create": {"name": "f", "table": "r", "topic": "f"}})
    api("POST /quotas", {"kind": "table", "name": "r", "quota_bytes": 10**9})
    api("POST /redis", {"durability": "sync"})
    assert api("GET /redis") == {"keyspaces": [{"team": None, "durability": "sync"}]}
    api("POST /sites", {"init": {"name": "here", "prefixes": ["a:"], "partitions": 1}})
    assert api("POST /promote", {}) == {"was_copy": False}
    api("PUT /files/d%2Ff", b"text")
    assert api("GET /files/d%2Ff", Range="bytes=1-2") == b"ex"
    api.refused("416 invalid", "GET /files/d/f", Range="bytes=9-")
    for path in "/tables/r", "/tables/r/locate/1", "/feeds/f", "/files/d/", "/doctor/0":
        api(f"GET {path}")
    for method, path in api.operations:
        if method == "GET" and "{" not in path and path != "/join-tokens":
            api(f"GET {path}")
    api("DELETE /files/d%2Ff")
    api("POST /feeds", {"delete": {"name": "f"}})
    api("DELETE /tables/r")


def test_routes_obey_roles(api: Api) -> None:
    """It enables authentication, so it is the last."""

    def change(call: str, **body: Any) -> None:
        assert api.send(f"POST /v3/auth/{call}", body)[0].status == 200

    assert api("GET /mesh")["trust_domain"] == "synod.internal"
    lease = grant(api)
    task = "/tasks/own/" + api("POST /tasks/own", {"payload": ""})["id"]
    api("POST /tasks/own/claim", lease)
    api("PUT /channels/own")
    api("PUT /services/own/a", {"host": "127.0.0.1", "port": 1})
    for name in "root", "reader", "other":
        change("user/add", name=name, password="pw")
        change("role/add", name=name)
        change("user/grant", user=name, role=name)
    change("role/grant", name="reader", perm={"permType": "READ", "key": encoded("a"), "range_end": encoded("z")})
    change("enable")
    root, reader, other = (f"Basic {encoded(f'{name}:pw')}" for name in ("root", "reader", "other"))
    for (method, path), operation in api.operations.items():
        if operation.get("security") != [] and path != "/prometheus":
            api.refused("401 unauthenticated", method + " " + re.sub(r"{\w+}", "0", path))
    for line in "GET /tasks/own?state=dead", f"GET {task}", "GET /services/own", "POST /topics/orders/consume":
        api(line, Authorization=reader)
        api.refused("403 forbidden", line, Authorization=other)
    writes: dict[str, Any] = {
        "POST /access-keys": {"create": "other"},
        "POST /acme/secrets": {"name": "own"},
        "POST /mesh": {"rotate": {"revoke": False}},
        "POST /mesh/identities": {"service": "own", "public_key": encoded("\4" * 65), "ttl_seconds": 60},
        "POST /passwords": {"add": {"user": "other", "password": "second"}},
        "GET /passwords": None,
        "POST /teams": {"create": {"name": "shop", "password": "pw"}},
        "POST /tasks/own/batch": {"tasks": [{"payload": ""}]},
        "POST /tasks/own/claim": lease,
        "POST /tasks/own/finish": lease | {"tasks": [{"id": task.split("/")[-1], "attempt": 1}]},
        "POST /channels/own/send": {"value": ""},
        "POST /channels/own/receive": None,
        "DELETE /services/own/a": None,
        "POST /topics/orders/records": {"records": [{"value": ""}]},
        "DELETE /topics/orders": None,
        f"DELETE /leases/{lease['lease']}": None,
    }
    for line, body in writes.items():
        api.refused("403 forbidden", line, body, Authorization=reader)
        api(line, body, Authorization=root)
    assert [team["name"] for team in api("GET /teams", Authorization=root)["teams"]] == ["shop"]


def main() -> None:
    api = Api(sys.argv[1])
    for name, test in (vars(document) | vars(tasks) | vars(workflows) | globals()).items():
        if name.startswith("test_"):
            print(name, flush=True)
            test(api)
    unused = {operation["operationId"] for operation in api.operations.values()} - api.succeeded
    assert unused == UNUSED, unused


if __name__ == "__main__":
    main()
