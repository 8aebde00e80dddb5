"""How much more a storage node can take, and when its disk is full."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import ceil
from statistics import median
from typing import Final

from datamodel.formatting import duration, size
from services.advice.commands import Commands
from services.advice.findings import Finding

BUSY_SHARE: Final = 0.99
"""The quantile of a node's load measurements that counts as its high load."""
BUSY_MAX: Final = 2 / 3
"""Maximum advisable load of a node: when one of three zones is lost, the others get half as much again."""
BUSY_MEASUREMENTS_MIN: Final = 15
TREND_HOURS_MIN: Final = 4
"""Minimum hours with measurements from which a disk's growth rate is computed."""
FULL_SOON_S: Final = 30 * 86_400
FULL_URGENT_S: Final = 7 * 86_400
FREE_BYTES_MIN: Final = 1 << 30
"""Minimum free space on a disk. Compaction and snapshots need it, however slowly the data grows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Headroom:
    """The spare CPU and disk capacity of a storage node. Unknown values are None.

    Attributes:
        name: The node's name.
        busy: Its high load, as a share of the one core that its loop can use.
        measurements: The number of measurements behind `busy`.
        stored_bytes, free_bytes: Its data, and the free space on its disk, as last known.
        growth_bytes_day: How fast the free space shrinks; negative if it grows.
        full_in_s: The time until the disk is full at this rate; None also if free space does not shrink.
    """

    name: str
    busy: float | None
    measurements: int
    stored_bytes: int | None
    free_bytes: int | None
    growth_bytes_day: float | None
    full_in_s: float | None


def headroom(
    name: str, busy: Mapping[int, float], free: Mapping[int, float], stored_bytes: int | None
) -> Headroom:
    """Sum up a node's measurements, which are given by Unix second, the oldest first."""
    loads = sorted(busy.values())
    free_bytes = int(free[max(free)]) if free else None
    growth_s = _growth_s(free)
    is_filling = growth_s is not None and growth_s > 0
    return Headroom(
        name=name,
        busy=min(loads[ceil(len(loads) * BUSY_SHARE) - 1], 1.0) if loads else None,
        measurements=len(loads),
        stored_bytes=stored_bytes,
        free_bytes=free_bytes,
        growth_bytes_day=None if growth_s is None else growth_s * 86_400,
        full_in_s=(free_bytes or 0) / growth_s if growth_s and is_filling else None,
    )


def _growth_s(free: Mapping[int, float]) -> float | None:
    """The median of slopes over a quarter of the span, which neither a compaction nor a larger disk moves."""
    hourly = list({at_s // 3600: (at_s, left) for at_s, left in free.items()}.values())
    if len(hourly) < TREND_HOURS_MIN:
        return None
    pairs = zip(hourly, hourly[len(hourly) // 4 :], strict=False)
    return median((before - after) / (to_s - from_s) for (from_s, before), (to_s, after) in pairs)


def node_findings(node: Headroom, commands: Commands) -> Iterator[Finding]:
    """Yield the findings about a node."""
    is_measured = node.measurements >= BUSY_MEASUREMENTS_MIN
    if node.busy is not None and node.busy > BUSY_MAX and is_measured:
        yield Finding(
            kind="busy_node",
            title=f"Node {node.name} has {100 - node.busy * 100:.0f} % of its CPU left",
            reason=f"In its busiest minutes it used {node.busy * 100:.0f} % of its core. Above"
            f" {BUSY_MAX * 100:.0f} % it cannot take over its share of a lost zone. Add a storage node to each"
            " zone, or spread the load. The command shows the partitions and keys that cause it.",
            command=commands.quorate("top", "--once"),
            node_name=node.name,
        )
    if node.free_bytes is None:
        return
    is_scarce = node.free_bytes < FREE_BYTES_MIN
    left = f"It has {size(node.free_bytes)} left"
    if node.full_in_s is not None and node.full_in_s < FULL_SOON_S:
        title = f"The disk of node {node.name} is full in {duration(node.full_in_s)}"
        left += f", and loses {size(node.growth_bytes_day or 0)} a day"
        is_scarce |= node.full_in_s < FULL_URGENT_S
    elif is_scarce:
        title = f"The disk of node {node.name} is nearly full"
    else:
        return
    yield Finding(
        kind="disk_full",
        is_urgent=is_scarce,
        title=title,
        reason=f"{left}. A node stops when it cannot write. Enlarge the disk, add a storage node to its zone, or"
        " delete data. The command shows the size and the nodes of each partition.",
        command=commands.quorate("partitions"),
        node_name=node.name,
    )
