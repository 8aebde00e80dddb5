"""Makes sense of the pages of an item's history: what each write did, and which version counted at a time. Pure."""

import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import Final, Literal, NamedTuple, TypeAlias

from cli.base.times import TypedTime
from cli.rewinding.history.differences import Difference, differences
from datamodel.items.items import Item, decode_item
from proto.admin_pb2 import ItemHistory, ItemVersion

Event: TypeAlias = Literal["created", "changed", "unchanged", "deleted", "after_gap", "earliest"]
"""The last two are no writes: they show the item when the archive began anew, and at its earliest time."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


class Version(NamedTuple):
    """An item from a time on; None if it was absent. `time` is the text that `--put-back` takes for it."""

    time: str
    time_us: int
    event: Event
    item: Item | None
    differences: list[Difference]


class NoSuchVersion(Exception):
    """The history does not say what the item was at a time. The text says why."""


def item_of(version: ItemVersion | None) -> Item | None:
    """Return a version's item, or None if it was absent."""
    return decode_item(version.item.encode()) if version is not None and version.item else None


def described(pages: Iterable[ItemHistory]) -> Iterator[Version]:
    """Yield the versions, the newest first. Each waits for the one before it."""
    stored = chain((each for page in pages for each in page.versions), [None])
    newer_ns = 0
    version = next(stored)
    while version is not None:
        before, time_ns = next(stored), _nanoseconds(version, newer_ns)
        old, new = item_of(before), item_of(version)
        found = differences(old, new)
        event: Event
        if version.begins_window:
            event = "earliest" if before is None else "after_gap"
        elif (old is None) != (new is None):
            event = "deleted" if new is None else "created"
        else:
            event = "changed" if found else "unchanged"
        yield Version(_text_of(time_ns, newer_ns), version.time_us, event, new, found)
        newer_ns = time_ns
        version = before


def version_at(pages: Iterable[ItemHistory], at_ns: int) -> tuple[ItemVersion, ItemVersion]:
    """Return the newest version of a history since a time, and the one of that time. Raises `NoSuchVersion`."""
    newest: ItemVersion | None = None
    oldest: ItemVersion | None = None
    time_ns = 0
    for page in pages:
        if at_ns // 1000 > page.until_us and page.trouble:
            raise NoSuchVersion(page.trouble)
        for version in page.versions:
            newest, oldest = newest or version, version
            time_ns = _nanoseconds(version, time_ns)
            if time_ns <= at_ns:
                return newest, version
    hint = "" if oldest is None else f"; the next that it has is {time_of(oldest.time_us)}"
    raise NoSuchVersion(f"the table's archive does not have that time{hint}")


def check_listed(version: ItemVersion, at_ns: int, since_us: int) -> None:
    """Raise `NoSuchVersion` unless a time names a version as the list shows it.

    Between two versions of this region, a global table may have had one that never came here. `since_us` is the
    time from which the history was read.
    """
    is_cut_off = version.begins_window and version.time_us <= since_us
    if is_cut_off or at_ns > -(-version.time_us // 1000) * 10**6:
        raise NoSuchVersion(
            "the table has other regions, so this region's history does not prove what the item was at that time."
            " Give the time of a version, as the list shows it"
        )


def _nanoseconds(version: ItemVersion, newer_ns: int) -> int:
    """Return a time that is a version's own, given that of the next one, or 0.

    The writes of one log entry share their microsecond. The last has that time, as in a restore, and each one
    before it is a nanosecond older.
    """
    return min(version.time_us * 1000, newer_ns - 1) if newer_ns else version.time_us * 1000


def time_of(time_us: int) -> str:
    """Return the next whole millisecond as text."""
    return _text_of(time_us * 1000, 0)


def _text_of(time_ns: int, newer_ns: int) -> str:
    """Return a time at which a version counts, given the time of the next one, or 0.

    That is the next whole millisecond, which all commands take. If the next version has begun by then, it has as
    many more digits as it needs.
    """
    rounded_ns = -(-time_ns // 10**6) * 10**6
    is_exact = 0 < newer_ns <= rounded_ns
    seconds, nanoseconds = divmod(time_ns if is_exact else rounded_ns, 10**9)
    digits = 9 if nanoseconds % 1000 else 6 if is_exact else 3
    fraction = f"{nanoseconds:09}"[:digits]
    return f"{_EPOCH + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S}.{fraction}Z"


def nanoseconds_of(typed: str, time: TypedTime) -> int:
    """Return a time that was read from `typed`, with the digits that `read_time` drops."""
    finer = re.search(r":[0-9]{2}[.,][0-9]{3}([0-9]{1,6})", typed)
    return time.at_ms * 10**6 + (int(finer[1].ljust(6, "0")) if finer else 0)
