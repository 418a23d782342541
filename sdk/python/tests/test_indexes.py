"""Secondary indexes. `sdk/go/index_test.go` has the same scenario."""

import pytest

import synod
from synod import Client, Index


def test_an_index_finds_old_and_new_rows_by_equality_and_range(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("synod.aio._indexes.PAGE_ROWS", 2)
    table, owner = client.table("indexed"), "a&b c"
    table.create(partitions=3)
    for number in range(8, 12):
        table.put(f"old/{number}", {"owner": owner, "seen": number})
    table.create_index("by-owner", ["owner", "/seen"])
    with pytest.raises(synod.Invalid):
        table.create_index("by-owner", "seen")
    assert table.indexes() == [Index("by-owner", ["/owner", "/seen"], True)]
    table.put("new", {"owner": owner, "seen": 9.5})
    table.put("other", {"owner": 7})

    assert list(dict(table.scan_index("by-owner", owner))) == ["old/8", "old/9", "new", "old/10", "old/11"]
    assert list(dict(table.scan_index("by-owner", owner, start=9, end=10))) == ["old/9", "new"]
    assert list(dict(table.scan_index("by-owner", owner, reverse=True, limit=2))) == ["old/11", "old/10"]
    assert list(dict(table.scan_index("by-owner", owner, prefix="n"))) == ["new"]
    assert list(table.scan_index("by-owner", 7, None)) == [("other", {"owner": 7})]

    table.drop_index("by-owner")
    with pytest.raises(synod.NotFound):
        list(table.scan_index("by-owner"))
