"""The manual's three commands for a secure cluster, in three network namespaces, with real clients."""

import tomllib

import boto3
from containers import GATEWAY, Network
from processes import SYNOD, CommandFailed, IsolatedTest, Process, get, main, run, wait_for

PORTS = {"client": 2379, "peer": 2380, "redis": 6379, "kafka": 9092, "mysql": 6033, "s3": 9000, "consul": 8500}


class Secure(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.network = Network(self)
        self.client = self.directory / "n1/pki/client"
        self.ca = str(self.client / "ca.pem")

    def test_three_commands_give_a_cluster_that_serves_every_protocol_only_to_its_users(self) -> None:
        first = self.start("n1", "--secure")
        token = (self.directory / "n1/pki/join-token").read_text().strip()
        join = [f"--join={first}:2380", f"--join-token={token}"]
        hosts = [first, self.start("n2", *join), self.start("n3", *join)]
        wait_for("three voters", lambda: self.synod("members list").count("voter") == 3)
        self.add_shard()
        self.synod("topics create events")
        self.synod("put greeting hello")
        password = tomllib.loads((self.client / "config.toml").read_text())["user"].removeprefix("root:")

        for host in hosts:
            for protocol, (command, expected) in self.clients(host, password).items():
                self.assertIn(expected, wait_for(protocol, run, *command.split()), protocol)
        kcat = self.clients(first, password)["Kafka"][0].removesuffix(" -L").split()
        run(*kcat, "-P", "-t", "events", stdin="one\n")
        self.assertEqual(run(*kcat, "-C", "-t", "events", "-e"), "one\n")
        self.use_s3(hosts[1])
        self.assertNotIn("without authentication", wait_for("a healthy cluster", self.synod, "doctor"))

        # Last, because failed logins delay further ones.
        for protocol, (command, _) in self.clients(hosts[2], "wrong").items():
            with self.assertRaises(CommandFailed, msg=protocol):
                run(*command.split())
        anonymous = ["get", "greeting", f"--endpoints=https://{first}:2379", f"--cacert={self.ca}"]
        self.assertRaisesRegex(CommandFailed, "user", run, SYNOD, *anonymous)

    def test_public_ports_are_reported_until_they_need_a_user(self) -> None:
        host = self.start("n1", "--insecure")

        def synod(line: str) -> str:
            return run(SYNOD, *line.split(), f"--endpoints={host}:2379")

        self.assertIn("without authentication: client, peer, redis,", wait_for("doctor", synod, "doctor"))
        synod("alerts rules create member down")
        wait_for("the default rule", lambda: "unauthenticated-port" in synod("alerts rules list"))
        for line in ["user add root:secret", "auth enable"]:
            run("etcdctl", f"--endpoints={host}:2379", "--command-timeout=60s", *line.split())
        metrics = get(f"http://{host}:2379/metrics")
        for port in PORTS:
            self.assertIn(f'{{port="{port}",insecure="true"}} {int(port == "peer")}\n', metrics)

    def start(self, name: str, *flags: str) -> str:
        """Runs a node in a new namespace, and returns its address when it is ready."""
        namespace, host = self.network.attach(name)
        listen = [f"--listen-{protocol}={host}:{port}" for protocol, port in PORTS.items()]
        server = ["server", *flags, *listen, f"--data={self.directory / name}", f"--name={name}"]
        node = Process(self, "nsenter", f"--net=/run/netns/{namespace}", SYNOD, *server)
        wait_for(name, lambda: " ready" in node.log.read_text())
        return host

    def synod(self, line: str) -> str:
        return run("env", f"SYNOD_CLIENT_CONFIG={self.client}/config.toml", SYNOD, *line.split())

    def clients(self, host: str, password: str) -> dict[str, tuple[str, str]]:
        """For each protocol, a command that needs a user, and a part of its output."""
        trust, login = f"--cacert {self.ca}", f"root:{password}"
        sasl = f"-X sasl.mechanism=PLAIN -X sasl.username=root -X sasl.password={password}"
        mariadb = f"mariadb --no-defaults --ssl-ca={self.ca} --ssl-verify-server-cert"
        return {
            "etcd": (f"etcdctl --endpoints https://{host}:2379 {trust} --user {login} get greeting", "hello"),
            "HTTP": (f"curl -fsS {trust} -u {login} https://{host}:2379/alerts", "rules"),
            "Redis": (f"redis-cli -e -h {host} --tls {trust} --user root --pass {password} set a b", "OK"),
            "Kafka": (f"kcat -b {host} -X security.protocol=SASL_SSL -X ssl.ca.location={self.ca} {sasl} -L", "events"),
            "MySQL": (f"{mariadb} -h {host} -P 6033 -u root -p{password} -e select(6*7)", "42"),
            "Consul": (f"curl -fsS {trust} -H X-Consul-Token:{login} -X PUT -d b https://{host}:8500/v1/kv/a", "true"),
        }

    def use_s3(self, host: str) -> None:
        pairs = [line.partition("=") for line in self.synod("access-keys create root").splitlines()]
        key = {name.lower(): value for name, _, value in pairs}
        place = {"endpoint_url": f"https://{host}:9000", "verify": self.ca, "region_name": "us-east-1"}
        s3 = boto3.client("s3", **place, **key)
        s3.create_bucket(Bucket="uploads")
        s3.put_object(Bucket="uploads", Key="a", Body=b"b")
        self.assertEqual(s3.get_object(Bucket="uploads", Key="a")["Body"].read(), b"b")
        stranger = boto3.client("s3", **place, **(key | {"aws_secret_access_key": "wrong"}))
        self.assertRaisesRegex(stranger.exceptions.ClientError, "SignatureDoesNotMatch", stranger.list_buckets)

    def add_shard(self) -> None:
        """The MySQL port serves nobody without one."""
        options = ["--no-defaults", "--user=root", f"--datadir={self.directory}/shard", f"--tmpdir={self.directory}"]
        local = f"--socket={self.directory}/socket"
        run("mariadb-install-db", *options, "--skip-test-db", "--skip-name-resolve")
        Process(self, "/usr/sbin/mariadbd", *options, local, "--skip-name-resolve", f"--bind-address={GATEWAY}")
        grant = "CREATE DATABASE shop; GRANT ALL ON *.* TO app IDENTIFIED BY 'secret'; SELECT 1"
        wait_for("MariaDB", run, "mariadb", "--no-defaults", local, "-e", grant)
        self.synod(f"sql add-shard mysql://app:secret@{GATEWAY}/shop")


if __name__ == "__main__":
    main()
