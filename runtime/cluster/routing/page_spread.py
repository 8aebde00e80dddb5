"""Chooses the replica for an eventual page of a Query or Scan: the nearest, until large pages queue there.

A node makes pages on one core, while the other replicas may have nothing to do. How busy they are, also with the
pages of other routers, shows in how long their answers take. So a page leaves only for a replica that is expected
to answer clearly sooner, and a cluster that is busy everywhere keeps its traffic within the zones.
"""

from collections.abc import Callable
from math import inf
from typing import Final

from proto.wire.messages import Answer, Page, Query, Refused
from runtime.cluster.groups import GroupRoute, NodeLink, PageQueue
from runtime.cluster.pending_request import PendingRequest

LARGE_WORK: Final = 100
"""The mean work of a partition's pages from which they may leave. A smaller page costs its router more than its
node. Each item that a page evaluates counts as one, and so does each kilobyte.
"""
WAITING_MIN: Final = 2
"""Unanswered large pages from which the nearest replica is busy."""
GAIN_MIN: Final = 1.5
"""How many times as long the nearest replica must be expected to take as another."""
WEIGHT: Final = 0.25
"""The weight of the newest answer in a mean."""
MEMORY_S: Final = 1.0
MEMORY_ANSWERS: Final = 20
"""A node's pace is known for `MEMORY_S` and this many times what its last answer took. Then one page tries it
again, so a slow node is tried seldom.
"""
FAILED_S: Final = 5.0
"""How long a node gets no pages of other zones after it has failed to answer one."""


def expected_s(queue: PageQueue, work: float, now: float) -> float:
    """Return how long a further page would take at a node. One of unknown pace takes a single page as a trial."""
    if now >= queue.known_until:
        return inf if queue.sent_at else 0.0
    oldest_at = next(iter(queue.sent_at.values()), now)
    return max(queue.pace_s * (queue.work + work), now - oldest_at)


class PageSpread:
    """Follows the large pages of one cluster client.

    Attributes:
        crosses_zones: Whether pages may go to other zones. If not, only replicas of this zone share them.
        crossed: The pages that have gone to another zone because this one was busy.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self.crosses_zones = False
        self.crossed = 0
        self._now = now
        self._away: set[int] = set()

    def is_away(self, attempt_id: int) -> bool:
        """Whether an attempt went past the nearest replica, which may still take what the other refuses."""
        return attempt_id in self._away

    def place(self, call: PendingRequest, group: GroupRoute, near: NodeLink) -> NodeLink:
        """Return the node for the first attempt of an eventual `Query`, and follow it until its final answer."""
        request, on_answer = call.request, call.on_answer
        assert isinstance(request, Query)
        if request.nearest is not None:
            return near
        work, attempt_id = max(int(group.page_work), 1), request.id
        if work < LARGE_WORK:

            def measure(answer: Answer) -> None:
                _note_work(group, answer)
                on_answer(answer)

            call.on_answer = measure
            return near
        sent_at = self._now()
        node = self._choose(group, near, work, sent_at)
        if node is not near:
            self._away.add(attempt_id)
            self.crossed += node not in group.nearest
        queue = node.pages
        queue.sent_at[attempt_id] = sent_at
        queue.work = ahead = queue.work + work

        def answered(answer: Answer) -> None:
            now = self._now()
            self._away.discard(attempt_id)
            del queue.sent_at[attempt_id]
            queue.work -= work
            if type(answer) is Page and answer.id == attempt_id:
                _note_pace(queue, now - sent_at, ahead, now)
            elif type(answer) is not Refused:  # which any replica would have answered
                queue.failed_until = now + FAILED_S
            _note_work(group, answer)
            on_answer(answer)

        call.on_answer = answered
        return node

    def _choose(self, group: GroupRoute, near: NodeLink, work: int, now: float) -> NodeLink:
        if len(near.pages.sent_at) < WAITING_MIN or near not in group.nearest:
            return near
        chosen, least_s = near, expected_s(near.pages, work, now) / GAIN_MIN
        for node in group.nodes if self.crosses_zones else group.nearest:
            is_fit = node.usable and not node.is_forwarded and node not in group.lagging
            if node is not near and is_fit and now >= node.pages.failed_until:
                takes_s = expected_s(node.pages, work, now)
                if takes_s < least_s:
                    chosen, least_s = node, takes_s
        return chosen


def _note_work(group: GroupRoute, answer: Answer) -> None:
    if type(answer) is Page:
        work = answer.scanned + (answer.size + answer.fetched_size >> 10)
        group.page_work += WEIGHT * (work - group.page_work)


def _note_pace(queue: PageQueue, took_s: float, work: int, now: float) -> None:
    weight = WEIGHT if now < queue.known_until else 1.0
    queue.pace_s += weight * (took_s / work - queue.pace_s)
    queue.known_until = now + MEMORY_S + MEMORY_ANSWERS * took_s
