"""Runs the chart's containers as processes, which its tests can pause and cut off. `engine` runs the image.

A container gets a network namespace with a new address, a DNS name, the Dockerfile's user and
environment, and a read-only root that holds this machine's /usr and the binary under test.
"""

import json
import os
import shutil
import signal
import tempfile
from pathlib import Path

from processes import NODE_VARIABLES, ROOT, SYNOD, IsolatedTest, Process, run, wait_for

GATEWAY = "192.0.2.1"


def instruction(name: str) -> str:
    """The arguments of the Dockerfile's last instruction of this kind."""
    lines = (ROOT / "Dockerfile").read_text().replace("\\\n", "").splitlines()
    return [line.partition(" ")[2] for line in lines if line.startswith(f"{name} ")][-1]


ENTRYPOINT: list[str] = json.loads(instruction("ENTRYPOINT"))


def new_volume() -> Path:
    volume = Path(tempfile.mkdtemp())
    os.chown(volume, *map(int, instruction("USER").split(":")))
    return volume


class Network:
    """A bridge with a DNS server. No address is used twice."""

    last_number = 1

    def __init__(self, test: IsolatedTest) -> None:
        self.test = test
        self.names = {"kubernetes.default.svc.cluster.local": GATEWAY}
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        test.addCleanup(run, "ip", "link", "delete", "pods")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "pods")
        run("ip", "link", "set", "pods", "up")
        self.hosts = test.directory / "hosts"
        self.hosts.touch()
        flags = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/"]
        self.dns = Process(test, "dnsmasq", *flags, f"--addn-hosts={self.hosts}")
        wait_for("the DNS server", lambda: str(self.hosts) in self.dns.log.read_text())
        self.publish()
        self.programs = test.directory / "bin"
        self.programs.mkdir()
        shutil.copy(SYNOD, self.programs / "synod")

    def attach(self, host: str) -> tuple[str, str]:
        """Returns a new namespace and its address, to which `host` resolves from now on."""
        Network.last_number += 1
        namespace, address = f"pod{self.last_number}", f"192.0.2.{self.last_number}"
        run("ip", "netns", "add", namespace)
        run("ip", "link", "add", namespace, "type", "veth", "peer", "name", "eth0", "netns", namespace)
        run("ip", "link", "set", namespace, "master", "pods", "up")
        setup = f"address add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
        run("ip", "-n", namespace, "-batch", "-", stdin=setup)
        self.names[host] = address
        self.publish()
        return namespace, address

    def publish(self) -> None:
        """Serves `names`. A pod's address also belongs to the name of its service."""
        lines = [f"{ip} {name} {name.partition('.')[2]}\n" for name, ip in self.names.items()]
        self.hosts.write_text("".join(lines))
        self.dns.child.send_signal(signal.SIGHUP)


class Container:
    def __init__(
        self, network: Network, host: str, command: list[str], volumes: dict[str, Path], env: dict[str, str]
    ) -> None:
        self.namespace, self.address = network.attach(host)
        root = Path(tempfile.mkdtemp())
        run("mount", "-t", "tmpfs", "-o", "mode=755", "none", root)
        system = {path: Path(path) for path in ["/usr", "/bin", "/lib", "/lib64", "/dev", "/proc"]}
        system = {path: source for path, source in system.items() if source.exists()}
        system["/usr/local/bin"] = network.programs
        for path, source in (system | volumes).items():
            (root / path[1:]).mkdir(parents=True, exist_ok=True)
            run("mount", "-o", "bind,ro" if path in system else "bind", source, root / path[1:])
        (root / "etc").mkdir(exist_ok=True)
        (root / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        run("mount", "-o", "remount,ro", root)
        self.enter = [
            *["nsenter", f"--net=/run/netns/{self.namespace}"],
            *["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', host.partition(".")[0]],
            *["chroot", f"--userspec={instruction('USER')}", str(root)],
            *["env", "-i", "PATH=/usr/local/bin:/usr/bin:/bin", instruction("ENV"), *NODE_VARIABLES],
            *[f"{name}={value}" for name, value in env.items()],
        ]
        self.process = Process(network.test, *self.enter, *command)

    def exec(self, *command: str) -> str:
        return run(*self.enter, *command)

    def synod(self, line: str) -> str:
        """Runs a command until it succeeds."""
        return wait_for(line, lambda: [self.exec("synod", *line.split())])[0]

    def power_off(self) -> None:
        """Disappears without closing its connections."""
        run("ip", "link", "delete", self.namespace)
        self.process.kill()
