"""The description of a secondary index, and the pages of one scan of it."""

import sys
from dataclasses import dataclass
from typing import Any, TypedDict
from urllib.parse import quote, urlencode

from .._encoding import decode, given, path, to_bytes, to_json
from ._scan import PAGE_ROWS
from ._transport import Effect, Transport

IndexValue = str | int | float | bool | None


@dataclass(frozen=True)
class Index:
    name: str
    fields: list[str]  # JSON Pointers, such as "/address/city".
    ready: bool  # It has been built for all rows.


class IndexScanOptions(TypedDict, total=False):
    start: IndexValue  # The lowest value of the field that follows the equal ones.
    end: IndexValue  # That field is less than this.
    prefix: str  # Of the rows' keys. With a hash tag, only one partition is asked.
    reverse: bool
    limit: int  # The most rows in total.


class IndexScan:
    def __init__(
        self,
        transport: Transport,
        table_path: str,
        name: str,
        equal: tuple[IndexValue, ...],
        options: IndexScanOptions,
    ) -> None:
        if unknown := options.keys() - IndexScanOptions.__annotations__.keys():
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self._transport, self._path = transport, table_path + path("indexes", name, "rows")
        self.rows_left = given(**options).get("limit", sys.maxsize)
        bounds = given(**{"from": options.get("start")}, to=options.get("end"))
        reverse = "true" if options.get("reverse") else None
        self._query = given(prefix=options.get("prefix"), reverse=reverse)
        self._query |= {bound: to_json(value) for bound, value in bounds.items()}
        self._query["equal"] = [to_json(value) for value in equal]

    async def next_page(self, raw: bool) -> list[tuple[str, Any]]:
        fields = self._query | {"limit": min(self.rows_left, PAGE_ROWS)}
        query = urlencode(fields, doseq=True, quote_via=quote)
        page = await self._transport.call(Effect.NONE, "GET", f"{self._path}?{query}")
        self._query["cursor"] = page["next"]
        self.rows_left = 0 if page["next"] is None else self.rows_left - len(page["rows"])
        return [(row["key"], decode(to_bytes(row["value"]), raw)) for row in page["rows"]]
