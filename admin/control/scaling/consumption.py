"""What tables and indexes consumed in each of the last minutes, from rates that nodes report now and then. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final

from admin.control.nodes import leaders
from admin.control.splits.choice import Place as Part
from catalog.rows import PartitionRow
from catalog.scaling.targets import Side
from proto import control_pb2
from services.scaling.tracking import MINUTES_IN

MINUTE_MS: Final = 60_000
SAMPLES_MIN: Final = 3
"""Minimum number of samples for a minute to have a figure."""
NOTHING: Final = 0.005
"""Units per second that count as no consumption: less than one eventual read a minute, more than a decayed
average.
"""

Key = tuple[Part, Side]


def served_units(
    partitions: Iterable[PartitionRow],
    reports: Mapping[str, control_pb2.NodeStatusResponse | str],
) -> dict[Part, tuple[float, float]]:
    """Read and write units per second of tables and indexes, by the nodes' reports.

    What was refused is not consumed.

    Args:
        partitions: All of them.
        reports: By node id; text for one that did not answer.
    """
    part_of = {row.group: (row.table_id, row.index) for row in partitions}
    served: dict[Part, tuple[float, float]] = {}

    def add(group: int, reads: float, writes: float) -> None:
        if group in part_of:
            before = served.get(part_of[group], (0.0, 0.0))
            served[part_of[group]] = before[0] + reads, before[1] + writes

    for report in reports.values():
        if not isinstance(report, str):
            for replica in report.replicas:
                add(replica.partition.group, replica.read_units_s, 0.0)
    for group, (_, leader) in leaders(reports.values()).items():
        add(group, 0.0, leader.write_units_s)
    return served


class ConsumptionHistory:
    """Averages by minute of the wall clock. Forgotten with the process: scaling then waits for new ones."""

    def __init__(self) -> None:
        self._minutes: dict[int, dict[Key, float]] = {}
        self._samples: dict[int, int] = {}

    def add(self, rates: Mapping[Part, tuple[float, float]], now_ms: int) -> None:
        """Add a sample: the present read and write units per second of tables and indexes."""
        minute = now_ms // MINUTE_MS
        sums = self._minutes.setdefault(minute, defaultdict(float))
        self._samples[minute] = self._samples.get(minute, 0) + 1
        for part, (reads, writes) in rates.items():
            sums[part, "read"] += reads
            sums[part, "write"] += writes
        for old in [each for each in self._minutes if each < minute - MINUTES_IN]:
            del self._minutes[old], self._samples[old]

    def minutes(self, part: Part, side: Side, now_ms: int) -> list[float | None]:
        """Return the units per second of the last whole minutes, newest last; None without figure or
        consumption.
        """
        current = now_ms // MINUTE_MS
        found: list[float | None] = []
        for minute in range(current - MINUTES_IN, current):
            samples = self._samples.get(minute, 0)
            average = 0.0
            if samples >= SAMPLES_MIN:
                average = self._minutes[minute].get((part, side), 0.0) / samples
            found.append(average if average >= NOTHING else None)
        return found
