"""Which transactions a router sends in one request, and what their one answer says of each partition.

A router does not know which partitions share a group. It guesses from where their replicas and leaders are, and the
node decides. A wrong guess costs one exchange without a log entry.
"""

from collections.abc import Sequence
from typing import Final

from proto.wire.messages import Refused, Written
from runtime.cluster.client import ClusterClient

APART_S: Final = 1.0
"""How long a set of partitions is not tried together again after a node has answered APART."""
APART_MAX: Final = 4096
"""Maximum remembered sets of partitions that were answered APART. With one more, all are forgotten."""


class JointRoutes:
    """One router's guesses about which partitions share a group."""

    def __init__(self) -> None:
        self._apart: dict[tuple[int, ...], float] = {}

    def is_worth_trying(self, client: ClusterClient, groups: tuple[int, ...]) -> bool:
        """Whether these partitions have the same nodes and the same leader, to which a link has been up."""
        first = client.route(groups[0])
        if first is None or first.leader is None or first.leader.features is None:
            return False
        nodes = first.by_node_id.keys()
        for group in groups[1:]:
            route = client.route(group)
            if (
                route is None
                or route.leader is not first.leader
                or route.by_node_id.keys() != nodes
            ):
                return False
        if len(nodes) < 2:
            return False
        return not self._apart or self._apart.get(groups, 0.0) <= client.now()

    def note_apart(self, client: ClusterClient, groups: tuple[int, ...]) -> None:
        """Record that a node could not do a transaction over these partitions in one entry."""
        if len(self._apart) >= APART_MAX:
            self._apart.clear()
        self._apart[groups] = client.now() + APART_S


def parts_of(answer: Written | Refused, counts: Sequence[int]) -> list[Written | Refused]:
    """The answer to a JOINT as each partition would have given it; `counts` are their numbers of actions.

    A refusal without reasons is the primary partition's alone. Positions that the answer lacks are 0.
    """
    parts: list[Written | Refused] = []
    start = 0
    if isinstance(answer, Written):
        places = [(answer.position, answer.feed_position)]
        places += answer.others or [(0, 0)] * (len(counts) - 1)
        for count, place in zip(counts, places, strict=True):
            parts.append(Written(answer.id, answer.results[start : start + count], *place))
            start += count
    elif answer.reasons and answer.others:
        for count, position in zip(counts, (answer.position, *answer.others), strict=True):
            reasons = answer.reasons[start : start + count]
            parts.append(Refused(answer.id, answer.code, answer.message, reasons, position))
            start += count
    return parts or [answer]


def note_position(client: ClusterClient, group: int, position: int) -> None:
    """Let this router's eventual reads of a partition see its log up to `position`."""
    route = client.route(group)
    if route is not None and position > route.position:
        route.position = position
