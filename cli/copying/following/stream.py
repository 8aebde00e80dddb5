"""The calls to one stream: listing its shards, and reading a page from a position."""

import re
from functools import partial
from typing import Final, NamedTuple

import msgspec

from cli.base.failures import Stopped
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.client.replicator_state import ShardPosition
from cli.copying.following.changes import Record
from cli.copying.following.failures import START_OVER, StreamChanged
from cli.copying.following.lineage import OLDEST, Listed

DESCRIBE_PAUSE_S: Final = 0.2
"""Between two pages of a listing. DescribeStream allows ten calls a second, and half are left to other readers."""
TRIMMED: Final = "TrimmedDataAccessException"
NOT_FOUND: Final = "ResourceNotFoundException"
BARE_ERROR: Final = "HTTP 500"
_TIME_IN_ID: Final = re.compile(r"shardId-([0-9]{20})-")


class Listing(NamedTuple):
    """A stream's status, the time at which it was switched on, and its shards."""

    status: str
    created_at: float
    shards: list[Listed]


class Page(msgspec.Struct, rename="pascal"):
    """An answer of GetRecords. The last one of a closed shard has no iterator, and may have records."""

    records: list[Record] = []
    next_shard_iterator: str | None = None


class _Iterator(msgspec.Struct, rename="pascal"):
    shard_iterator: str


class Stream:
    """One stream of the source. Threads can share it. All methods raise `CommandFailed` or `Stopped`."""

    def __init__(self, source: Endpoint, arn: str) -> None:
        self._client = source.streams()
        self._arn = arn

    def describe(self, after: str = "") -> Members:
        """Return the description with one page of shards. Raises `StreamChanged` if the stream is gone."""
        request = {"StreamArn": self._arn} | ({"ExclusiveStartShardId": after} if after else {})
        try:
            found: Members = self._client.call("DescribeStream", request)["StreamDescription"]
        except Refused as refusal:
            if refusal.code == NOT_FOUND:
                raise StreamChanged(f"the stream {self._arn} is gone. {START_OVER}") from None
            raise
        return found

    def list_shards(self) -> Listing:
        """Return all pages of the description. The status is that of the first, so no shard is newer than it."""
        first = page = self.describe()
        shards = []
        while True:
            now = self._client.timing.now_s()
            shards += [listed(shard, now) for shard in page.get("Shards") or ()]
            if not page.get("LastEvaluatedShardId"):
                return Listing(first["StreamStatus"], created_at(first), shards)
            if self._client.timing.wait(self._client.stop, DESCRIBE_PAUSE_S):
                raise Stopped
            page = self.describe(page["LastEvaluatedShardId"])

    def has_shard(self, shard_id: str) -> bool:
        """Return whether a shard can still be read."""
        try:
            self.oldest(shard_id)
        except Refused as refusal:
            if refusal.code in (NOT_FOUND, TRIMMED):
                return False
            raise
        return True

    def oldest(self, shard_id: str) -> str:
        """Return an iterator at a shard's oldest record, whatever has been trimmed before it."""
        return self._iterator(shard_id, "TRIM_HORIZON")

    def iterator(self, shard_id: str, position: ShardPosition, replay_from: float) -> str:
        """Return an iterator at a position. Where it can, it asks in a way that fails if records were trimmed."""
        if position.after:
            return self._iterator(shard_id, "AFTER_SEQUENCE_NUMBER", SequenceNumber=position.after)
        try:
            if not position.first:
                return self._iterator_at(shard_id, replay_from)
            if position.first != OLDEST:
                return self._iterator(shard_id, "AT_SEQUENCE_NUMBER", SequenceNumber=position.first)
        except Refused as refusal:
            # Emulators lack AT_TIMESTAMP. To begin earlier is only slower.
            if refusal.code not in ("ValidationException", BARE_ERROR):
                raise
        return self.oldest(shard_id)

    def read(self, iterator: str) -> Page:
        """Return the page at an iterator."""
        page: Page = self._client.call("GetRecords", {"ShardIterator": iterator}, Page)
        return page

    def _iterator_at(self, shard_id: str, at: float) -> str:
        new_iterator = partial(self._iterator, shard_id, "AT_TIMESTAMP", Timestamp=int(at))
        if not self._client.is_aws:
            # moto gives such an iterator out, and fails each read with it, which would be retried for ever.
            request = {"ShardIterator": new_iterator(), "Limit": 1}
            self._client.call("GetRecords", request, Page, permanent=(BARE_ERROR,))
        return new_iterator()

    def _iterator(self, shard_id: str, kind: str, **place: object) -> str:
        request = {"StreamArn": self._arn, "ShardId": shard_id, "ShardIteratorType": kind, **place}
        answer: _Iterator = self._client.call("GetShardIterator", request, _Iterator)
        return answer.shard_iterator


def listed(shard: Members, now: float) -> Listed:
    """Read a shard of DescribeStream's answer. Its id says when it was opened, by a clock that may be ahead."""
    numbers, opened = shard.get("SequenceNumberRange") or {}, _TIME_IN_ID.match(shard["ShardId"])
    return Listed(
        shard["ShardId"],
        shard.get("ParentShardId") or "",
        numbers.get("StartingSequenceNumber") or "",
        bool(numbers.get("EndingSequenceNumber")),
        min(int(opened[1]) / 1000, now) if opened else 0.0,
    )


def created_at(description: Members) -> float:
    """Return the time at which a described stream was switched on."""
    return float(description.get("CreationRequestDateTime") or 0)
