"""Runs the programs of a test, in namespaces that end with the test."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
SYNOD = Path(os.environ.get("SYNOD_BIN", TARGET / "debug/synod")).resolve()
TOOLS = TARGET / "clients"
TIMEOUT_SECONDS = 180
# Nodes in containers do not inherit the test's environment, so they are given these explicitly.
NODE_VARIABLES = [
    f"{name}={os.environ[name]}"
    for name in ["SYNOD_CORES", "SYNOD_CONSENSUS", "SYNOD_MEMORY_BUDGET"]
    if name in os.environ
]
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]


class CommandFailed(OSError):
    """A program has exited with an error."""


def run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=900, check=False)
    if done.returncode != 0:
        raise CommandFailed(f"{command}: {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def get(url: str) -> str:
    with urllib.request.urlopen(url, timeout=10) as response:
        return str(response.read().decode())


def wait_for[T](what: str, look: Callable[..., T], *arguments: object) -> T:
    """Polls until the result is true. Failed commands and connections are retried."""
    deadline, last = time.monotonic() + TIMEOUT_SECONDS, None
    while time.monotonic() < deadline:
        try:
            if found := look(*arguments):
                return found
        except OSError as error:
            last = error
        time.sleep(0.3)
    raise AssertionError(f"timed out waiting for {what}; the last error was {last}")


class Process:
    """A server. Its output is shown if the test fails."""

    def __init__(self, test: unittest.TestCase, *command: str | Path) -> None:
        self.log = Path(tempfile.mkdtemp()) / "output"
        with self.log.open("w") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        test.addCleanup(lambda: print(f"--- {command[-1]}\n{self.log.read_text()[-1500:]}"))
        test.addCleanup(self.kill)

    def stop(self) -> int:
        self.child.terminate()
        return self.child.wait(TIMEOUT_SECONDS)

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


class IsolatedTest(unittest.TestCase):
    """A test that changes mounts or networks, and so runs only under `main`."""

    is_isolated = False

    def setUp(self) -> None:
        self.assertTrue(self.is_isolated, "run this file as a program")
        self.directory = Path(tempfile.mkdtemp())


def main() -> None:
    """Runs the calling file's tests in new network, mount and PID namespaces. This needs root."""
    if sys.argv[1:2] != ["--isolated"] or os.getpid() != 1:
        os.execvp("unshare", [*UNSHARE, sys.executable, "-B", sys.argv[0], "--isolated", *sys.argv[1:]])
    run_tests()


def run_tests() -> None:
    """Prepares the new namespaces, runs the tests in them, and exits."""
    # This also hides the machine's systemd.
    run("mount", "-t", "tmpfs", "none", "/run")
    run("ip", "link", "set", "lo", "up")
    os.environ["no_proxy"] = os.environ["NO_PROXY"] = "*"
    os.umask(0o022)
    tempfile.tempdir = "/run"
    IsolatedTest.is_isolated = True
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], buffer=True, verbosity=2)
