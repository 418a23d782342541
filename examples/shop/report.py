"""Exports the shop's orders and events, and sums them with DuckDB."""

import tempfile
from typing import NamedTuple

import duckdb

from synod.testing import Cluster

EXPORTS = {
    "orders": ("table://orders", "item,quantity,cents,state"),
    "events": ("topic://order-events", "cents,state"),
}
# The outer join makes a missing, repeated or stray payment or refund show in the sums.
SALES = """
    WITH payments AS (
        SELECT key, sum(if(state = 'paid', cents, 0)) AS paid, sum(if(state = 'refunded', cents, 0)) AS refunded
        FROM events WHERE state IN ('paid', 'refunded') GROUP BY key
    )
    SELECT item, count(*), sum(if(state = 'paid', quantity, 0)), sum(if(state = 'paid', cents, 0)),
        coalesce(sum(paid), 0), coalesce(sum(refunded), 0)
    FROM orders FULL JOIN payments USING (key)
    GROUP BY item ORDER BY item
"""


class Sales(NamedTuple):
    item: str
    orders: int
    sold: int
    cents: int
    paid_cents: int
    refund_cents: int


def sales(cluster: Cluster) -> list[Sales]:
    with tempfile.TemporaryDirectory() as directory, duckdb.connect() as sql:
        for name, (source, columns) in EXPORTS.items():
            cluster.run(
                "run", "export", source, f"--output=synod://report/{name}", f"--set=columns={columns}"
            )
            cluster.run("files", "get", f"report/{name}", directory)
            sql.read_json(f"{directory}/{name}/part-*").create_view(name)
        return [Sales(*row) for row in sql.execute(SALES).fetchall()]
