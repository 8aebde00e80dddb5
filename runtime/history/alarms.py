"""How changes of alarms are written, and how their history is stored.

Each item is a record twice, as JSON: under the topic of its alarm, and under that of all alarms.
"""

from collections.abc import Iterable
from typing import Final

import msgspec

from catalog.alarms.rows import HistoryRow
from runtime.cluster.catalog import RowWrite, insert, remove, unchanged, update
from runtime.history.table import Record
from services.alarms.changes import Change

ALL_ALARMS: Final = "alarms"


def writes_of(change: Change) -> list[RowWrite]:
    """Return the row writes of a change. Inserts come first, so a reader of the feed has the actions before the
    alarm.
    """
    return [
        *map(insert, change.added),
        *map(update, change.updated),
        *map(remove, change.removed),
        *map(unchanged, change.relied_on),
    ]


def topic_of(name: str | None) -> str:
    """Return the topic of one alarm's history, or of the history of all alarms."""
    return ALL_ALARMS if name is None else f"alarm {name}"


def records_of(items: Iterable[HistoryRow], retention_s: float) -> list[Record]:
    """Return the records that store these history items."""
    return [
        Record(topic, item.key, msgspec.json.encode(item), item.at_ms / 1000 + retention_s)
        for item in items
        for topic in (topic_of(item.alarm), ALL_ALARMS)
    ]


def item_of(record: Record) -> HistoryRow:
    """The item in a record."""
    return msgspec.json.decode(record.data, type=HistoryRow)
