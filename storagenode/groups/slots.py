"""Which partitions share a group, by load (pure).

A log entry costs about the same whatever is in it, so one group under one leader is cheapest. That holds until the
leader's node has no CPU left. Only then is a group divided, so that the control plane has a leadership to move.
A node's CPU is the core of its loop, or its container's limit if it reaches that first.
"""

from collections.abc import Collection, Mapping
from typing import Final

from storagenode.groups.generations import ALONE

BUSY: Final = 0.85
"""Share of its CPU from which a node counts as full."""
SPARE: Final = 0.65
"""Share of its CPU up to which a node can take on a leadership. A follower stores all that its leader does, which
can take more than half of the leader's CPU. The admin moves a leadership across the gap to `BUSY`.
"""
CALM: Final = 0.3
"""Share of their CPU below which all three nodes must be for one of them to lead everything."""
WARM_UNITS_S: Final = 300.0
"""Units per second below which a partition is never hot."""
MOVES_MAX: Final = 32
"""Maximum partitions that change their group at once."""


def units_of(read_units_s: float, write_units_s: float) -> float:
    """Return a partition's load on its leader: a write unit counts as three read units."""
    return read_units_s + 3 * write_units_s


def divide(
    units: Mapping[int, float], others_units: float, busy: Collection[float], free_slot: int | None
) -> dict[int, int]:
    """Return new slots, by partition, for a group whose leader's node is full.

    A partition with more than half of the load gets a group of its own. Otherwise up to half of the load goes to a
    free slot. Nothing moves if no other member has CPU to spare, or if the node has another leadership to give
    away.

    Args:
        units: Load of each partition of the group.
        others_units: Load of all else that the node leads.
        busy: Share of its CPU that each other member uses.
        free_slot: A slot without partitions, if there is any.
    """
    total = sum(units.values())
    if total < WARM_UNITS_S or others_units > total / 2 or min(busy, default=1.0) > SPARE:
        return {}
    ranked = sorted((p for p in units if units[p] > 0), key=lambda p: (-units[p], p))
    hottest = units[ranked[0]]
    if hottest > total / 2:
        return {ranked[0]: ALONE} if hottest < 0.9 * total else {}
    if free_slot is None:
        return {}
    moves: dict[int, int] = {}
    moved = 0.0
    for partition in ranked:
        if moved + units[partition] <= total / 2 and len(moves) < MOVES_MAX:
            moves[partition] = free_slot
            moved += units[partition]
    return moves


def stays_alone(units: float, busy: Collection[float]) -> bool:
    """Whether a partition that has left a shared group is still too hot for one; `busy` of all its nodes."""
    return units >= WARM_UNITS_S and not is_calm(busy)


def is_calm(busy: Collection[float]) -> bool:
    """Whether partitions of other slots can return to the first; `busy` has the loads of all three nodes."""
    return max(busy) < CALM
