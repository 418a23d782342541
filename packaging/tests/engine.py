"""A container engine of the test's own: podman and runc, with Docker's command line and Compose as clients.

Nothing comes from a registry. `.ci/install engine` builds the base image, and the binary under test takes
the place of the Dockerfile's build stage.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import threading
import uuid
from contextlib import suppress
from pathlib import Path

from processes import (
    NODE_VARIABLES,
    ROOT,
    SYNOD,
    TARGET,
    TOOLS,
    UNSHARE,
    CommandFailed,
    IsolatedTest,
    run,
    run_tests,
    wait_for,
)

SOCKET = "unix:///run/engine.sock"
BASE_IMAGE = "debian:bookworm-slim"
BUILD_IMAGE = "synod-build"


class Engine(IsolatedTest):
    """Tests that share an engine and its images. Each starts in a checkout, without containers or volumes."""

    @classmethod
    def setUpClass(cls) -> None:
        if not cls.is_isolated:
            raise AssertionError("run this file as a program")
        configure(Path.cwd())
        with Path("engine.log").open("w") as log:
            service = subprocess.Popen(["podman", "system", "service", "--time=0", SOCKET], stdout=log, stderr=log)
        cls.addClassCleanup(service.wait)
        cls.addClassCleanup(service.terminate)
        wait_for("the engine", run, "docker", "version")
        import_images()

    def setUp(self) -> None:
        super().setUp()
        os.chdir(new_checkout(self.directory / "checkout"))
        self.addCleanup(remove_containers)
        stopped = threading.Event()
        supervisor = threading.Thread(target=supervise, args=[stopped], daemon=True)
        supervisor.start()
        self.addCleanup(supervisor.join)
        self.addCleanup(stopped.set)


def configure(directory: Path) -> None:
    """Keeps the state of the engine and its clients in `directory`, and ignores the machine's settings."""
    # podman uses these places whatever its settings are.
    for path in ["/dev/shm", "/var/lib/containers"]:
        run("mount", "--mkdir", "-t", "tmpfs", "none", path)
    # Containers would inherit the machine's name servers. This address is reserved for documentation.
    (directory / "resolv.conf").write_text("nameserver 192.0.2.53\n")
    resolver = Path("/etc/resolv.conf").resolve()
    if resolver.is_relative_to("/run"):
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()
    run("mount", "--bind", directory / "resolv.conf", resolver)
    files = {
        "CONTAINERS_CONF": f"""
            [containers]
            # podman's defaults are above the hard limits of some machines.
            default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
            http_proxy = false
            log_driver = "k8s-file"
            seccomp_profile = "{directory}/seccomp.json"
            [network]
            network_backend = "netavark"
            network_config_dir = "{directory}/networks"
            [engine]
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            # crun refuses a machine that has both versions of cgroups.
            runtime = "runc"
        """,
        "CONTAINERS_STORAGE_CONF": f"""
            [storage]
            driver = "overlay"
            graphroot = "{directory}/storage"
            runroot = "/run/containers/storage"
        """,
        "CONTAINERS_REGISTRIES_CONF": "",
    }
    for variable, text in files.items():
        (directory / variable.lower()).write_text(text)
        os.environ[variable] = str(directory / variable.lower())
    (directory / "seccomp.json").write_text(seccomp_profile())
    plugins = directory / "docker/cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(TOOLS / "docker/bin/docker-compose")
    for name in [name for name in os.environ if re.match("DOCKER_|COMPOSE_|CONTAINER_|SYNOD_JO", name)]:
        del os.environ[name]
    # podman has no BuildKit.
    os.environ.update(DOCKER_HOST=SOCKET, DOCKER_CONFIG=str(plugins.parent), DOCKER_BUILDKIT="0")
    os.environ["TMPDIR"] = str(directory)
    os.environ["PATH"] = f"{TOOLS}/docker/bin:{os.environ['PATH']}:/usr/sbin"


def seccomp_profile() -> str:
    """Unlike podman's default profile, Docker's refuses `unshare` and `mount`, which the sandbox of jobs tries."""
    profile = json.loads(Path("/usr/share/containers/seccomp.json").read_text())
    refused = ["unshare", "mount"]
    for rule in profile["syscalls"]:
        rule["names"] = [name for name in rule["names"] if name not in refused]
    profile["syscalls"].append({"names": refused, "action": "SCMP_ACT_ERRNO", "errnoRet": 1})
    return json.dumps(profile)


def import_images() -> None:
    """Imports the base image, and one with the files that the Dockerfile copies from its build stage."""
    variables = ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", *NODE_VARIABLES]
    run("podman", "import", *[f"--change=ENV {pair}" for pair in variables], TOOLS / "base-image.tar", BASE_IMAGE)
    with tarfile.open("build.tar", "w", dereference=True) as archive:
        archive.add(SYNOD, "source/target/release/synod")
        archive.add(ROOT / "LICENSE", "source/target/licenses/LICENSE")
        archive.add("/etc/ssl/certs/ca-certificates.crt")
        archive.add("/usr/share/doc/ca-certificates/copyright")
    run("podman", "import", "build.tar", BUILD_IMAGE)


