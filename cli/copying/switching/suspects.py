"""Judges the records of the old side's stream while it is followed back.

The key of a record that no write of the replicator explains is a suspect. It is cleared if nothing is lost by going
on: `compare --repair` has replaced the item, the write has been repeated at the new side, or both sides have the
same item. Nothing is written back meanwhile, so the replicator cannot make the sides equal by overwriting it.

A record without a new image is judged by the item that the old table has now.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from cli.client.definitions import Members
from cli.client.endpoints import Endpoint
from cli.client.replicator_state import Key
from cli.copying.comparing.reading import BATCH_KEYS, Table
from cli.copying.comparing.repairing import MARK
from cli.copying.following.changes import KeyValue, Record, value_of
from cli.copying.switching.own_writes import OwnWrites, image_of, mark_of

REPAIR_S: Final = 60.0
"""A write that follows a repair's mark within this time is taken for the repair's. A killed repair leaves it."""


def read_items(table: Table, keys: Iterable[Key]) -> dict[KeyValue, Members | None]:
    """Return the item, or None, for some keys, which may be repeated. Raises `CommandFailed` or `Stopped`."""
    values = {table.key_of(key): value_of(key) for key in keys}
    texts, items = list(values), dict[KeyValue, Members | None].fromkeys(values.values())
    for at in range(0, len(texts), BATCH_KEYS):
        items |= {values[key]: item for key, item, _ in table.get(texts[at : at + BATCH_KEYS])}
    return items


def _mark(key: Key, item: Members | None) -> bytes:
    return mark_of(item or key, is_deletion=item is None)


@dataclass(slots=True)
class _Suspect:
    """A key, with the mark and the time of its last unexplained record."""

    key: Key
    mark: bytes
    at: float
    has_image: bool
    is_overwritten: bool = False


class Suspects:
    """The suspects of one table. Methods raise `CommandFailed` or `Stopped`."""

    def __init__(
        self, new: Endpoint, old: Endpoint, names: tuple[str, str], own: OwnWrites, since: float
    ) -> None:
        """Create it; `names` are the table's at the new and the old side. Records before `since` do not count."""
        self._new, self._new_name = new, names[0]
        self._old = Table(old, names[1])
        self._own, self._since = own, since
        self._suspects: dict[KeyValue, _Suspect] = {}
        # For each item that a repair has marked: when, and the mark of what it was before.
        self._repairs: dict[KeyValue, tuple[float, bytes]] = {}

    def __len__(self) -> int:
        return len(self._suspects)

    def judge(self, records: list[Record]) -> None:
        """Note the next records of the old stream."""
        images = [
            (each, image_of(each))
            for each in records
            if each.dynamodb.approximate_creation_date_time >= self._since
        ]
        items = read_items(self._old, (each.dynamodb.keys for each, image in images if not image))
        for record, image in images:
            value = value_of(record.dynamodb.keys)
            if record.is_expiry:
                # The item of an earlier record may have been read after this, and so have looked deleted.
                if value in self._suspects and not self._suspects[value].has_image:
                    del self._suspects[value]
            elif image:
                self._judge(record, None if record.event_name == "REMOVE" else image, True)
            else:
                self._judge(record, items[value], False)

    def settle(self, reported_until: float) -> list[Key]:
        """Return the keys of the suspects that cannot be cleared, and forget all.

        A write that the replicator has overwritten leaves the sides equal. It counts unless it has been reported.
        """
        suspects, self._suspects = self._suspects, {}
        return list(self._strays(suspects, reported_until)) if suspects else []

    def _strays(self, suspects: dict[KeyValue, _Suspect], reported_until: float) -> Iterator[Key]:
        keys = [each.key for each in suspects.values()]
        new_items = read_items(Table(self._new, self._new_name), keys)
        old_items = read_items(self._old, keys)
        for value, each in suspects.items():
            at_new, at_old = (_mark(each.key, items[value]) for items in (new_items, old_items))
            is_lost = each.is_overwritten and each.at > reported_until
            if at_new != each.mark and (at_new != at_old or is_lost):
                yield each.key

    def _judge(self, record: Record, item: Members | None, has_image: bool) -> None:
        key, at = record.dynamodb.keys, record.dynamodb.approximate_creation_date_time
        value, mark = value_of(key), _mark(key, item)
        marked_at, unmarked = self._repairs.pop(value, (0.0, b""))
        if self._own.take(mark, is_image=has_image):
            if value in self._suspects:
                self._suspects[value].is_overwritten = True
        elif item and MARK in item and not (unmarked and has_image):
            before = {name: each for name, each in item.items() if name != MARK}
            self._repairs[value] = at, _mark(key, before if len(before) > len(key) else None)
        elif not unmarked or at > marked_at + REPAIR_S or (item and MARK in item):
            self._suspects[value] = _Suspect(key, mark, at, has_image)
        elif mark != unmarked:  # else the repair has failed, and only taken its mark off
            self._suspects.pop(value, None)
