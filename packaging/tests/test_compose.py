"""The commands of the Dockerfile and of the Compose file, as processes."""

import json

from containers import ENTRYPOINT, HEALTH_CHECK, Container, Network, instruction, new_volume
from processes import ROOT, TIMEOUT_SECONDS, TOOLS, CommandFailed, IsolatedTest, get, main, run, wait_for


class Compose(IsolatedTest):
    def test_the_default_command_of_the_image_serves_over_tls_without_root(self) -> None:
        command = ENTRYPOINT + json.loads(instruction("CMD"))
        network, volumes = Network(self), {instruction("VOLUME"): new_volume()}
        node = Container(network, "node", command, volumes, {})
        wait_for("health", node.exec, *HEALTH_CHECK)
        self.assertNotEqual(node.exec("id", "-u"), "0\n")
        trust = "--cacert /var/lib/synod/fixtures/client/cert.pem"
        self.assertIn("OK", node.synod(f"put a 1 {trust}"))
        # With --cluster, etcdctl connects to the advertised address.
        client = Container(network, "client", ["sleep", "infinity"], volumes, {})
        etcdctl = f"etcdctl --endpoints=https://node:2379 {trust} endpoint status --cluster"
        self.assertIn("https://node:2379", wait_for("etcdctl", client.exec, *etcdctl.split()))
        self.assertEqual(node.process.stop(), 0)

        renamed = Container(network, "renamed", command, volumes, {})
        wait_for("a name in the certificate", lambda: "//localhost:2379" in renamed.synod(f"member list {trust}"))

    def test_a_name_that_does_not_resolve_yet_is_a_failure_that_the_unit_restarts(self) -> None:
        command = [*ENTRYPOINT, "server", "--data=/var/lib/synod", "--insecure", "--listen-client=later:2379"]
        node = Container(Network(self), "node", command, {instruction("VOLUME"): new_volume()}, {}).process
        self.assertEqual(node.child.wait(TIMEOUT_SECONDS), 1)
        self.assertIn("cannot listen on later:2379", node.log.read_text())

    def test_three_nodes_find_each_other_after_their_addresses_change(self) -> None:
        compose = TOOLS / "containers/bin/docker-compose"
        rendered = run(compose, "-f", ROOT / "packaging/compose.yaml", "config", "--format=json")
        project, network = json.loads(rendered), Network(self)
        volumes = {name: new_volume() for name in project["volumes"]}

        def start(name: str) -> Container:
            service = project["services"][name]
            mounts = {mount["target"]: volumes[mount["source"]] for mount in service["volumes"]}
            mounts |= {path: new_volume() for path in service["tmpfs"]}
            return Container(network, name, service["entrypoint"] + service["command"], mounts, {})

        n1, n2, n3 = map(start, project["services"])
        n1.synod("put greeting hello")
        wait_for("Redis", lambda: n2.exec("redis-cli", "set", "color", "red") == "OK\n")
        wait_for("health", n3.exec, *HEALTH_CHECK)
        n2.power_off()
        n3.power_off()
        self.assertRaisesRegex(CommandFailed, "not ready", n1.exec, *HEALTH_CHECK)

        for node in [start("n2"), start("n3"), n1]:
            wait_for("health", node.exec, *HEALTH_CHECK)
            self.assertIn("hello", node.synod("get greeting"))
        wait_for("Redis", lambda: n1.exec("redis-cli", "get", "color") == "red\n")
        wait_for("the console", lambda: "3 of 3 up" in get(f"http://{n1.address}:2379/"))

    def test_nodes_join_with_a_token_and_restart_without_it(self) -> None:
        compose = [str(TOOLS / "containers/bin/docker-compose"), "-f", str(ROOT / "packaging/compose-secure.yaml")]
        network, volumes = Network(self), {name: new_volume() for name in ["n1", "n2", "n3"]}

        def start(name: str, token: str) -> Container:
            rendered = run("env", f"SYNOD_JOIN_TOKEN={token}", *compose, "config", "--format=json")
            service = json.loads(rendered)["services"][name]
            mounts = {mount["target"]: volumes[mount["source"]] for mount in service["volumes"]}
            mounts |= {path: new_volume() for path in service["tmpfs"]}
            node = Container(network, name, service["entrypoint"] + service["command"], mounts, service["environment"])
            wait_for("health", node.exec, *service["healthcheck"]["test"][1:])
            return node

        n1 = start("n1", "")
        token = n1.synod("join-tokens create --ttl 1h").strip()
        n2, n3 = start("n2", token), start("n3", token)
        wait_for("three voters", lambda: n2.synod("members list").count("voter") == 3)
        n2.synod("put greeting hello")
        for name, node in [("n3", n3), ("n1", n1)]:
            node.power_off()
            self.assertIn("hello", start(name, "").synod("get greeting"))


if __name__ == "__main__":
    main()
