"""Asks replicas who leads, for requests that are overdue or were refused.

A question is small and changes nothing, so it may be asked early and often. A request moves only when another
node says that it leads. So a leader that is merely slow is sent nothing twice, and a new one is found within
`ASK_S_MAX`. A node gets its next question when it has answered the last one: a busy node is asked less.
"""

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final, Protocol

from proto.wire.route_messages import ASKED_GROUPS_MAX, AskLeaders, Leaders
from runtime.cluster.environment import Environment, Timer
from runtime.cluster.groups import GroupRoute, NodeLink
from runtime.cluster.pending_request import PendingRequest

ASK_S_MIN: Final = 0.002
"""The first pause after a refusal: a planned hand-over takes about this long. Further pauses grow by half."""
ASK_S_MAX: Final = 0.02
EAGER_S: Final = 2.0
"""Time since a group last joined the search after which pauses are `ASK_S_LATE`: no election is about to end."""
ASK_S_LATE: Final = 0.1
UNANSWERED_S: Final = 1.0
"""Timeout after which a question about the leader counts as lost."""


class Seeker(Protocol):
    """The owner of the requests: `client.ClusterClient`."""

    def next_id(self) -> int:
        """An id that was never used."""

    def is_overdue(self, call: PendingRequest) -> bool:
        """Whether the request's attempt is overdue."""

    def is_silent(self, node: NodeLink, call: PendingRequest) -> bool:
        """Whether the node has the request, and has said nothing for so long that its link may be cut."""

    def redirect(self, call: PendingRequest, leader: NodeLink) -> None:
        """Send a request to the node that says it leads the request's group."""


class LeaderSearch:
    """The requests that wait for a leader, by group. Each is listed once, so requests in flight bound them."""

    def __init__(
        self,
        environment: Environment,
        groups: Mapping[int, GroupRoute],
        calls: Mapping[int, PendingRequest],
        seeker: Seeker,
        on_unreachable: Callable[[NodeLink, str, NodeLink], None],
    ) -> None:
        """Create the search.

        Args:
            environment: Clock and timers.
            groups: The client's map.
            calls: Its requests in flight, by the ids of their attempts.
            seeker: The client.
            on_unreachable: Called with an unusable or silent leader, its node id, and the node that named it.
        """
        self._environment = environment
        self._groups = groups
        self._calls = calls
        self._seeker = seeker
        self._on_unreachable = on_unreachable
        self._sought: dict[int, deque[PendingRequest]] = {}
        self._timer: Timer | None = None
        self._pause_s = ASK_S_MAX
        self._joined_at = 0.0

    def add(self, call: PendingRequest) -> None:
        """Look for the leader of this request's group, until it is found or the request ends."""
        if call.is_sought:
            return
        call.is_sought = True
        group_id = call.request.group
        if group_id in self._sought:
            self._sought[group_id].append(call)
            return
        self._sought[group_id] = deque((call,))
        self._joined_at = self._environment.now()
        pause_s = ASK_S_MIN if call.node is None else ASK_S_MAX
        if self._timer is None or self._pause_s > 2 * pause_s:
            if self._timer is not None:
                self._timer.cancel()
            self._pause_s = pause_s
            self._timer = self._environment.call_later(ASK_S_MIN, self._ask)

    def _oldest(self, group_id: int) -> PendingRequest | None:
        """The request that has waited longest. Without any, the search for the group is over."""
        calls = self._sought.get(group_id)
        while calls:
            if self._calls.get(calls[0].request.id) is calls[0]:
                return calls[0]
            calls.popleft()
        self._sought.pop(group_id, None)
        return None

    def _ask(self) -> None:
        now = self._environment.now()
        questions: dict[NodeLink, list[int]] = {}
        for group_id in list(self._sought)[:ASKED_GROUPS_MAX]:
            oldest, group = self._oldest(group_id), self._groups.get(group_id)
            if oldest is None:
                continue
            self._sought[group_id] = self._sought.pop(group_id)  # the others come first next time
            for node in group.nodes if group is not None else ():
                is_free = node.asked_at is None or now - node.asked_at > UNANSWERED_S
                if is_free and node.usable and node is not oldest.node:
                    questions.setdefault(node, []).append(group_id)
        for node, group_ids in questions.items():
            assert node.link is not None
            node.asked_at = now
            node.link.send(AskLeaders(self._seeker.next_id(), group_ids))
        self._timer = None
        if self._sought:
            is_late = now - self._joined_at > EAGER_S
            self._pause_s = ASK_S_LATE if is_late else min(1.5 * self._pause_s, ASK_S_MAX)
            self._timer = self._environment.call_later(self._pause_s, self._ask)

    def handle(self, node: NodeLink, answer: Leaders) -> None:
        """Handle a node's answer about who leads."""
        node.asked_at = None
        for group_id, node_id, term in answer.leaders:
            group = self._groups.get(group_id)
            if group is None or term < group.term:
                continue  # a leader that was replaced may not know it yet
            group.term = term
            leader = group.by_node_id.get(node_id)
            if leader is node:
                group.leader = node
                self._found(group_id, node)
            elif leader is not None and self._seems_unreachable(group_id, leader):
                self._on_unreachable(leader, node_id, node)

    def _seems_unreachable(self, group_id: int, leader: NodeLink) -> bool:
        oldest = self._oldest(group_id)
        return not leader.usable or (oldest is not None and self._seeker.is_silent(leader, oldest))

    def _found(self, group_id: int, leader: NodeLink) -> None:
        for call in self._sought.pop(group_id, ()):
            call.is_sought = False
            if self._calls.get(call.request.id) is not call:
                continue
            if call.node is not leader:
                self._seeker.redirect(call, leader)
            elif self._seeker.is_overdue(call):
                self.add(call)
