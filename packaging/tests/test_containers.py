"""The image and the Compose files in a container engine, with the commands that the manual prints."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import tomllib
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT
from typing import Any

import boto3
from engine import BASE_IMAGE, Engine, main, publish_new_build
from manual import Shell, blocks, section
from processes import NODE_VARIABLES, ROOT, CommandFailed, get, run, wait_for

PAGE = "operations/containers.md"
GUIDE = "guides/development.md"
# The published ports of both clusters.
CLIENT_PORTS = {"n1": 2379, "n2": 2389, "n3": 2399}
REDIS_PORTS = {"n1": 6379, "n2": 6389, "n3": 6399}
MIB = 1 << 20
# No image with clients can be pulled, so a container gets this machine's programs.
CLIENT_MOUNTS = [f"{path}:{path}:ro" for path in {"/usr", sys.prefix, sys.base_prefix, ROOT / "packaging/tests"}]
STACK_CLIENT = [sys.executable, "-B", str(ROOT / "packaging/tests/stack_client.py")]


def inspect(container: str) -> Any:
    return json.loads(run("docker", "inspect", "--type=container", container))[0]


def is_healthy(container: str) -> bool:
    """Runs the container's own health check now."""
    try:
        run("podman", "healthcheck", "run", container)
    except CommandFailed as error:
        if "unhealthy" not in str(error):
            raise
        return False
    return True


def stack_variables(host: str) -> list[str]:
    return [
        f"REDIS_URL=redis://{host}:6379",
        f"KAFKA_BOOTSTRAP_SERVERS={host}:9092",
        f"ETCD_ENDPOINTS=http://{host}:2379",
        f"CONSUL_HTTP_ADDR={host}:8500",
        f"AWS_ENDPOINT_URL=http://{host}:9000",
        "AWS_ACCESS_KEY_ID=any",
        "AWS_SECRET_ACCESS_KEY=any-secret",
    ]


