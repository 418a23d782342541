"""Creates and reads topics. `Transaction.publish` writes to them."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from .._encoding import Fields, decode, given, path, to_bytes
from .._errors import Conflict
from ._transport import Effect, Transport, log, polls


@dataclass(frozen=True)
class Record:
    """A committed record. `raw` is `None` for a tombstone."""

    key: bytes | None
    raw: bytes | None
    headers: dict[str, bytes | None]
    partition: int
    offset: int
    timestamp_ms: int

    @property
    def value(self) -> Any:
        return None if self.raw is None else decode(self.raw)


@dataclass(frozen=True)
class RecordPage:
    """Records, and each partition's offset for the next read."""

    records: list[Record]
    offsets: dict[int, int]


class Topic:
    """The records of `Transaction.publish` and of Kafka's producers."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport, self._path = transport, path("topics", name)

    async def create(
        self,
        *,
        partitions: int | None = None,
        replicas: int | None = None,
        configs: Mapping[str, str] | None = None,
    ) -> None:
        """Creates the topic, with Kafka's `configs`. One that exists keeps its records and settings."""
        settings = given(partitions=partitions, replicas=replicas, configs=dict(configs or {}))
        try:
            await self._transport.call(Effect.IDEMPOTENT, "PUT", self._path, settings)
        except Conflict as error:
            if error.code != "topic_exists":
                raise

    async def drop(self) -> None:
        """Deletes the topic with all its records."""
        await self._transport.call(Effect.NOT_IDEMPOTENT, "DELETE", self._path)

    async def read(
        self,
        offsets: Mapping[int, int] | None = None,
        *,
        group: str | None = None,
        from_latest: bool = False,
        limit: int = 100,
        wait: float = 0,
    ) -> RecordPage:
        """The next records, in order within each partition. It waits up to `wait` seconds for the first.

        A partition is read from its entry in `offsets`, or else from the group's offset, or else from its
        start or end. Reading does not move the group's offsets. If retention has passed them, it logs a
        warning and goes on with the oldest record.
        """
        body = given(offsets=dict(offsets or {}), group=group, limit=limit)
        body["from"] = "latest" if from_latest else "earliest"
        for seconds in polls(wait):
            page = await self._transport.call(
                Effect.NONE, "POST", f"{self._path}/consume", body | {"wait": seconds}
            )
            if skipped := page.get("skipped"):
                log.warning("retention has deleted offsets that group %s had not read: %s", group, skipped)
            if page["records"]:
                break
            body["offsets"] = page["offsets"]
        return RecordPage([_record(fields) for fields in page["records"]], _offsets(page))

    async def commit_offsets(self, group: str, offsets: Mapping[int, int]) -> None:
        """Stores where a group continues."""
        body = {"offsets": dict(offsets)}
        await self._transport.call(Effect.IDEMPOTENT, "PUT", self._path + path("groups", group), body)

    async def offsets(self, group: str) -> dict[int, int]:
        """What a group has committed."""
        return _offsets(await self._transport.call(Effect.NONE, "GET", self._path + path("groups", group)))


def _offsets(response: Fields) -> dict[int, int]:
    return {int(partition): offset for partition, offset in response["offsets"].items()}


def _record(fields: Fields) -> Record:
    def optional(value: str | Fields | None) -> bytes | None:
        return None if value is None else to_bytes(value)

    key, raw = optional(fields["key"]), optional(fields["value"])
    headers = {name: optional(value) for name, value in fields["headers"].items()}
    return Record(key, raw, headers, fields["partition"], fields["offset"], fields["timestamp_ms"])
