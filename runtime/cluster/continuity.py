"""Notices that the cluster behind a process's links went back in time, or is another one (decision 0013).

Either happens only while links are down. So after each new link, the catalog's leader is asked whether it has the
last change that this process had followed by then. Only a leader's answer counts, since any other replica may lag.

Meanwhile a node that has restarted is *held*: it gets no requests, because the numbers of tables and partitions may
mean something else there. If the catalog does not answer, a node whose disk lacks nothing that this process has
heard of is used after `HOLD_S`, and the question stays open. Any other node stays held. Writes of the catalog
always wait for the verdict, since they need its leader anyway.

The questions go straight to the nodes' links, because the client's routing avoids held nodes.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from catalog.rows import CATALOG_GROUP
from proto.wire.feed_messages import DescribeFeed, FeedDescription, FeedPage, ReadFeed
from proto.wire.link import Link
from proto.wire.messages import Message
from runtime.cluster.continuity_rules import DiskState, LastChange, disk_state, why_broken
from runtime.cluster.environment import Environment, Timer
from runtime.cluster.groups import ClusterIdentity, GroupRoute, NodeLink
from runtime.rotation import in_turn

log = logging.getLogger(__name__)

HOLD_S: Final = 2.0
"""How long a restarted node with a sound disk waits for the catalog's answer. It outlasts an election."""
ASK_AGAIN_S: Final = (*[0.05] * 10, *[0.1] * 10, 0.5)
"""The pauses between questions, from the latest new link on."""
ASKED_NODES: Final = 12
"""How many nodes beside the catalog's get a repeated question, in turn. An earlier catalog may lie elsewhere."""
QUESTIONS_KEPT: Final = 64
"""The answer to an earlier question than these is ignored."""
APPLY_WAIT_MS: Final = 500
"""How long the leader waits for a change that it lacks. A follower may have applied it a moment earlier."""
FOREIGN_S: Final = 12.0
"""How long the hello of another cluster counts. A refused link is dialled twice in that time."""


@dataclass(frozen=True, slots=True)
class _Check:
    """Something that waits for a verdict on `last`. Only a question with an id above `since` can give it."""

    last: LastChange
    since: int
    node: NodeLink | None
    disk: DiskState
    on_passed: Callable[[], None]