class Containers(Engine):
    def setUp(self) -> None:
        super().setUp()
        self.shell = Shell(PAGE)

    def test_the_image_serves_over_tls_without_root_and_keeps_its_data_in_the_volume(self) -> None:
        self.shell.follow("Image")
        image, trust = inspect("synod")["Image"], "--cacert /var/lib/synod/fixtures/client/cert.pem"
        self.assertTrue(is_healthy("synod"))
        self.assertEqual(self.shell.run("docker exec synod id -u"), "10001\n")
        self.assertLessEqual(set(NODE_VARIABLES), set(inspect("synod")["Config"]["Env"]))
        self.assertIn("https://synod:2379", self.shell.run(f"docker exec synod synod members list {trust}"))
        run("docker", "stop", "--timeout=60", "synod")
        self.assertEqual(inspect("synod")["State"]["ExitCode"], 0)
        run("docker", "rm", "synod")

        self.shell.run(f"docker run -d --name renamed --hostname renamed -v synod:/var/lib/synod {image}")
        wait_for("health", is_healthy, "renamed")
        self.assertIn("hello", self.shell.run(f"docker exec renamed synod get greeting {trust}"))
        members = f"docker exec renamed synod members list {trust}"
        wait_for("a name in the certificate", lambda: "//localhost:2379" in self.shell.run(members))

        # The Debian package's unit restarts a node after this code, and the name may resolve by then.
        server = f"docker run --no-healthcheck {image} server --insecure --listen-client=later:2379"
        self.assertRaisesRegex(CommandFailed, r"(?s)\): 1: .*cannot listen on later:2379", self.shell.run, server)

    def test_a_node_stays_within_a_memory_limit_that_its_data_exceeds(self) -> None:
        limit, value_bytes, keys = 256 * MIB, 16384, 24000
        self.shell.run("docker build -t limited .")
        options = f"--memory {limit} --memory-swap {limit} -p 127.0.0.1:2381:2381 -p 127.0.0.1:6379:6379"
        server = "-u SYNOD_MEMORY_BUDGET synod server --data=/var/lib/synod --insecure --listen-redis=0.0.0.0:6379"
        self.shell.run(f"docker run -d --name limited {options} --entrypoint env limited {server}")
        wait_for("health", is_healthy, "limited")
        shares = re.findall(r"(?m)^synod_memory_limit_bytes\S+ (\d+)$", get("http://127.0.0.1:2381/metrics"))
        # The shares leave 5 % of the budget as headroom.
        self.assertAlmostEqual(sum(map(int, shares)), 0.95 * limit / 2, delta=MIB)

        load = f"-t set,get -d {value_bytes} -n {keys} -r 100000000 -c 20"
        self.shell.run(f"redis-benchmark -q {load}")
        self.assertGreater(int(run("redis-cli", "dbsize")) * value_bytes, 1.4 * limit)
        state = inspect("limited")["State"]
        self.assertEqual((state["Running"], state["OOMKilled"]), (True, False))

        run("docker", "kill", "limited")
        run("docker", "start", "limited")
        wait_for("health", is_healthy, "limited")
        self.assertGreater(int(run("redis-cli", "dbsize")) * value_bytes, 1.4 * limit)

    def test_the_minio_target_serves_the_compose_file_of_the_guide(self) -> None:
        guide = "guides/s3.md", "Replace MinIO"
        [build] = re.findall(r"`(docker build [^`]*)`", section(*guide))
        self.shell.run(build)
        Path("minio.yaml").write_text(blocks(*guide, "yaml")[0])
        Path("ports.yaml").write_text('services: {minio: {ports: ["127.0.0.1:9000:9000"]}}')
        self.shell.run("export COMPOSE_FILE=minio.yaml:ports.yaml")
        self.compose("up --wait")
        place = {"endpoint_url": "http://127.0.0.1:9000", "region_name": "us-east-1", "aws_access_key_id": "app"}
        s3 = boto3.client("s3", **place, aws_secret_access_key="change-me")
        s3.create_bucket(Bucket="uploads")
        s3.put_object(Bucket="uploads", Key="a", Body=b"b")
        stranger = boto3.client("s3", **place, aws_secret_access_key="wrong")
        self.assertRaisesRegex(stranger.exceptions.ClientError, "SignatureDoesNotMatch", stranger.list_buckets)
        # Other Compose files have this health check.
        self.compose("exec minio curl -f http://localhost:9000/minio/health/live")

        self.compose("stop --timeout 60")
        self.assertEqual(inspect(self.container("minio"))["State"]["ExitCode"], 0)
        self.compose("up --wait --force-recreate")
        self.assertEqual(s3.get_object(Bucket="uploads", Key="a")["Body"].read(), b"b")

    def test_the_development_stack_replaces_the_services_of_a_compose_file(self) -> None:
        heading = "Replace the services of a Compose file"
        Path("../project").mkdir()
        Path("../project/synod").symlink_to(Path.cwd())
        os.chdir("../project")
        Path("compose.yaml").write_text(blocks(GUIDE, heading, "yaml")[0])
        app = {"image": BASE_IMAGE, "volumes": CLIENT_MOUNTS}
        Path("compose.override.yaml").write_text(json.dumps({"services": {"app": app}}))
        self.shell.run(blocks(GUIDE, heading, "sh")[0])
        self.use_stack(self.container("synod"), ["docker", "compose", "run", "--rm", "--no-deps", "-T", "app"])

        # Also without the variable for buckets.
        self.compose("up --wait --force-recreate synod")
        self.assertEqual(run("redis-cli", "get", "container"), "here\n")
        self.assertEqual(get("http://127.0.0.1:9000/uploads/container"), "here")

    def test_one_docker_run_serves_the_development_stack(self) -> None:
        self.shell.run("docker build -t synod:0.5.0 .")
        self.shell.run(blocks(GUIDE, "Without Compose", "sh")[0])
        wait_for("health", is_healthy, "synod")
        flags = [f"--volume={mount}" for mount in CLIENT_MOUNTS] + [f"--env={own}" for own in stack_variables("synod")]
        self.use_stack("synod", ["docker", "run", "--rm", "--network=dev", *flags, BASE_IMAGE])

    def use_stack(self, container: str, in_container: list[str]) -> None:
        """Runs the clients on the host and in a second container at once."""
        on_host = ["env", "-i", f"PATH={os.environ['PATH']}", *stack_variables("127.0.0.1")]
        commands = [[*on_host, *STACK_CLIENT, "host", "container"], [*in_container, *STACK_CLIENT, "container", "host"]]
        clients = [subprocess.Popen(command, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT) for command in commands]
        outputs = [client.communicate(timeout=900)[0].decode() for client in clients]
        # With podman as the engine, Docker's command line loses the exit code of a removed container.
        self.assertTrue(all("all passed" in output for output in outputs), "\n".join(outputs))
        self.assertIn("1 of 1 up", get("http://127.0.0.1:2379/"))

        settings = inspect(container)["NetworkSettings"]
        [network] = settings["Networks"].values()
        published = [binding for bindings in settings["Ports"].values() for binding in bindings or []]
        self.assertEqual({binding["HostIp"] for binding in published}, {"127.0.0.1"})
        for binding in published:
            # The gateway is another address of the test's host.
            address = network["Gateway"], int(binding["HostPort"])
            self.assertRaises(ConnectionRefusedError, socket.create_connection, address, 10)

    def test_the_default_cluster_survives_lost_containers_and_an_upgrade(self) -> None:
        self.shell.follow("Compose")
        for node, port in CLIENT_PORTS.items():
            self.assertIn("hello", run("etcdctl", f"--endpoints=127.0.0.1:{port}", "get", "greeting"))
            self.assertEqual(run("redis-cli", "-p", str(REDIS_PORTS[node]), "set", node, "up"), "OK\n")
        self.lose_containers()
        self.upgrade()
        wait_for("the console", lambda: "3 of 3 up" in get("http://127.0.0.1:2379/"))
        self.assertEqual(run("redis-cli", "get", "n3"), "up\n")

    def test_the_secure_cluster_survives_lost_containers_and_an_upgrade_without_its_token(self) -> None:
        self.shell.follow("With TLS and users")
        self.wait_for_voters()
        login = tomllib.loads(Path("client/config.toml").read_text())["user"]
        for node, port in CLIENT_PORTS.items():
            etcdctl = f"etcdctl --endpoints https://localhost:{port} --cacert client/ca.pem get greeting"
            self.assertIn("hello", self.shell.run(f"{etcdctl} --command-timeout 60s --user {login}"))
            self.assertRaisesRegex(CommandFailed, "user name is empty", self.shell.run, etcdctl)
            redis = f"redis-cli -e -h localhost -p {REDIS_PORTS[node]} --tls --cacert client/ca.pem"
            password = login.removeprefix("root:")
            self.assertEqual(self.shell.run(f"{redis} --user root --pass {password} set a b"), "OK\n")
            self.assertRaisesRegex(CommandFailed, "NOAUTH", self.shell.run, f"{redis} get a")
        self.lose_containers()
        self.upgrade()

    def test_the_default_cluster_runs_a_shipped_script_once_that_is_allowed(self) -> None:
        self.shell.follow("Compose")
        self.run_job()

    def test_the_secure_cluster_runs_a_shipped_script_once_that_is_allowed(self) -> None:
        self.shell.follow("With TLS and users")
        self.wait_for_voters()
        self.run_job()

    def run_job(self) -> None:
        self.compose("exec n1 synod files put /etc/debian_version input/a")
        job = "streaming -mapper cat -input synod://input -output synod://refused --endpoints n1:2379"
        self.assertRaisesRegex(CommandFailed, "--job-commands", self.compose, f"exec n1 synod {job}")
        self.shell.follow("Jobs with scripts")

    def lose_containers(self) -> None:
        """A crash, then the loss of one container and of the majority. New containers get new addresses."""
        crashed = self.container("n1")
        os.kill(inspect(crashed)["State"]["Pid"], signal.SIGKILL)
        wait_for("the restart policy", lambda: inspect(crashed)["RestartCount"] == 1 and is_healthy(crashed))

        addresses = self.addresses()
        run("docker", "rm", "--force", self.container("n2"))
        wait_for("a write without n2", self.compose, "exec n3 synod put written without-n2")
        run("docker", "rm", "--force", self.container("n3"))
        wait_for("a failed health check", lambda: not is_healthy(crashed))

        self.compose("up --wait n2 n3")
        self.assertEqual(self.addresses() & addresses, {self.address("n1")})
        for node in CLIENT_PORTS:
            wait_for("health", is_healthy, self.container(node))
            self.assertIn("without-n2", self.compose(f"exec {node} synod get written"))

    def upgrade(self) -> None:
        """The new release has the same binary, and one more file."""
        added = publish_new_build()
        self.shell.follow("Upgrade the nodes")
        for node in CLIENT_PORTS:
            self.compose(f"exec {node} test -e /usr/share/doc/synod/{added}")
            self.assertIn("hello", self.compose(f"exec {node} synod get greeting"))
        wait_for("a healthy cluster", self.compose, "exec n1 synod doctor")

    def wait_for_voters(self) -> None:
        wait_for("three voters", lambda: self.compose("exec n1 synod members list").count("voter") == 3)

    def compose(self, arguments: str) -> str:
        return self.shell.run(f"docker compose {arguments}")

    def container(self, service: str) -> str:
        return self.compose(f"ps --all --quiet {service}").strip()

    def address(self, service: str) -> str:
        [network] = inspect(self.container(service))["NetworkSettings"]["Networks"].values()
        return str(network["IPAddress"])

    def addresses(self) -> set[str]:
        return {self.address(node) for node in CLIENT_PORTS}


if __name__ == "__main__":
    main()