def publish_new_build() -> str:
    """Adds a file to the licenses, so that the next build gives a new image. Returns the file's name."""
    name = uuid.uuid4().hex
    context = Path(tempfile.mkdtemp())
    (context / name).touch()
    (context / "Dockerfile").write_text(f"FROM {BUILD_IMAGE}\nCOPY {name} /source/target/licenses/\n")
    run("podman", "build", "--pull-never", "--tag", BUILD_IMAGE, context)
    return name


def new_checkout(checkout: Path) -> Path:
    """Copies what the manual's commands read. Only the Dockerfile's first stage differs from the repository."""
    shutil.copytree(ROOT / "packaging", checkout / "packaging")
    shutil.copy(ROOT / ".dockerignore", checkout)
    stage = f"FROM {BUILD_IMAGE} AS build\nARG SYNOD_COMMIT\n"
    text, count = re.subn(r"(?ms)^FROM \S+ AS build\n.*?(?=^FROM )", stage, (ROOT / "Dockerfile").read_text())
    if count != 1:
        raise AssertionError("the Dockerfile has no stage named build")
    (checkout / "Dockerfile").write_text(text)
    # The manual's build command asks git for the commit.
    run("git", "init", checkout)
    author = ["-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
    run("git", "-C", checkout, *author, "commit", "--allow-empty", "--message=Test")
    return checkout


def supervise(stopped: threading.Event) -> None:
    """Does what Docker's daemon would do. A container or a bridge may be removed at any time."""
    while not stopped.wait(1):
        for task in [pin_bridge_addresses, check_starting_containers]:
            with suppress(OSError):
                task()


def pin_bridge_addresses() -> None:
    """Otherwise a bridge's MAC address changes with its ports, and DNS fails until the ARP entries expire."""
    for bridge in json.loads(run("ip", "-json", "link", "show", "type", "bridge")):
        # The kernel keeps an address that was set explicitly.
        address = f"02:00:00:00:00:{bridge['ifindex'] % 256:02x}"
        if bridge["address"] != address:
            Path(f"/proc/sys/net/ipv4/conf/{bridge['ifname']}/arp_notify").write_text("1")
            run("ip", "link", "set", bridge["ifname"], "address", address)


def check_starting_containers() -> None:
    """podman leaves the timers of health checks to systemd, which the test does not have."""
    for container in run("podman", "ps", "--quiet", "--filter=health=starting").split():
        # The result is recorded in the container's state.
        with suppress(CommandFailed):
            run("podman", "healthcheck", "run", container)


def remove_containers() -> None:
    """Also removes volumes and networks. The containers' logs are shown if the test has failed."""
    for name in run("podman", "ps", "--all", "--format={{.Names}}").split():
        print(f"--- {name}\n{run('sh', '-c', f'podman logs --tail=30 {name} 2>&1')}")
    run("podman", "rm", "--all", "--force", "--time=0")
    run("podman", "volume", "rm", "--all")
    run("podman", "network", "prune", "--force")


def parent_cgroups() -> set[Path]:
    """The cgroups in which podman puts those of containers, with either version of cgroups."""
    root = Path("/sys/fs/cgroup")
    return {*root.glob("libpod_parent"), *root.glob("*/libpod_parent")}


def remove_cgroups(parents: set[Path]) -> None:
    """The kernel refuses to remove a cgroup that is in use, such as one of another engine."""
    for parent in parents:
        for path, _, _ in os.walk(parent, topdown=False):
            with suppress(OSError):
                os.rmdir(path)


def main() -> None:
    """Like `processes.main`. Files and cgroups outlive namespaces, so this process stays to remove them."""
    if sys.argv[1:2] == ["--isolated"] and os.getpid() == 2:
        run_tests()
    if not (TOOLS / "base-image.tar").exists():
        sys.exit("the base image is missing: run `.ci/install engine`")
    existing = parent_cgroups()
    # The volumes are on a disk, because files in a tmpfs would count against a container's memory limit.
    with tempfile.TemporaryDirectory(prefix="engine-", dir=TARGET) as directory:
        # The first process has to reap the monitors of containers, which are daemons.
        command = [*UNSHARE, "catatonit", "--", sys.executable, "-B", os.path.abspath(sys.argv[0]), "--isolated"]
        variables = os.environ | {"SYNOD_BIN": str(SYNOD)}
        tests = subprocess.Popen([*command, *sys.argv[1:]], cwd=directory, env=variables)
        for number in [signal.SIGINT, signal.SIGTERM]:
            signal.signal(number, lambda *_: end_namespace(tests.pid))
        code = tests.wait()
        remove_cgroups(parent_cgroups() - existing)
    sys.exit(code)


def end_namespace(unshare: int) -> None:
    """Kills the namespace's first process, so that `unshare` returns only when all the others have ended."""
    for status in Path("/proc").glob("[0-9]*/status"):
        with suppress(OSError):
            if f"\nPPid:\t{unshare}\n" in status.read_text():
                os.kill(int(status.parent.name), signal.SIGKILL)
