"""How much a storage node's disk can take. Whoever chooses a node for a replica asks here. Pure.

The limits are watermarks of free space, in multiples of the node's reserve (`--disk-reserve`). A node sheds
replicas below a lower one than that at which it takes them back, so no replica goes back and forth.

A split needs no room, because it copies nothing. Its parts are then shed or balanced like any other partition.
"""

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from catalog.rows import CATALOG_GROUP
from proto import control_pb2

FULL_RESERVES: Final = 1.05
"""The watermark that no replica may pass. It is above 1, because a full node stays so until it has a bit more."""
SHED_RESERVES: Final = 1.5
"""The watermark below which a node sheds replicas. That begins before it refuses writes."""
AMPLE_RESERVES: Final = 2.0
"""The watermark that a node keeps if there is a choice, and that shedding aims at."""
FREE_SHARE_MIN: Final = 0.1
"""The part of a node's capacity that balancing leaves free. Below it, the console warns of a full disk."""
TRANSFER_FACTOR: Final = 2
"""A replica is given this multiple of its size while it arrives.

The records are written once. The rest is a margin for what the size leaves out: local indexes, the stream, the
writes during the copy, and the engine's compactions.
"""


class Fullness(IntEnum):
    """Between which watermarks a disk is. Of two nodes, the one with the lower value is chosen."""

    AMPLE = 0
    TIGHT = 1
    """The node keeps its replicas, and gets more only where no other node can."""
    NEARLY_FULL = 2
    """The node also sheds replicas."""
    FULL = 3
    """No replica moves to the node, except the catalog's."""


@dataclass(frozen=True, slots=True)
class Space:
    """The free space of one storage node.

    Attributes:
        free_bytes: None if it is not known, as for a node in memory. Such a node takes anything.
        reserve_bytes: What the node keeps free.
        refused: The groups whose snapshots the node has found too large. A partition's size leaves out its local
            indexes and its stream, so only the receiver can tell.
    """

    free_bytes: int | None = None
    reserve_bytes: int = 0
    refused: frozenset[int] = frozenset()

    @property
    def fullness(self) -> Fullness:
        """How full the disk is now."""
        return self._fullness_less(0)

    @property
    def is_below_reserve(self) -> bool:
        """Whether the node itself calls its disk full."""
        return self.free_bytes is not None and self.free_bytes < self.reserve_bytes

    @property
    def bytes_to_shed(self) -> int:
        """How much must leave a nearly full disk so that it has ample space; 0 for a disk with more room."""
        if self.free_bytes is None or self.fullness < Fullness.NEARLY_FULL:
            return 0
        return int(AMPLE_RESERVES * self.reserve_bytes) - self.free_bytes

    def fullness_with(self, group: int, size: int) -> Fullness:
        """Return how full the disk gets while a replica of this group and size arrives."""
        if group in self.refused:
            return Fullness.FULL
        return self._fullness_less(TRANSFER_FACTOR * size)

    def can_take(self, group: int, size: int) -> bool:
        """Whether a replica fits at all. The catalog's may use the reserve."""
        return group == CATALOG_GROUP or self.fullness_with(group, size) < Fullness.FULL

    def can_spare(self, group: int, size: int, held_bytes: int) -> bool:
        """Whether a node that holds `held_bytes` has room for a replica that could as well stay where it is."""
        free = self.free_bytes
        return free is None or (
            self.fullness_with(group, size) is Fullness.AMPLE
            and free - size >= FREE_SHARE_MIN * (free + held_bytes)
        )

    def receiving(self, size: int) -> "Space":
        """Return the space that is left while a replica of this size is on its way to the node."""
        if self.free_bytes is None:
            return self
        return replace(self, free_bytes=self.free_bytes - TRANSFER_FACTOR * size)

    def _fullness_less(self, used_bytes: int) -> Fullness:
        if self.free_bytes is None:
            return Fullness.AMPLE
        free, reserve = self.free_bytes - used_bytes, self.reserve_bytes
        if free >= AMPLE_RESERVES * reserve:
            return Fullness.AMPLE
        if free >= SHED_RESERVES * reserve:
            return Fullness.TIGHT
        return Fullness.NEARLY_FULL if free >= FULL_RESERVES * reserve else Fullness.FULL


UNKNOWN_SPACE: Final = Space()


def space_of(report: control_pb2.NodeStatusResponse | str) -> Space:
    """Return the space that a node reports. `report` is text if the node did not answer."""
    if isinstance(report, str) or not report.HasField("free_bytes"):
        return UNKNOWN_SPACE
    return Space(report.free_bytes, report.reserve_bytes, frozenset(report.refused_groups))
