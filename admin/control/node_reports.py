"""What a storage node has told of its replicas, put together from answers that hold only what changed. Pure."""

from typing import Final, TypeAlias

from datamodel.catalog.rows import CATALOG_GROUP
from proto import control_pb2

Report: TypeAlias = control_pb2.NodeStatusResponse

_POSITIONS: Final = ("commit_index", "applied_index", "first_index", "last_index", "match_index")
"""They move with entries that no client has asked for: scrubs, rounds of archives, trimming."""
_FIGURES: Final = ("item_count", "size_bytes", "read_units_s", "write_units_s")
"""Of the catalog they move with every renewal of the admin's lease."""


class KnownReplicas:
    """Of one node.

    Attributes:
        upto: How far the answers go that were taken.
    """

    def __init__(self) -> None:
        self.upto = control_pb2.StatusMark()
        self._head = Report()
        # Encoded, because a part of a message would keep all of that message in memory.
        self._replicas: dict[int, bytes] = {}

    def fits(self, answer: Report) -> bool:
        """Whether `take` can use an answer: a partial one must be of the process that gave those before."""
        return not answer.is_partial or answer.upto.life == self.upto.life

    def take(self, answer: Report) -> bool:
        """Add an answer that fits, unless a later one has overtaken it. Returns whether a pass might decide
        otherwise because of it; a whole answer always counts as such.
        """
        if answer.upto.life == self.upto.life and answer.upto.number < self.upto.number:
            return False
        is_news = not answer.is_partial or bool(answer.closed)
        if not answer.is_partial:
            self._replicas.clear()
        for group in answer.closed:
            self._replicas.pop(group, None)
        for status in answer.replicas:
            group = status.partition.group
            before = self._replicas.get(group)
            self._replicas[group] = encoded = Report(replicas=[status]).SerializeToString()
            is_news = is_news or before is None or _gist(before) != _gist(encoded)
        self.upto = control_pb2.StatusMark(life=answer.upto.life, number=answer.upto.number)
        self._head = Report(
            **{
                field.name: value
                for field, value in answer.ListFields()
                if field.name not in ("replicas", "closed", "is_partial")
            }
        )
        return is_news

    def report(self) -> Report:
        """What a whole answer would say. The caller may keep it."""
        report = Report.FromString(b"".join(self._replicas.values()))
        report.MergeFrom(self._head)
        return report


def _gist(encoded: bytes) -> tuple[control_pb2.ReplicaStatus, bool]:
    """What passes decide by: a replica's status without positions, and whether its followers have all its log."""
    (status,) = Report.FromString(encoded).replicas
    is_catalog = status.partition.group == CATALOG_GROUP
    is_level = is_catalog or all(at >= status.last_index for at in status.match_index.values())
    for name in (*_POSITIONS, *(_FIGURES if is_catalog else ())):
        status.ClearField(name)
    return status, is_level
