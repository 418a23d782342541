"""Installs what `cargo xtask release` has built, on overlays that only this test sees."""

import filecmp
import os
import platform
import re
import shutil
import socket
import sys
import tomllib
from pathlib import Path

from processes import ROOT, TARGET, TIMEOUT_SECONDS, IsolatedTest, Process, get, main, run, wait_for

CONFIG = Path("/etc/synod/synod.toml")
UNIT = Path("/usr/lib/systemd/system/synod.service")
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
BINARY = TARGET / f"dist/synod-{VERSION}-{platform.machine()}-linux"
WHEEL = TARGET / f"dist/synod_client-{VERSION}-py3-none-any.whl"
LICENSES = ["LICENSE", "THIRD-PARTY-LICENSES.txt", "RUST-LICENSES.html"]


class Release(IsolatedTest):
    def test_exactly_the_documented_files_exist_and_have_checksums(self) -> None:
        architecture = run("dpkg", "--print-architecture").strip()
        names = [BINARY.name, WHEEL.name, f"synod_{VERSION}-1_{architecture}.deb"]
        names += [f"{BINARY.name}.{suffix}" for suffix in ["tar.gz", *LICENSES]]
        self.assertCountEqual(os.listdir(TARGET / "dist"), [*names, "SHA256SUMS"])
        checked = run("env", "-C", TARGET / "dist", "LC_ALL=C", "sha256sum", "--check", "SHA256SUMS")
        self.assertCountEqual(checked.splitlines(), [f"{name}: OK" for name in names])

    def test_the_binary_is_stripped_and_prints_its_version(self) -> None:
        self.assertNotIn(".symtab", run("readelf", "--sections", BINARY))
        self.assertRegex(run(BINARY, "--version"), rf"^synod {re.escape(VERSION)}( \(commit \S+, format \d+\))?$")

    def test_the_wheel_installs_with_its_license_and_talks_to_the_binary(self) -> None:
        site = self.directory / "site"
        run(sys.executable, "-m", "pip", "install", "--no-index", "--target", site, WHEEL)
        [text] = site.glob("*.dist-info/licenses/LICENSE")
        self.assertEqual(text.read_text(), (ROOT / "LICENSE").read_text())
        Process(self, BINARY, "server", "--data", self.directory / "data")
        wait_for("the node", run, BINARY, "health")
        program = "import synod; print(synod.Client().counter('visits').add(5))"
        self.assertEqual(run("env", "-C", site, sys.executable, "-S", "-c", program), "5\n")

    def test_the_licenses_cover_the_crates_and_vendored_code_in_the_binary(self) -> None:
        page = Path(f"{BINARY}.THIRD-PARTY-LICENSES.txt").read_text()
        listed = {"-".join(crate) for crate in re.findall(r"^(\S+) (\d\S+): ", page, re.MULTILINE)}
        standard_library = Path(f"{BINARY}.RUST-LICENSES.html").read_text()
        self.assertIn("The Rust Project Developers", standard_library)
        # Panic messages have the paths of their source files.
        linked = {name.decode() for name in re.findall(rb"/registry/src/[^/]+/([\w.+-]+)/", BINARY.read_bytes())}
        self.assertGreater(len(linked), 100)
        self.assertEqual([name for name in linked - listed if name not in standard_library], [])
        for holder in ["Lua.org", "Meta Platforms", "Yuta Mori", "Daan Leijen", "fiat-crypto authors", "Google Inc"]:
            self.assertTrue(re.search(f"Copyright.*{holder}", page), holder)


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
        self.assertTrue(filecmp.cmp(prefix / "bin/synod", BINARY, shallow=False))
        for name in LICENSES:
            self.assertTrue(filecmp.cmp(prefix / "share/doc/synod" / name, f"{BINARY}.{name}", shallow=False), name)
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
