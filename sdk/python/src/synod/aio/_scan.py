"""Reads the pages of one scan."""

import sys
from typing import Any, Literal, TypedDict
from urllib.parse import parse_qsl, quote, urlencode

from .._encoding import Fields, Key, decode, given, plain, to_bytes
from .._errors import Invalid
from ._transport import Effect, Transport

PAGE_ROWS = 1000


class ScanOptions(TypedDict, total=False):
    prefix: str
    # "text" compares the bounds by bytes, and "id" selects only numeric keys. By default, digits are an ID.
    bounds: Literal["id", "text"]
    reverse: bool  # `start` is still the lower bound.
    limit: int  # The most rows in total.


class Scan:
    def __init__(
        self, transport: Transport, path: str, start: Key | None, end: Key | None, options: ScanOptions
    ) -> None:
        if unknown := options.keys() - ScanOptions.__annotations__.keys():
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self._transport, self._path, start, end = transport, path, plain(start), plain(end)
        self.rows_left = given(**options).get("limit", sys.maxsize)
        reverse = "true" if options.get("reverse") else None
        newer = given(prefix=plain(options.get("prefix")), bounds=options.get("bounds"), reverse=reverse)
        # A node of 0.3.0 has no cursor.
        self._cursor_name = "cursor" if newer else "from"
        self._query = given(**{"from": start}, to=end, **newer)
        self._selection = given(**{"from": start}, to=end, **options)

    def selection(self) -> Fields:
        """The same scan in a transaction's condition, with its keys spelled as in the query."""
        keys = {name: plain(key) for name, key in self._selection.items() if name in ("from", "to", "prefix")}
        return self._selection | dict(parse_qsl(urlencode(keys), keep_blank_values=True))

    async def next_page(self, raw: bool) -> list[tuple[str, Any]]:
        try:
            page = await self._read()
        except Invalid:
            # Only IDs sort before an integer. A node of 0.3.0 refuses `bounds`, so they are not sent at first.
            if "bounds" in self._query or not isinstance(self._query.get("to"), int):
                raise
            self._query["bounds"] = "id"
            page = await self._read()
        self._query[self._cursor_name] = page["next"]
        self.rows_left = 0 if page["next"] is None else self.rows_left - len(page["rows"])
        return [(row["key"], decode(to_bytes(row["value"]), raw)) for row in page["rows"]]

    async def _read(self) -> Fields:
        query = urlencode(self._query | {"limit": min(self.rows_left, PAGE_ROWS)}, quote_via=quote)
        return await self._transport.call(Effect.NONE, "GET", f"{self._path}/rows?{query}")
