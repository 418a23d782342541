"""Onboards devices while workers and nodes are killed, and checks that every step has counted once."""

import os
import random
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

import synod
from synod.testing import Cluster

PROGRAM = [sys.executable, str(Path(__file__).with_name("devices.py"))]
ROUNDS, OWNERS_PER_ROUND = 6, 8
# What each owner does about the confirmation, in turn.
CHOICES = ["confirm", "confirm", "cancel", "ignore"]
PATIENCE = 240


def test_onboardings_survive_killed_workers_and_nodes() -> None:
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3))
        environment = os.environ | {"SYNOD_ENDPOINTS": ",".join(cluster.endpoints)}
        db = stack.enter_context(synod.Client(cluster.endpoints, timeout=60))
        runs, choices = db.workflows("onboarding"), dict[str, str]()

        def start_worker() -> subprocess.Popen[bytes]:
            worker = stack.enter_context(subprocess.Popen([*PROGRAM, "work"], env=environment))
            stack.callback(worker.kill)
            return worker

        subprocess.run([*PROGRAM, "setup"], env=environment, check=True)
        workers = [start_worker(), start_worker()]
        for round in range(ROUNDS):
            for number in range(OWNERS_PER_ROUND):
                owner, choice = f"owner-{round}-{number}", CHOICES[number % len(CHOICES)]
                models = {f"{owner}-{model}": model for model in ("thermostat", "camera", "toaster")}
                seconds = 1 if choice == "ignore" else 3600
                runs.start("onboard", owner, {"owner": owner, "devices": models, "seconds": seconds})
                choices[owner] = choice
                if choice == "confirm":
                    runs.signal(owner, "confirmed")
                elif choice == "cancel":
                    runs.cancel(owner)
            time.sleep(random.uniform(0, 0.05))
            workers.pop(0).kill()
            workers.append(start_worker())
            if round % 2:
                cluster.leader().restart()
            time.sleep(random.uniform(0.5, 1.5))

        for owner, choice in choices.items():
            active = [f"{owner}-thermostat", f"{owner}-camera"] if choice == "confirm" else []
            if active:
                assert runs.result(owner, timeout=PATIENCE) == active
            else:
                ending = synod.RunCanceled if choice == "cancel" else synod.RunFailed
                with pytest.raises(ending, match="was canceled|no signal has come"):
                    runs.result(owner, timeout=PATIENCE)
            found = db.table("devices").scan_index("by-owner", owner)
            assert {serial: row["state"] for serial, row in found} == dict.fromkeys(active, "active")
            assert db.table("device-counts").get(owner) == len(active)
        listed = subprocess.check_output([*PROGRAM, "list", "owner-0-0"], env=environment, text=True)
        assert listed == "owner-0-0-camera camera active\nowner-0-0-thermostat thermostat active\n"
