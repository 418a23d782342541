"""Values, paths and optional fields as the HTTP API takes them."""

import base64
import json
from enum import Enum
from typing import Any
from urllib.parse import quote

Key = str | int
Fields = dict[str, Any]

to_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


def encode(value: object) -> str | Fields:
    """Bytes are stored as they are, and everything else as JSON."""
    if not isinstance(value, bytes | bytearray):
        return to_json(value)
    try:
        return value.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(value).decode()}


def encode_key(key: Key | bytes) -> str | Fields:
    return encode(bytes(key)) if isinstance(key, bytes | bytearray | memoryview) else str(plain(key))


def plain[T](key: T) -> T | Key:
    """The value of an enum's member that is also a `str` or an `int`. JSON has that, and `str` its name."""
    if isinstance(key, Enum) and isinstance(key, str | int):
        return str.__str__(key) if isinstance(key, str) else int(key)
    return key


def to_bytes(value: str | Fields) -> bytes:
    return value.encode() if isinstance(value, str) else base64.b64decode(value["base64"])


def decode(stored: bytes, raw: bool = False) -> Any:
    try:
        return stored if raw else json.loads(stored)
    except ValueError as error:
        raise ValueError(f"the value {stored[:40]!r} is not JSON; use `raw` to get its bytes") from error


def path(*names: Key) -> str:
    if "" in names:
        raise ValueError("a name or key cannot be empty")
    if any(isinstance(name, bytes | bytearray | memoryview) for name in names):
        raise TypeError("a name or the key of a row must be text; decode the bytes first")
    # No body names these kinds, so an enum's member keeps naming the object that it has always named.
    if len(names) == 1 or names[0] not in ("locks", "counters", "channels"):
        names = tuple(map(plain, names))
    return "".join(f"/{quote(str(name), safe='')}" for name in names)


def given(**fields: object) -> Fields:
    return {name: value for name, value in fields.items() if value is not None}
