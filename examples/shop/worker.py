"""Takes payments, makes refunds and releases expired holds.

A task can run twice, but each step commits together with its task's success. So its additions happen once.
"""

import argparse
import signal
import threading
import time
from contextlib import suppress

import synod


class Steps:
    def __init__(self, db: synod.Client, bank_seconds: float) -> None:
        self.db, self.bank_seconds = db, bank_seconds

    def run(self, task: synod.Task) -> None:
        {"held": self.release, "placed": self.pay, "returned": self.refund}[task.payload["state"]](task)

    def release(self, task: synod.Task) -> None:
        hold = task.payload | {"state": "expired"}
        # The deletion keeps out an order even if this task runs just before the row's deadline.
        step = synod.Transaction().when_absent("orders", hold["id"]).delete("holds", hold["id"])
        step.add("stock", hold["item"], hold["quantity"])
        with suppress(synod.ConditionFailed):  # The hold has become an order.
            self.db.commit(step.publish("order-events", hold, key=hold["id"]).finish(task))

    def pay(self, task: synod.Task) -> None:
        order = task.payload | {"state": "paid"}
        self.call_bank()
        step = synod.Transaction().put("orders", order["id"], order)
        step.add("spent", order["customer"], order["cents"])
        self.db.commit(step.publish("order-events", order, key=order["id"]).finish(task))

    def refund(self, task: synod.Task) -> None:
        order = task.payload | {"state": "refunded"}
        self.call_bank()
        step = synod.Transaction().put("orders", order["id"], order)
        step.add("spent", order["customer"], -order["cents"]).add("stock", order["item"], order["quantity"])
        self.db.commit(step.publish("order-events", order, key=order["id"]).finish(task))

    def call_bank(self) -> None:
        """This can happen in each attempt. A real bank would get the task's ID as its idempotency key."""
        time.sleep(self.bank_seconds)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bank-seconds", type=float, default=0.02, help="how long the bank takes")
    bank_seconds, stop = parser.parse_args().bank_seconds, threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    with synod.Client() as db:
        db.queue("order-steps").work(Steps(db, bank_seconds).run, stop=stop)
