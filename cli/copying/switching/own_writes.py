"""The marks of the writes that a replicator sends to the old side, by which their records are told from others.

Marks are stored before their writes are sent, together with the positions in the old stream. So a later run can
explain the records behind those positions too.
"""

import threading
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final

import msgspec

from cli.client.definitions import Members
from cli.copying.comparing.canonical import canonical_item, digest_of
from cli.copying.following.changes import Record
from cli.copying.following.unanswered import ARRIVAL_S_MAX

MARK_BYTES: Final = 8
KEPT_MAX: Final = 500_000
"""Bounds the memory for writes that leave no record, because they change nothing. The oldest are dropped."""
STORED_MAX: Final = 10_000
"""So many marks are stored beside those of the writes that are under way. They share an item with the positions."""


def mark_of(members: Mapping[str, Members], *, is_deletion: bool) -> bytes:
    """Return what is equal for a write and for its record. `members` are the item, or the key of a deletion."""
    return bytes([is_deletion]) + digest_of(canonical_item(members))[: MARK_BYTES - 1]


def mark_of_request(request: msgspec.Raw) -> bytes:
    """Return the mark of a member of BatchWriteItem."""
    members = msgspec.json.decode(request)
    if "PutRequest" in members:
        return mark_of(members["PutRequest"]["Item"], is_deletion=False)
    return mark_of(members["DeleteRequest"]["Key"], is_deletion=True)


def image_of(record: Record) -> Members | None:
    """Return the item that a record has written, or the key that it has deleted. None if it does not tell."""
    change = record.dynamodb
    return change.keys if record.event_name == "REMOVE" else msgspec.json.decode(change.new_image)


def split(stored: bytes) -> list[bytes]:
    """Return the marks that `OwnWrites.stored` has joined."""
    return [stored[at : at + MARK_BYTES] for at in range(0, len(stored), MARK_BYTES)]


@dataclass(slots=True)
class _Sent:
    """Writes with one mark: the records that they may still leave, how many are under way, and the last time."""

    records: int = 0
    under_way: int = 0
    at: float = 0.0


class OwnWrites:
    """The marks of one table. Threads share it. Times are Unix seconds.

    Attributes:
        changes: Grows whenever a write begins or ends.
    """

    def __init__(self) -> None:
        self.changes = 0
        self._lock = threading.Lock()
        self._sent: dict[bytes, _Sent] = {}  # the one that was used last comes last
        self._under_way: set[bytes] = set()

    def add(self, marks: Iterable[bytes], now: float) -> None:
        """Note attempts that have been made, and that may each leave a record."""
        self._change(marks, now, records=1, under_way=0)

    def begin(self, marks: Iterable[bytes], now: float) -> None:
        """Note writes that are about to be sent."""
        self._change(marks, now, records=1, under_way=1)

    def end(self, marks: Iterable[bytes], now: float) -> None:
        """Note that such writes have been answered."""
        self._change(marks, now, records=0, under_way=-1)

    def take(self, mark: bytes, *, is_image: bool = True) -> bool:
        """Return whether a write explains a record, by the mark of its image or else of the item as it is now.

        A write explains one image. The item may be what several records have led to.
        """
        with self._lock:
            sent = self._sent.get(mark)
            if sent is None or (is_image and not sent.records):
                return False
            sent.records = max(sent.records - 1, 0)
            return True

    def stored(self, read_until: float) -> tuple[bytes, bool]:
        """Return the marks whose records may lie ahead of a reader, and whether a write is under way."""
        with self._lock:
            marks: list[bytes] = []
            for mark, sent in reversed(self._sent.items()):
                if sent.at < read_until or len(marks) >= STORED_MAX:
                    break
                marks += [mark] * (0 if sent.under_way else sent.records)
            marks += (mark for mark in self._under_way for _ in range(self._sent[mark].records))
            return b"".join(marks), bool(self._under_way)

    def forget(self, read_until: float) -> None:
        """Drop the writes whose records a reader has passed, or that can no longer arrive."""
        with self._lock:
            oldest = set(islice(self._sent, max(len(self._sent) - KEPT_MAX, 0)))
            self._sent = {
                mark: sent
                for mark, sent in self._sent.items()
                if sent.under_way
                or (
                    mark not in oldest
                    and sent.at >= read_until - (ARRIVAL_S_MAX if sent.records else 0)
                )
            }

    def _change(self, marks: Iterable[bytes], now: float, *, records: int, under_way: int) -> None:
        with self._lock:
            self.changes += 1
            for mark in marks:
                sent = self._sent[mark] = self._sent.pop(mark, _Sent())
                sent.records += records
                sent.under_way += under_way
                sent.at = now
                (self._under_way.add if sent.under_way else self._under_way.discard)(mark)
