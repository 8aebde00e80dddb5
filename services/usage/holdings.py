"""Provisioned units and bytes, summed over the time for which a table had them.

A `HeldDay` is all that is known of one table on one day, up to `until_s`. It only ever grows by the time behind
`until_s`, and is stored whole. So no second counts twice, whichever admin goes on from whichever stored state.

The structs are stored as MessagePack, and fields are only added at the end.
"""

from collections.abc import Mapping
from hashlib import sha256
from typing import Final, NamedTuple, TypeAlias

import msgspec

from catalog.tables.table_descriptions import Provisioned, TableDescription
from services.metrics.series import DAY_S
from services.usage.months import day_of

BRIDGED_S: Final = 900
"""The longest time between two observations for which the first one counts. A longer time has no data."""

Tags: TypeAlias = tuple[tuple[str, str], ...]


class Life(NamedTuple):
    """A table from its creation to its deletion. Conversions change a table's ids, but neither of these."""

    name: str
    created_ms: int


CLUSTER: Final = Life("", 0)
"""Stands for the cluster itself. It holds nothing, and its seconds are those for which all tables were counted."""


class Holding(msgspec.Struct, array_like=True, frozen=True):
    """What a table has at one moment, with its global indexes. `tags_id` is from `tags_id_of`."""

    tags_id: str = ""
    read_units: int = 0
    write_units: int = 0
    size_bytes: int = 0


class Held(msgspec.Struct, array_like=True, frozen=True):
    """A number of seconds, and the sum of a table's holdings in each of them."""

    seconds: int = 0
    read_unit_seconds: int = 0
    write_unit_seconds: int = 0
    byte_seconds: float = 0.0


class HeldDay(msgspec.Struct, array_like=True, frozen=True):
    """One day of one table.

    Attributes:
        life: The table.
        day_s: The day's first Unix second.
        until_s: The Unix second up to which the day is summed.
        holding: What the table had then; None if it was gone, or the day is closed.
        sums: By the `tags_id` that the table had at the time.
    """

    life: Life
    day_s: int
    until_s: int
    holding: Holding | None
    sums: dict[str, Held]


Days: TypeAlias = dict[tuple[int, Life], HeldDay]


def life_of(table: TableDescription) -> Life:
    """Return what identifies a table in the sums."""
    return Life(table.name, table.created_ms)


def tags_id_of(tags: Tags) -> str:
    """Return a short name for a set of tags, which may have 10 KB; empty for no tags."""
    return sha256(msgspec.msgpack.encode(tags)).hexdigest()[:24] if tags else ""


def holding_of(table: TableDescription, size_bytes: int) -> Holding:
    """Return what a table has now."""
    is_provisioned = table.billing_mode == "PROVISIONED"
    parts: tuple[Provisioned, ...] = (table, *table.global_indexes) if is_provisioned else ()
    reads, writes = sum(p.read_units for p in parts), sum(p.write_units for p in parts)
    return Holding(tags_id_of(table.tags), reads, writes, size_bytes)


def observed(days: Days, holdings: Mapping[Life, Holding], now_s: int) -> Days:
    """Return the days that change when the tables are seen with these holdings. Any other table is gone."""
    today_s, changed = day_of(now_s), Days()
    for (day_s, life), day in days.items():
        if day.holding is None or day_s >= today_s:
            continue
        changed[day_s, life] = _summed(day, now_s, None)
        if now_s - day.until_s <= BRIDGED_S and (today_s, life) not in days:
            changed[today_s, life] = HeldDay(life, today_s, today_s, day.holding, {})
    for life in holdings:
        if (today_s, life) not in days:
            changed.setdefault((today_s, life), HeldDay(life, today_s, now_s, None, {}))
    for (day_s, life), day in (days | changed).items():
        # A clock that is behind the last observer's waits for it.
        if day_s == today_s and now_s >= day.until_s and (day.holding or life in holdings):
            changed[day_s, life] = _summed(day, now_s, holdings.get(life))
    return changed


def _summed(day: HeldDay, now_s: int, then: Holding | None) -> HeldDay:
    """Return a day summed up to now, or up to its end, with the holding that follows."""
    until_s = min(now_s, day.day_s + DAY_S)
    seconds, had, sums = until_s - day.until_s, day.holding, dict(day.sums)
    if had is not None and now_s - day.until_s <= BRIDGED_S:
        held = sums.get(had.tags_id, Held())
        sums[had.tags_id] = Held(
            held.seconds + seconds,
            held.read_unit_seconds + seconds * had.read_units,
            held.write_unit_seconds + seconds * had.write_units,
            held.byte_seconds + seconds * had.size_bytes,
        )
    return HeldDay(day.life, day.day_s, until_s, then, sums)
