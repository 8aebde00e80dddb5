"""Reconstructs a storage node's report of its replicas from incremental answers. Pure."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property
from operator import attrgetter
from typing import Final, NamedTuple, TypeAlias

from admin.control.placing.space import space_of
from catalog.rows import CATALOG_GROUP
from proto import control_pb2

Report: TypeAlias = control_pb2.NodeStatusResponse

_POSITIONS: Final = ("commit_index", "applied_index", "first_index", "last_index", "match_index")
"""Status fields that also advance without client writes: with scrubs, rounds of archives and trimming."""
_RATES: Final = ("read_units_s", "write_units_s", "refused_reads_s", "refused_writes_s")
_FIGURES: Final = (
    *_RATES,
    "item_count",
    "size_bytes",
    "open_transactions",
    "oldest_transaction_ms",
)
_NO_LAYOUT: Final = (*_POSITIONS, *_FIGURES)
_figures_of: Final = attrgetter(*_FIGURES)
RATE_MIN: Final = 0.1
"""Rate below which a change is ignored, because rates take minutes to decay to 0."""
LEVEL_ENTRIES: Final = 32
"""Maximum entries that a follower may lack and count as caught up for every reconciler."""


class ReportChange(IntEnum):
    """The kind of change in a node's report. Each kind includes those before it."""

    NONE = 0
    FIGURES = 1
    """Sizes or loads have changed."""
    LAYOUT = 2
    """The replicas, their ranges, members, roles or groups have changed, or whether followers are caught up."""


class ReplicaSummary(NamedTuple):
    """The figures of a replica's status that are summed over all partitions. Rates are per second."""

    role: str
    term: int
    reads: float
    writes: float
    refused: float
    items: int
    size: int


@dataclass(frozen=True)
class NodeSummary:
    """A report that is quick to go through: its `head` has no replicas, and `replicas` has them by group."""

    head: Report
    replicas: Mapping[int, ReplicaSummary]

    @cached_property
    def stored_bytes(self) -> int:
        """The size of all items on the node."""
        return sum(each.size for each in self.replicas.values())

    @property
    def leaders(self) -> int:
        """How many of its replicas lead."""
        return sum(each.role == "leader" for each in self.replicas.values())


class KnownReplicas:
    """The last known replicas of one node.

    Attributes:
        upto: The position of the last answer that was applied.
    """

    def __init__(self) -> None:
        self.upto = control_pb2.StatusMark()
        self._head = Report()
        # Encoded, because a part of a message would keep all of that message in memory.
        self._replicas: dict[int, bytes] = {}
        self._summaries: dict[int, ReplicaSummary] = {}
        self._gists: dict[int, tuple[int, int]] = {}

    @property
    def replica_count(self) -> int:
        """How many replicas the node has."""
        return len(self._replicas)

    def fits(self, answer: Report) -> bool:
        """Whether `take` can use an answer: a partial one must come from the same process as the earlier ones."""
        return not answer.is_partial or answer.upto.life == self.upto.life

    def take(self, answer: Report) -> ReportChange:
        """Apply an answer that fits, unless a later one has overtaken it. A full answer always counts as a
        change.
        """
        if answer.upto.life == self.upto.life and answer.upto.number < self.upto.number:
            return ReportChange.NONE
        change = (
            ReportChange.NONE if answer.is_partial and not answer.closed else ReportChange.LAYOUT
        )
        if space_of(answer).fullness != space_of(self._head).fullness:
            change = ReportChange.LAYOUT  # replicas may have to move, or be able to
        if not answer.is_partial:
            self._replicas.clear()
            self._summaries.clear()
            self._gists.clear()
        for group in answer.closed:
            self._replicas.pop(group, None)
            self._summaries.pop(group, None)
            self._gists.pop(group, None)
        for status in answer.replicas:
            group = status.partition.group
            alone = Report(replicas=[status])
            self._replicas[group] = alone.SerializeToString()
            self._summaries[group] = _summary(status)
            before = self._gists.get(group)
            self._gists[group] = gist = _gist(group, alone.replicas[0])
            if gist != before and change is not ReportChange.LAYOUT:
                change = (
                    ReportChange.FIGURES if before and before[0] == gist[0] else ReportChange.LAYOUT
                )
        self.upto = control_pb2.StatusMark(life=answer.upto.life, number=answer.upto.number)
        self._head = Report(
            **{
                field.name: value
                for field, value in answer.ListFields()
                if field.name not in ("replicas", "closed", "is_partial")
            }
        )
        return change

    def report(self) -> Report:
        """Return the node's full report. The caller may keep it."""
        report = Report.FromString(b"".join(self._replicas.values()))
        report.MergeFrom(self._head)
        return report

    def summary(self) -> NodeSummary:
        """Return the report's summary, without decoding unchanged replicas. The caller may keep it."""
        return NodeSummary(self._head, dict(self._summaries))


def _summary(status: control_pb2.ReplicaStatus) -> ReplicaSummary:
    return ReplicaSummary(
        sys.intern(status.role),
        status.term,
        status.read_units_s,
        status.write_units_s,
        status.refused_reads_s + status.refused_writes_s,
        status.item_count,
        status.size_bytes,
    )


def _gist(group: int, status: control_pb2.ReplicaStatus) -> tuple[int, int]:
    """Return hashes of what reconcilers depend on: a replica's layout, and its figures. This changes `status`."""
    matched = status.match_index
    is_level = not matched or min(matched.values()) + LEVEL_ENTRIES >= status.last_index
    figures = [figure if figure >= RATE_MIN else 0 for figure in _figures_of(status)]
    if group == CATALOG_GROUP:
        figures.clear()  # they move with every renewal of the admin's lease
    clear = status.ClearField
    for name in _NO_LAYOUT:
        clear(name)
    return hash((status.SerializeToString(), is_level)), hash(tuple(figures))
