"""Devices with their owners, and the workflow that onboards them: devices.py setup|work|list OWNER"""

import sys
from functools import partial
from typing import Any

import synod

MODELS = {"thermostat", "camera"}
REBOOT_SECONDS = 1


def onboard(run: synod.Run, request: dict[str, Any]) -> list[str]:
    """Registers an owner's devices, and returns those that have become active."""
    owner, models = request["owner"], request["devices"]
    registered = run.step("register", partial(register, owner, models))
    try:
        run.receive("confirmed", timeout=request.get("seconds", 24 * 3600))
    except TimeoutError, synod.RunCanceled:
        run.step("unregister", partial(unregister, owner, registered))
        raise

    children = [run.child(serial, "provision", serial) for serial in registered]
    active, failed = [], []
    for child in children:
        try:
            active.append(run.join(child))
        except synod.RunFailed:
            failed.append(child.name)
    run.step("unregister failed", partial(unregister, owner, failed))
    return active


def provision(run: synod.Run, serial: str) -> str:
    run.step("install firmware", partial(install_firmware, serial))
    run.sleep("reboot", REBOOT_SECONDS)
    run.step("activate", partial(activate, serial))
    return serial


def register(owner: str, models: dict[str, str], txn: synod.Scope) -> list[str]:
    free = [serial for serial in models if txn.get("devices", serial) is None]
    for serial in free:
        txn.put("devices", serial, {"owner": owner, "model": models[serial], "state": "registered"})
    txn.add("device-counts", owner, len(free))
    return free


def unregister(owner: str, serials: list[str], txn: synod.Scope) -> None:
    for serial in serials:
        txn.delete("devices", serial)
    txn.add("device-counts", owner, -len(serials))


def install_firmware(serial: str, txn: synod.Scope) -> None:
    # A call to the device would go here. It may be repeated after a crash.
    if (model := txn.get("devices", serial)["model"]) not in MODELS:
        raise synod.PermanentFailure(f"there is no firmware for a {model}")


def activate(serial: str, txn: synod.Scope) -> None:
    txn.put("devices", serial, txn.get("devices", serial) | {"state": "active"})


def main() -> None:
    db = synod.Client()
    devices = db.table("devices")
    match sys.argv[1:]:
        case ["setup"]:
            devices.create()
            devices.create_index("by-owner", "owner")
            db.table("device-counts").create()
        case ["work"]:
            db.workflows("onboarding").work({"onboard": onboard, "provision": provision}, ttl=3)
        case ["list", owner]:
            for serial, device in devices.scan_index("by-owner", owner):
                print(serial, device["model"], device["state"])
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
