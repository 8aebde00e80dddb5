"""A month's sums by table or by tag, and the time for which there are none."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from services.metrics.series import DAY_S
from services.usage.holdings import BRIDGED_S, CLUSTER, HeldDay, Life, Tags
from services.usage.months import Month


class Consumed(msgspec.Struct, array_like=True):
    """The units that one router has served on one day, for a table with these tags. Stored like `HeldDay`."""

    life: Life
    tags_id: str
    read_units: float = 0.0
    write_units: float = 0.0


@dataclass(slots=True)
class Total:
    """The sums of one table, or of all tables while they had one value of a tag."""

    tables: set[Life] = field(default_factory=set)
    read_units: float = 0.0
    write_units: float = 0.0
    read_unit_seconds: int = 0
    write_unit_seconds: int = 0
    byte_seconds: float = 0.0


class Gap(NamedTuple):
    """The seconds of a day for which there is no data, and whether those are all that have passed."""

    day_s: int
    seconds: int
    is_whole: bool


class Totals:
    """Adds up the records of one month."""

    def __init__(self) -> None:
        self._parts: defaultdict[tuple[Life, str], Total] = defaultdict(
            Total
        )  # by table and tags' id
        self._counted: dict[int, HeldDay] = {}

    def add(self, record: Consumed | HeldDay) -> None:
        """Add one stored record."""
        if isinstance(record, Consumed):
            part = self._parts[record.life, record.tags_id]
            part.read_units += record.read_units
            part.write_units += record.write_units
        elif record.life == CLUSTER:
            self._counted[record.day_s] = record
        else:
            for tags_id, held in record.sums.items():
                part = self._parts[record.life, tags_id]
                part.read_unit_seconds += held.read_unit_seconds
                part.write_unit_seconds += held.write_unit_seconds
                part.byte_seconds += held.byte_seconds

    def rows(self, tag_key: str, tags: Mapping[str, Tags]) -> dict[Life | str | None, Total]:
        """Return the sums by table, or by the value of a tag; those without that tag are under None.

        Args:
            tag_key: Empty for sums by table.
            tags: The month's sets of tags, by their ids.
        """
        values = {tags_id: dict(each).get(tag_key) for tags_id, each in tags.items()}
        rows: defaultdict[Life | str | None, Total] = defaultdict(Total)
        for (life, tags_id), part in self._parts.items():
            row = rows[values.get(tags_id) if tag_key else life]
            row.tables.add(life)
            row.read_units += part.read_units
            row.write_units += part.write_units
            row.read_unit_seconds += part.read_unit_seconds
            row.write_unit_seconds += part.write_unit_seconds
            row.byte_seconds += part.byte_seconds
        return rows

    @property
    def counted_s(self) -> int:
        """The seconds of the month for which there is data."""
        return sum(map(_seconds, self._counted.values()))

    def gaps(self, month: Month, since_s: int, now_s: int) -> Iterator[Gap]:
        """Yield the days that lack data for some of the time from `since_s` on.

        In a month that has not ended, the time since the last observation lacks nothing as long as the next one
        would still count it.
        """
        last_s = max((day.until_s for day in self._counted.values()), default=month.start_s)
        last_s = max(last_s, since_s)
        is_pending = now_s < month.end_s and now_s - last_s <= BRIDGED_S
        end_s = min(last_s if is_pending else now_s, month.end_s)
        for day_s in range(month.start_s, end_s, DAY_S):
            counted_s = _seconds(self._counted[day_s]) if day_s in self._counted else 0
            missing_s = min(day_s + DAY_S, end_s) - max(day_s, since_s) - counted_s
            if missing_s > 0:
                yield Gap(day_s, missing_s, not counted_s)


def _seconds(day: HeldDay) -> int:
    return sum(held.seconds for held in day.sums.values())
