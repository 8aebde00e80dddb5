"""Decides what a batch writer sends. Each write is confirmed, still held, or handed back in an error."""

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

from quorate import errors
from quorate._client.steps import Pause, Steps, exchange, next_pause, pauses, request
from quorate._client.streams import now
from quorate._client.values import converter, plain, to_json, typed

BATCH_WRITES_MAX: Final = 25

_Key: TypeAlias = tuple[Any, ...]
_Writes: TypeAlias = dict[_Key, bytes]
"""The JSON of each `WriteRequest`, by its item's key."""
# One write can cause these, and then nothing of its batch is written. Items can be much larger as JSON.
_REFUSALS: Final = (
    errors.ValidationException,
    errors.SerializationException,
    errors.RequestEntityTooLarge,
)


class Batch:
    """The writes that a batch writer holds. A later write of an item replaces an earlier one.

    Attributes:
        is_holding: Whether somebody will flush it. If not, each write is sent at once.
    """

    def __init__(self, table: str, key_names: Sequence[str], timeout_s: float) -> None:
        self._table, self._key_names, self._timeout_s = table, key_names, timeout_s
        self._are_names_given = bool(key_names)
        self._writes: _Writes = {}
        self.is_holding = False

    def add(self, kind: str, member: str, item: Mapping[str, Any]) -> Steps:
        """Hold a `PutRequest` or `DeleteRequest`, and send the batch if it is full."""
        write = _encode({kind: {member: item}})  # at once, since the caller may change the item
        if not self._key_names:
            try:
                members = {"TableName": self._table}
                found = yield from request("DescribeTable", members, self._timeout_s)
            except errors.Error as error:
                error.unconfirmed = [_decode(write)]
                raise
            self._key_names = [each["AttributeName"] for each in found["Table"]["KeySchema"]]
        key = self._key_of(write)
        if self._are_names_given and key in self._writes:
            # If the caller has left out the sort key, these are two items, and neither may replace the other.
            try:
                yield from self.flush()
            except errors.Error as error:
                error.unconfirmed = [*error.unconfirmed, _decode(write)]
                raise
        self._writes[key] = write
        if len(self._writes) >= BATCH_WRITES_MAX or not self.is_holding:
            yield from self.flush()

    def flush(self) -> Steps:
        """Send all that is held. An `errors.Error` hands back the rest; other exceptions leave it held."""
        left, self._writes = self._writes, {}
        try:
            if refusal := (yield from self._write([*left], left, pauses(now() + self._timeout_s))):
                raise refusal
        except errors.Error as error:
            error.unconfirmed = [_decode(each) for each in left.values()]
            raise
        except BaseException:
            self._writes = left | self._writes
            raise

    def _write(self, keys: list[_Key], left: _Writes, waits: Iterator[Pause]) -> Steps:
        """Send some of the writes that are `left`, and remove the confirmed ones. Return the first refusal, if any.

        A refused batch is halved until the writes at fault are alone, so that all others are stored.
        """
        while 0 < len(keys) <= BATCH_WRITES_MAX:
            writes = b",".join(left[key] for key in keys)
            body = b'{"RequestItems":{%b:[%b]}}' % (to_json(self._table).encode(), writes)
            try:
                answer = yield from exchange("BatchWriteItem", body, self._timeout_s)
            except _REFUSALS as refusal:
                if len(keys) == 1:
                    return refusal
                break
            unprocessed = {
                self._key_of(_encode(each))
                for of_table in answer.get("UnprocessedItems", {}).values()
                for each in of_table
            }
            for key in set(keys) - unprocessed:
                del left[key]
            if keys := [key for key in keys if key in unprocessed]:
                late = errors.OutcomeUnknown(f"{len(keys)} writes were not confirmed in time")
                yield next_pause(waits, late)
        if not keys:
            return None
        half = len(keys) // 2
        first = yield from self._write(keys[:half], left, waits)
        second = yield from self._write(keys[half:], left, waits)
        return first or second

    def _key_of(self, write: bytes) -> _Key:
        """Return the key as the cluster compares it: `1` is `1.0`, but not `True`."""
        (put_or_delete,) = json.loads(write).values()
        (item,) = put_or_delete.values()
        return tuple((*item[name], plain(item[name])) for name in self._key_names)


def _encode(write: Mapping[str, Any]) -> bytes:
    return to_json(converter("WriteRequest", typed)(write)).encode()


def _decode(write: bytes) -> Any:
    return converter("WriteRequest", plain)(json.loads(write))
