"""Bounds the median of several clocks, of which some are read inexactly and some not at all. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from math import inf
from typing import Final, NamedTuple

ZONES_MIN: Final = 3
"""The fewest zones that can outvote one. In a cluster with fewer, each storage node has a vote."""


class Interval(NamedTuple):
    """The bounds of a clock's reading, in seconds. An infinite bound is not known."""

    low: float
    high: float

    def nearest_to(self, value: float) -> float:
        """Return the value if it lies within the bounds, and otherwise the nearer bound."""
        return min(max(value, self.low), self.high)


UNKNOWN: Final = Interval(-inf, inf)


def median(readings: Collection[Interval], voters: int = 0) -> Interval:
    """Return bounds for the median of `voters` clocks, or of all that were read if those are more.

    A majority of the clocks has reached the lower bound, and a majority has not passed the upper one. A clock that
    was not read may show anything. So two of three clocks place the median between them, and one tells nothing.
    """
    majority = max(voters, len(readings)) // 2 + 1
    if len(readings) < majority:
        return UNKNOWN
    return Interval(
        sorted(each.low for each in readings)[-majority],
        sorted(each.high for each in readings)[majority - 1],
    )


def median_of_zones(
    readings: Iterable[tuple[str, Interval]], catalog_zones: Collection[str]
) -> Interval:
    """Return bounds for the cluster's time. A zone has one vote, since its machines may share a time server.

    Args:
        readings: The zone and the clock of each storage node that was read.
        catalog_zones: The zone of each of the catalog's replicas. They tell how many votes there are at least, so
            that a node which hears nobody does not take itself for the majority. Empty if they are not known.
    """
    if not catalog_zones:
        return UNKNOWN
    if len(set(catalog_zones)) < ZONES_MIN:
        return median([reading for _, reading in readings], len(catalog_zones))
    by_zone = defaultdict(list)
    for zone, reading in readings:
        by_zone[zone].append(reading)
    return median([median(each) for each in by_zone.values()], ZONES_MIN)
