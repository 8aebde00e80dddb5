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
    newer_us = 0
    version = next(stored)
    while version is not None:
        before = next(stored)
        old, new = item_of(before), item_of(version)
        found = differences(old, new)
        event: Event
        if version.begins_window:
            event = "earliest" if before is None else "after_gap"
        elif old is None or new is None:
            event = "deleted" if new is None else "created"
        else:
            event = "changed" if found else "unchanged"
        yield Version(time_of(version.time_us, newer_us), version.time_us, event, new, found)
        newer_us = version.time_us
        version = before


def version_at(pages: Iterable[ItemHistory], at_us: int) -> tuple[ItemVersion, ItemVersion]:
    """Return the newest version of a history since a time, and the one of that time. Raises `NoSuchVersion`."""
    newest: ItemVersion | None = None
    oldest: ItemVersion | None = None
    for page in pages:
        if at_us > page.until_us and page.trouble:
            raise NoSuchVersion(page.trouble)
        for version in page.versions:
            newest, oldest = newest or version, version
            if version.time_us <= at_us:
                return newest, version
    hint = "" if oldest is None else f"; the next that it has is {time_of(oldest.time_us)}"
    raise NoSuchVersion(f"the table's archive does not have that time{hint}")


def time_of(time_us: int, newer_us: int = 0) -> str:
    """Return a time at which a version counts, given the time of the next one.

    That is the next whole millisecond, which all commands take. If the next version has begun by then, it is the
    exact microsecond.
    """
    rounded_us = -(-time_us // 1000) * 1000
    is_exact = 0 < newer_us <= rounded_us
    moment = _EPOCH + timedelta(microseconds=time_us if is_exact else rounded_us)
    text = moment.isoformat(timespec="microseconds" if is_exact else "milliseconds")
    return text.replace("+00:00", "Z")


def microseconds_of(typed: str, time: TypedTime) -> int:
    """Return a time that was read from `typed`, with the microseconds that `read_time` drops."""
    finer = re.search(r":[0-9]{2}[.,][0-9]{3}([0-9]{1,3})", typed)
    return time.at_ms * 1000 + (int(finer[1].ljust(3, "0")) if finer else 0)