class Continuity:
    """One client's watch over the history of its cluster.

    Attributes:
        on_broken: Called once, when all that the process knows of the cluster is void. None switches the watch off.
        is_broken: Whether that has happened.
    """

    def __init__(
        self,
        environment: Environment,
        identity: ClusterIdentity,
        nodes: Mapping[str, NodeLink],
        groups: Mapping[int, GroupRoute],
        next_id: Callable[[], int],
    ) -> None:
        """Create the watch over a `GroupMap`'s nodes and groups."""
        self.on_broken: Callable[[], None] | None = None
        self.is_broken = False
        self._environment = environment
        self._identity = identity
        self._nodes = nodes
        self._groups = groups
        self._next_id = next_id
        self._checks: list[_Check] = []
        self._questions: deque[int] = deque(maxlen=QUESTIONS_KEPT)
        # For each read of the feed: its id, the change that it asks for, and the answer that has led to it.
        self._reads: deque[tuple[int, LastChange, FeedDescription]] = deque(maxlen=QUESTIONS_KEPT)
        self._foreign_until: dict[NodeLink, float] = {}
        self._timer: Timer | None = None
        self._round = 0

    @property
    def is_suspect(self) -> bool:
        """Whether the history is broken, or all nodes that answer are suspect or of another cluster."""
        if self.is_broken:
            return True
        has_signs = self._foreign_seeds() or any(each.disk.is_suspect for each in self._checks)
        return bool(has_signs) and not any(node.usable for node in self._nodes.values())

    @property
    def awaits_verdict(self) -> bool:
        """Whether a node has restarted, and the catalog has not confirmed the process's copy since."""
        return any(each.disk is not DiskState.UNCHANGED for each in self._checks)

    def stop(self) -> None:
        """Ask nothing more."""
        self.on_broken = None
        self._checks.clear()

    async def confirm(self, timeout_s: float) -> bool:
        """Return whether the catalog's leader confirms in time that it continues this process's copy."""
        last = self._identity.last_change
        if self.on_broken is None or last is None:
            return not self.is_broken
        passed = asyncio.Event()
        check = _Check(last, self._next_id(), None, DiskState.UNCHANGED, passed.set)
        self._add(check)
        try:
            await asyncio.wait_for(passed.wait(), timeout_s)
        except TimeoutError:
            return False
        finally:
            self._checks = [each for each in self._checks if each is not check]
        return not self.is_broken

    # --- links (`groups.LinkGuard`) ---

    def holds(self, node: NodeLink, link: Link) -> bool:
        """Begin the check for a new link. Return whether the node must wait for `NodeLink.release`."""
        self._foreign_until.pop(node, None)
        last = self._identity.last_change
        if self.on_broken is None or last is None:
            return False
        disk, release = disk_state(node.seen, link.peer), partial(node.release, link)
        same = node, last, disk
        self._checks = [e for e in self._checks if (e.node, e.last, e.disk) != same]
        self._add(_Check(last, self._next_id(), node, disk, release))
        if disk is DiskState.RESTARTED:
            self._environment.call_later(HOLD_S, release)
        elif disk is DiskState.GONE_BACK:
            log.warning(
                "a node's disk went back in time, and is not used until the catalog answers",
                extra={"peer": node.address},
            )
        return disk is not DiskState.UNCHANGED

    def met_other_cluster(self, node: NodeLink, cluster_id: str) -> None:
        """Give the cluster up if most seeds belong to another one, and its own catalog is out of reach.

        One wrong address must not move a process to another cluster. Nodes that are no seeds do not count, because
        the catalog of a copy names the nodes of its original.
        """
        if not node.pinned or not self._identity.cluster_id:
            return
        self._foreign_until[node] = self._environment.now() + FOREIGN_S
        seeds = sum(each.pinned for each in self._nodes.values())
        members = self._catalog_nodes()
        is_reached = 2 * sum(each.usable for each in members) > len(members)
        if 2 * self._foreign_seeds() > seeds and not is_reached:
            self._break(f"the storage nodes belong to cluster {cluster_id} now")

    def _foreign_seeds(self) -> int:
        return sum(self._environment.now() < until for until in self._foreign_until.values())

    def _catalog_nodes(self) -> list[NodeLink]:
        catalog = self._groups.get(CATALOG_GROUP)
        return [] if catalog is None else catalog.nodes

    # --- asking the catalog's leader ---

    def _add(self, check: _Check) -> None:
        self._checks.append(check)
        self._ask_now()

    def _ask_now(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._round = 0
        self._timer = self._environment.call_later(0.0, self._ask)

    def _ask(self) -> None:
        if not self._checks:
            return
        question = DescribeFeed(self._next_id(), CATALOG_GROUP)
        self._questions.append(question.id)
        asked = self._catalog_nodes()
        if self._round:
            others = [node for node in self._nodes.values() if node not in asked]
            asked = asked + in_turn(others, self._round, ASKED_NODES)
        for node in asked:
            if node.link is not None:
                node.link.send(question)
        pause_s = ASK_AGAIN_S[min(self._round, len(ASK_AGAIN_S) - 1)]
        self._round += 1
        self._timer = self._environment.call_later(pause_s, self._ask)

    def take(self, node: NodeLink, answer: Message) -> None:
        """Handle an answer that belongs to no request of the client."""
        if not self._checks or node.link is None:
            return
        # The oldest check comes first: the copy may since have followed another history, which would pass.
        last = self._checks[0].last
        if isinstance(answer, FeedDescription) and answer.id in self._questions:
            read = ReadFeed(self._next_id(), CATALOG_GROUP, last.position - 1, 1, APPLY_WAIT_MS)
            self._reads.append((read.id, last, answer))
            node.link.send(read)
        elif isinstance(answer, FeedPage):
            for read_id, asked_for, feed in self._reads:
                if (read_id, asked_for) == (answer.id, last):
                    self._judge(node, last, feed, answer)

    def _judge(
        self, leader: NodeLink, last: LastChange, feed: FeedDescription, page: FeedPage
    ) -> None:
        due = [each for each in self._checks if each.last == last and each.since < feed.id]
        if not due:
            return
        disk = next((e.disk for e in self._checks[::-1] if e.node is leader), DiskState.UNCHANGED)
        has_suspects = any(each.disk.is_suspect for each in due)
        reason = why_broken(last, feed.position, page, disk, has_suspects=has_suspects)
        if reason:
            self._break(reason)
        elif reason is not None:
            passed = {each.since for each in due}
            self._checks = [each for each in self._checks if each.since not in passed]
            for each in due:
                each.on_passed()
            self._ask_now()

    def _break(self, reason: str) -> None:
        if (on_broken := self.on_broken) is not None:
            self.is_broken = True
            self.stop()
            log.warning(
                "the cluster is not the one that this process knew: starting again",
                extra={"reason": reason, "cluster": self._identity.cluster_id},
            )
            on_broken()
