"""Installs what `cargo xtask package` has built, on overlays that only this test sees."""

import filecmp
import os
import shutil
import socket
from pathlib import Path

from processes import TARGET, TIMEOUT_SECONDS, IsolatedTest, Process, get, main, run, wait_for

CONFIG = Path("/etc/synod/synod.toml")
UNIT = Path("/usr/lib/systemd/system/synod.service")


class Packages(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.assertFalse(Path("/var/lib/synod").exists(), "this machine has a Synod installation")
        for name in ["usr", "etc", "var"]:
            upper, work = self.directory / name, self.directory / f"{name}.work"
            upper.mkdir()
            work.mkdir()
            options = f"lowerdir=/{name},upperdir={upper},workdir={work}"
            run("mount", "-t", "overlay", "-o", options, "overlay", f"/{name}")
            self.addCleanup(run, "umount", "--lazy", f"/{name}")
        run("env", "-C", TARGET / "dist", "sha256sum", "--check", "SHA256SUMS")
        os.chdir("/")

    def test_the_data_survives_an_upgrade_a_removal_and_a_purge(self) -> None:
        [package] = (TARGET / "dist").glob("*.deb")
        self.assertIn("systemctl enable --now synod", install(self.with_released_binary(package)))
        self.assertEqual(list(Path("/etc/systemd/system").glob("*/synod.service")), [])
        CONFIG.write_text(edited := CONFIG.read_text().replace('#name = "n1"', 'name = "mine"'))
        node = self.start_service(UNIT)
        wait_for("a write", run, "/usr/bin/synod", "put", "greeting", "hello")
        run("/usr/bin/synod", "table", "create", "users")
        run("/usr/bin/synod", "table", "put", "users", "1", "ann")
        self.assertTrue(is_released_binary_installed())

        install(package)
        self.assertEqual(node.stop(), 0)
        self.assertEqual(CONFIG.read_text(), edited)
        node = self.start_service(UNIT)
        self.assertFalse(is_released_binary_installed())
        self.assertIn("ok", wait_for("the new version", get, "http://127.0.0.1:2379/can-stop"))
        self.assertIn("hello", run("/usr/bin/synod", "get", "greeting"))
        self.assertEqual(node.stop(), 0)

        run("dpkg", "--remove", "synod")
        self.assertEqual([path.exists() for path in [Path("/usr/bin/synod"), UNIT, CONFIG]], [False, False, True])
        run("dpkg", "--purge", "synod")
        self.assertFalse(CONFIG.exists())
        install(package)
        CONFIG.write_text(edited)
        self.start_service(UNIT)
        self.assertIn("hello", run("/usr/bin/synod", "get", "greeting"))
        self.assertIn("ann", wait_for("the row", run, "/usr/bin/synod", "table", "get", "users", "1"))

    def test_the_debian_package_is_complete_and_runs_the_tutorial(self) -> None:
        install(*(TARGET / "dist").glob("*.deb"))
        self.check_files(Path("/usr"))
        tutorial = [os.environ["SYNOD_STORE_TESTS"], "--exact", "tutorial::the_tutorial_runs_as_printed"]
        self.assertIn(" 1 passed", run("env", "SYNOD_BIN=/usr/bin/synod", "SYNOD_TEST_REQUIRE_NET=1", *tutorial))

    def test_the_tarball_installs_as_documented(self) -> None:
        [tarball] = (TARGET / "dist").glob("*.tar.gz")
        run("tar", "-xf", tarball, "-C", "/usr/local", "--strip-components=1", "--keep-directory-symlink")
        run("useradd", "--system", "--user-group", "synod")
        run("install", "-D", "-m", "644", "/usr/local/share/synod/synod.toml", CONFIG)
        self.check_files(Path("/usr/local"))
        # What StateDirectory= does.
        run("install", "-d", "-o", "synod", "/var/lib/synod")
        self.start_service(Path("/usr/local/lib/systemd/system/synod.service"))
        self.assertIn("is ready", run("/usr/local/bin/synod", "health"))

    def check_files(self, prefix: Path) -> None:
        self.assertNotIn(".symtab", run("readelf", "--sections", prefix / "bin/synod"))
        self.assertIn("--learner", run("env", "LC_ALL=C", "man", "synod-members-add"))
        for pattern in ["bash-completion/*/synod", "zsh/*/_synod", "fish/*/synod.fish", "doc/synod/docs/tutorial.md"]:
            self.assertTrue(list((prefix / "share").glob(pattern)), pattern)
        for name in ["grafana-dashboard.json", "prometheus-alerts.yaml"]:
            self.assertTrue((prefix / "share/synod" / name).exists(), name)
        unit = prefix / "lib/systemd/system/synod.service"
        run("systemd-analyze", "verify", "--recursive-errors=no", unit)
        run("systemd-analyze", "security", "--offline=yes", "--threshold=20", unit)

    def start_service(self, unit: Path) -> Process:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind("\0notify")
            manager.settimeout(TIMEOUT_SECONDS)
            node = Process(self, "env", "NOTIFY_SOCKET=@notify", *service_command(unit))
            self.assertEqual(manager.recv(100), b"READY=1")
        return node

    def with_released_binary(self, package: Path) -> Path:
        """CI builds only the binary of the last release, so this makes a package of it."""
        tree, older = self.directory / "older", self.directory / "older.deb"
        run("dpkg-deb", "--raw-extract", package, tree)
        shutil.copy(os.environ["SYNOD_RELEASED_BIN"], tree / "usr/bin/synod")
        run("sed", "-i", "s/^Version: .*/&~older/", tree / "DEBIAN/control")
        run("dpkg-deb", "-Znone", "--build", tree, older)
        return older


def is_released_binary_installed() -> bool:
    return filecmp.cmp("/usr/bin/synod", os.environ["SYNOD_RELEASED_BIN"], shallow=False)


def install(package: Path) -> str:
    # Minimal images exclude man pages and documentation.
    return run("dpkg", "--path-include=*", "--install", package)


def service_command(unit: Path) -> list[str]:
    """The unit's command, with its user and directory and without capabilities."""
    keys = dict(line.split("=", 1) for line in unit.read_text().splitlines() if "=" in line)
    user = [f"--reuid={keys['User']}", f"--regid={keys['Group']}", "--clear-groups"]
    command = ["env", "-C", keys["WorkingDirectory"], *keys["ExecStart"].split()]
    return ["setpriv", *user, "--no-new-privs", "--bounding-set=-all", *command]


if __name__ == "__main__":
    main()
