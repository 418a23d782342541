"""Checks that each step has changed its rows and published its event exactly once."""

from collections import Counter, defaultdict

import synod

# By the state in which no step is due.
HISTORIES = {
    "held": ["held"],
    "expired": ["held", "expired"],
    "paid": ["held", "placed", "paid"],
    "refunded": ["held", "placed", "paid", "returned", "refunded"],
}


def differences(db: synod.Client, first_stock: dict[str, int], promised: dict[str, str] | None) -> list[str]:
    """There are some while steps are under way. `promised` has the states that customers expect, by ID."""
    counts = db.queue("order-steps").counts()
    found = [f"{counts[state]} steps are {state}" for state in ("ready", "running", "dead") if counts[state]]
    if any(task.attempt for task in db.queue("order-steps").tasks("later", 1000)):
        found.append("a step waits for another attempt")
    rows = [row for table in ("holds", "orders") for _, row in db.table(table).scan()]
    events = histories(db)
    states = dict.fromkeys(events, "expired") | {row["id"]: row["state"] for row in rows}
    for id in states | (promised or {}):
        state = states.get(id, "absent")
        if events[id] != HISTORIES.get(state):
            found.append(f"{id} is {state}, and its events are {events[id]}")
        if promised is not None and promised.get(id) != state:
            found.append(f"{id} is {state}, but its customer expects {promised.get(id)}")
    stock, spent = Counter(first_stock), Counter[str]()
    for row in rows:
        if row["state"] != "refunded":
            stock[row["item"]] -= row["quantity"]
        if row["state"] == "paid":
            spent[row["customer"]] += row["cents"]
    for table, expected in ("stock", stock), ("spent", spent):
        if Counter(stored := dict(db.table(table).scan())) != expected:
            found.append(f"the table {table} has {stored} instead of {dict(expected)}")
    return found


def histories(db: synod.Client) -> defaultdict[str, list[str]]:
    states, offsets = defaultdict(list), None
    while (page := db.topic("order-events").read(offsets, limit=1000)).records:
        for record in page.records:
            states[record.value["id"]].append(record.value["state"])
        offsets = page.offsets
    return states
