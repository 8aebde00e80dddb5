"""What a table or a global index used, and what it would have held under each plan. It knows no prices."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil, fsum
from typing import Final, NamedTuple

from catalog.tables.table_descriptions import TableDescription
from datamodel.limits import TABLE_CAPACITY_UNITS_MAX
from services.advice.replay import TARGET_PERCENT, USUAL_SCALING, Capacity, Replayed, replay

RESERVED_SHARE: Final = 0.95
"""The share of all hours in which capacity must be held to be worth reserving."""


class Span(NamedTuple):
    """Whole minutes from one Unix second up to another."""

    start_s: int
    end_s: int

    @property
    def minutes(self) -> int:
        """The number of minutes in the span."""
        return (self.end_s - self.start_s) // 60

    def since(self, unix_s: float) -> "Span":
        """Return the part of the span from the minute of `unix_s` on; at least its last minute."""
        first_s = min(int(unix_s // 60) * 60, self.end_s - 60)
        return Span(max(self.start_s, first_s), self.end_s)


@dataclass(frozen=True, slots=True)
class Held:
    """Provisioned capacity over a span: its sum, and the numbers of the minutes in which it was too little."""

    unit_hours: float
    throttled: Sequence[int] = ()


@dataclass(frozen=True, slots=True)
class SideUsage:
    """The usage of a table or index by its reads or by its writes.

    Attributes:
        consumed: Units in all.
        peak: Units per second in the busiest minute.
        scaled: What auto scaling with the usual settings would have held.
        reserved_units: The part of that which is worth reserving.
        unreserved_unit_hours: What it would have held above that part.
        present: What the present settings would have held; None on demand.
        is_scaled: Whether these settings include a scaling policy.
    """

    consumed: float
    peak: float
    scaled: Held
    reserved_units: float
    unreserved_unit_hours: float
    present: Held | None
    is_scaled: bool

    @property
    def needed_units(self) -> float:
        """The fixed capacity of which the peak uses the target's share."""
        return max(self.peak * 100 / TARGET_PERCENT, 1)

    @property
    def whole_units(self) -> int:
        """`needed_units` as a whole number that a table can be provisioned with."""
        return ceil(round(self.needed_units, 6))


@dataclass(frozen=True, slots=True)
class PartUsage:
    """The usage of a global index, or of the table itself (no name) with its local indexes."""

    index_name: str
    reads: SideUsage
    writes: SideUsage


@dataclass(frozen=True, slots=True)
class TableUsage:
    """The usage of a table over a span. Its own part comes first; bytes and items are the current totals."""

    table: TableDescription
    span: Span
    parts: Sequence[PartUsage]
    size_bytes: int
    item_count: int
    ceilings: tuple[int, int] = (TABLE_CAPACITY_UNITS_MAX, TABLE_CAPACITY_UNITS_MAX)
    """The most read and write units that the quotas allow the table, and each of its indexes."""

    @property
    def sides(self) -> list[SideUsage]:
        """Reads and writes of all parts."""
        return [side for part in self.parts for side in (part.reads, part.writes)]


def part_usage(
    index_name: str,
    span: Span,
    consumed: tuple[Sequence[float], Sequence[float]],
    present: tuple[Capacity, Capacity] | None,
) -> PartUsage:
    """Work out the usage of a part.

    Args:
        index_name: Empty for the table itself.
        span: When.
        consumed: Read units and write units in each of its minutes.
        present: The part's capacity for reads and for writes; None on demand.
    """
    rates = [[units / 60 for units in side] if any(side) else [0] for side in consumed]
    scaled = replay([(side, USUAL_SCALING) for side in rates], span.start_s)
    held = present and replay(list(zip(rates, present, strict=True)), span.start_s)
    reads, writes = (
        _side_usage(
            span,
            rates[side],
            scaled[side],
            _held(held[side], span) if held else None,
            present is not None and not isinstance(present[side], int),
        )
        for side in (0, 1)
    )
    return PartUsage(index_name, reads, writes)


def _held(replayed: Replayed, span: Span) -> Held:
    """Sum up a replay over the span. An idle side is replayed as one minute, which stands for all."""
    mean = sum(replayed.units) / len(replayed.units)
    return Held(mean * span.minutes / 60, replayed.throttled)


def _side_usage(
    span: Span, rates: Sequence[float], scaled: Replayed, present: Held | None, is_scaled: bool
) -> SideUsage:
    hours = [scaled.units[first : first + 60] for first in range(0, len(scaled.units), 60)]
    means = sorted(sum(hour) / len(hour) for hour in hours)
    reserved = means[len(means) - ceil(len(means) * RESERVED_SHARE)]
    beyond = fsum(max(sum(hour) - reserved * len(hour), 0) for hour in hours) / 60
    return SideUsage(
        fsum(rates) * 60, max(rates), _held(scaled, span), reserved, beyond, present, is_scaled
    )
