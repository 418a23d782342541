"""What py-consul must be able to do. Its argument is the address of a node."""

import sys
import threading

import consul

host, port = sys.argv[1].split(":")
client = consul.Consul(host=host, port=int(port), scheme="http")


def passing(**more):
    return client.health.service("web", passing=True, **more)


assert client.agent.service.register("web", "web1", port=80, meta={"a_B": "c"}, check=consul.Check.ttl("10m"))
index, found = passing()
assert found == []
other = consul.Consul(host=host, port=int(port), scheme="http")
threading.Thread(target=other.agent.check.ttl_pass, args=["service:web1"]).start()
assert passing(index=index)[1][0]["Service"]["Meta"] == {"a_B": "c"}
for enable in (True, False):
    assert client.agent.service.maintenance("web1", enable)
    assert bool(passing()[1]) != enable
assert client.agent.check.register("disk", consul.Check.ttl("10m"), notes="of the node")
assert passing()[1] == []
assert client.agent.check.ttl_warn("disk", "90 % full")
assert client.agent.checks()["disk"]["Output"] == "90 % full"
assert client.agent.check.deregister("disk")
assert passing()[1]
assert client.agent.service.deregister("web1")

assert client.catalog.register("far", "127.0.0.2", service={"Service": "db", "Port": 1})
assert client.catalog.service("db")[1][0]["Address"] == "127.0.0.2"
assert client.catalog.datacenters() == ["dc1"]

assert client.kv.get("leader")[1] is None
one, two = (client.session.create(behavior="delete", lock_delay=0, ttl=100) for _ in range(2))
assert client.kv.put("leader", "one", acquire=one)
assert not client.kv.put("leader", "two", acquire=two)
assert client.session.renew(one)["TTL"] == "100s"
assert client.session.destroy(one)
assert client.kv.get("leader")[1] is None
assert client.kv.put("leader", "two", acquire=two)
assert client.kv.get("leader")[1]["Value"] == b"two"
assert [session["ID"] for session in client.session.list()[1]] == [two]
print("all held")
