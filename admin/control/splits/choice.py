"""Chooses the partitions to split: for size, memory, load, or their table's throughput. Pure and deterministic.

A partition splits for size as soon as it reaches the limit, and so does one of a vector index for memory. It splits
for load when `HOT_POLLS` consecutive polls find it at a throughput limit, so that a burst splits nothing. Rates are
averages over some seconds and do not reset at a split, so both parts are then left alone for as many polls. A split
that was found useless is not requested again for a while (`split_state`).
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from runtime.settings.general import SPLIT_BYTES, SPLIT_READ_UNITS, SPLIT_WRITE_UNITS

HOT_POLLS: Final = 3
"""Number of consecutive polls that must find a partition at a throughput limit before it is split."""
SPLITS_MAX: Final = 8
"""Maximum number of concurrent splits in the whole cluster."""
SPLITS_PER_NODE: Final = 2
"""Maximum number of concurrent splits of partitions led by one node, which must read through them."""
VECTOR_SHARE_MAX: Final = 0.25
"""The share of a node's memory for vectors at which a partition of a vector index splits.

Smaller parts would fill the nodes more evenly, but each adds to the work of a search. A quarter also leaves time
for the split.
"""

Reason: TypeAlias = Literal["size", "vectors", "reads", "writes", "throughput"]
Place: TypeAlias = tuple[int, int]
"""Table id, and number of the index; 0 for the table itself."""


@dataclass(frozen=True, slots=True)
class SplitLimits:
    """What one partition may have; 0 where there is no limit.

    Attributes:
        size_bytes: By the service's rule of sizes.
        read_units: Read units per second.
        write_units: Write units per second.
    """

    size_bytes: int = SPLIT_BYTES.default
    read_units: float = SPLIT_READ_UNITS.default
    write_units: float = SPLIT_WRITE_UNITS.default


@dataclass(frozen=True, slots=True)
class MeasuredPartition:
    """A partition's measured size and load.

    Attributes:
        group: The partition's number.
        place: Its table and index.
        end: First key after the partition; a split changes it.
        size: In bytes.
        share: Its share of the hashes of its table, or of its index.
        read_units: Read units per second, of all replicas.
        write_units: Write units per second.
        leader: Node id; empty while nobody leads.
        is_split: Whether it is being split already.
        is_busy: Whether something else is being done with it, so that it cannot be split now.
        vector_share: The share of its leader's memory for vectors that it needs; 0 unless it is of a vector index.
    """

    group: int
    place: Place
    end: bytes
    size: int
    share: float
    read_units: float = 0.0
    write_units: float = 0.0
    leader: str = ""
    is_split: bool = False
    is_busy: bool = False
    vector_share: float = 0.0


@dataclass(frozen=True, slots=True)
class HotStreak:
    """Counts the consecutive polls that found a partition at a throughput limit. It starts below 0 after a
    split.
    """

    end: bytes
    count: int


@dataclass(frozen=True, slots=True)
class PlannedSplit:
    """A partition that is to be split, and why."""

    group: int
    reason: Reason

    @property
    def by_load(self) -> bool:
        """Whether the load is to be halved, not the bytes."""
        return self.reason in ("reads", "writes")


def update_streaks(
    partitions: Sequence[MeasuredPartition], limits: SplitLimits, before: Mapping[int, HotStreak]
) -> dict[int, HotStreak]:
    """Update each group's count of polls at a throughput limit with this poll."""
    found = {}
    for partition in partitions:
        known = before.get(partition.group, HotStreak(partition.end, 0))
        count = known.count if known.end == partition.end else -HOT_POLLS
        is_hot = max(_heat(partition, limits)) >= 1
        found[partition.group] = HotStreak(partition.end, count + 1 if is_hot or count < 0 else 0)
    return found


def _heat(partition: MeasuredPartition, limits: SplitLimits) -> tuple[float, float]:
    """Return the shares of the read and write limits that a partition uses; 1 or more is at the limit."""
    return (
        partition.read_units / limits.read_units if limits.read_units else 0.0,
        partition.write_units / limits.write_units if limits.write_units else 0.0,
    )


def choose_splits(
    partitions: Sequence[MeasuredPartition],
    limits: SplitLimits,
    streaks: Mapping[int, HotStreak],
    wanted: Mapping[Place, int],
    refused: Collection[tuple[int, bool]] = (),
) -> list[PlannedSplit]:
    """Splits to begin now, beside those under way; the most urgent first.

    Args:
        partitions: All partitions that may be split.
        limits: The limits of one partition.
        streaks: Each group's count of consecutive polls at a throughput limit.
        wanted: How many partitions each table and index needs for its throughput; those that have as many
            may be left out.
        refused: Groups that could not be split lately, each with whether that was by load.
    """
    urgent: list[tuple[float, PlannedSplit, MeasuredPartition]] = []
    counts = Counter(partition.place for partition in partitions)
    counts.update(partition.place for partition in partitions if partition.is_split)
    few: defaultdict[Place, list[MeasuredPartition]] = defaultdict(list)
    for partition in partitions:
        if partition.is_split or partition.is_busy or not partition.leader:
            continue
        group = partition.group
        reads, writes = _heat(partition, limits)
        if streaks[group].count >= HOT_POLLS and (group, True) not in refused:
            reason: Reason = "reads" if reads > writes else "writes"
            urgent.append((max(reads, writes), PlannedSplit(group, reason), partition))
        elif (group, False) in refused:
            continue
        elif limits.size_bytes and partition.size >= limits.size_bytes:
            urgent.append(
                (partition.size / limits.size_bytes, PlannedSplit(group, "size"), partition)
            )
        elif partition.vector_share >= VECTOR_SHARE_MAX:
            urgency = partition.vector_share / VECTOR_SHARE_MAX
            urgent.append((urgency, PlannedSplit(group, "vectors"), partition))
        elif counts[partition.place] < wanted.get(partition.place, 0):
            few[partition.place].append(partition)
    for place, candidates in few.items():
        lacking = wanted[place] - counts[place]
        # (By megabytes: where there are few items, their hashes tell where the next ones go.)
        largest = sorted(candidates, key=lambda each: (-(each.size >> 20), -each.share, each.group))
        urgent += [
            (0.0, PlannedSplit(each.group, "throughput"), each) for each in largest[:lacking]
        ]
    return _admit(urgent, partitions)


def _admit(
    urgent: Sequence[tuple[float, PlannedSplit, MeasuredPartition]],
    partitions: Sequence[MeasuredPartition],
) -> list[PlannedSplit]:
    """Return as many of the splits as may run concurrently, the most urgent first."""
    running = Counter(partition.leader for partition in partitions if partition.is_split)
    chosen: list[PlannedSplit] = []
    for _, split, partition in sorted(urgent, key=lambda each: (-each[0], each[1].group)):
        if running.total() >= SPLITS_MAX:
            break
        if running[partition.leader] < SPLITS_PER_NODE:
            running[partition.leader] += 1
            chosen.append(split)
    return chosen
