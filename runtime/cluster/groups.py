"""The cluster client's state for each node and each group.

`client.py` owns these objects and has the rules.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final, Protocol, TypeAlias

from msgspec.structs import replace

from proto.wire.archive_messages import AskArchive
from proto.wire.copy_messages import AskCopy
from proto.wire.erasure_messages import AskErasure
from proto.wire.feed_messages import DescribeFeed, ReadFeed
from proto.wire.link import Link
from proto.wire.messages import (
    Answer,
    Catalog,
    Get,
    GetEach,
    Hello,
    Message,
    Query,
    Stats,
    Write,
)
from proto.wire.places import Child, ReplicaAddress
from proto.wire.region_messages import AskRepair, AskVersions
from proto.wire.throughput_messages import AskUse, TellUse
from proto.wire.transaction_messages import GetTogether
from runtime.cluster.continuity_rules import LastChange
from runtime.cluster.environment import Dialer

GroupRequest: TypeAlias = (
    Get
    | GetEach
    | GetTogether
    | Write
    | Query
    | ReadFeed
    | DescribeFeed
    | Stats
    | TellUse
    | AskUse
    | AskVersions
    | AskRepair
    | AskArchive
    | AskCopy
    | AskErasure
)
OnAnswer: TypeAlias = Callable[[Answer], None]

ARRIVING_TICKS: Final = 5
"""Ticks after a partial frame during which the rest counts as still arriving."""
ARRIVING_TICKS_MAX: Final = 100
"""Maximum ticks (2 s) that a request waits for its answer because other data is arriving."""


class Way(Protocol):
    """A transport for requests to a node: its own link, or a forwarded one."""

    def send(self, message: Message) -> None:
        """Queue a message. Does nothing once the link has closed."""

    def close(self, reason: str) -> None:
        """Close the link."""


class ForwardedLink(Way, Protocol):
    """A link through another node (`routing.forwarding`)."""

    def leave(self, on_end: Callable[[], None]) -> None:
        """Close the link after a grace period for outstanding answers. Call `on_end` once it has closed."""


class NodeOwner(Protocol):
    """The owner of links to nodes: `client.ClusterClient`."""

    def node_up(self, node: "NodeLink") -> None:
        """Handle a link to the node coming up."""

    def node_down(self, node: "NodeLink") -> None:
        """Handle the loss of the link to the node."""

    def repeater_of(self, node: "NodeLink") -> Callable[[], None]:
        """Return a function that repeats the attempts which the node has now, if they are unanswered by then."""

    def take(self, node: "NodeLink", messages: Sequence[Message]) -> None:
        """Handle messages from the node."""


class LinkGuard(Protocol):
    """Decides when a new link may carry requests: `continuity.Continuity`."""

    def holds(self, node: "NodeLink", link: Link) -> bool:
        """Return whether a node with a new link must wait for `NodeLink.release`."""

    def met_other_cluster(self, node: "NodeLink", cluster_id: str) -> None:
        """Handle the hello of another cluster at the node's address."""


@dataclass(slots=True)
class PageQueue:
    """The large pages that a node was asked for (`routing.page_spread`).

    Attributes:
        sent_at: When each unanswered one was sent, by the id of its attempt; the oldest first.
        work: The estimated work of those.
        pace_s: How long an answer has lately taken, for each unit of work that was unanswered at its sending.
        known_until: Until when that pace counts.
        failed_until: Until when the node gets no pages for which another is nearer.
    """

    sent_at: dict[int, float] = field(default_factory=dict)
    work: int = 0
    pace_s: float = 0.0
    known_until: float = -inf
    failed_until: float = -inf


class NodeLink:
    """The client's connection to one node, by address. Receives what arrives on its link.

    Attributes:
        link: The link that requests take: the node's own, or a forwarded one.
        direct: The node's own link, while it is up.
        usable: There is a `link`, and the peer is neither held nor suspected of being stopped.
        is_held: Its own link is up, but the node may be of another history than this process knows.
        seen: The hello of its last link that was not held, with the highest batch that it has named since.
        is_forwarded: The link goes through another node.
        forwarding: The forwarded link that is in use.
        dialer: Keeps its own link up; None once the client has left the node.
        features: The node's features when its own link was last up (`proto.wire.features`); None before that.
        asked_at: When it was asked who leads, until it answers.
        pages: Its large pages.
        references: Groups that have a replica here.
        pinned: The node is a seed, and is kept without references.
        received_tick: When a message last arrived from it.
        part_tick: When an incomplete frame last arrived from it.
        slow_until_tick: Until then it counts as slow, because it has answered an overdue request.
        queued_until_tick: Until then it counts as having a long queue (`routing.retries`).
    """

    __slots__ = (
        "_guard",
        "_identity",
        "_owner",
        "_suspicion",
        "address",
        "asked_at",
        "dialer",
        "direct",
        "features",
        "forwarding",
        "is_forwarded",
        "is_held",
        "link",
        "pages",
        "part_tick",
        "pinned",
        "queued_until_tick",
        "received_tick",
        "references",
        "seen",
        "slow_until_tick",
        "usable",
    )

    def __init__(
        self, address: str, owner: NodeOwner, identity: "ClusterIdentity", guard: LinkGuard
    ) -> None:
        self._guard = guard
        self.is_held = False
        self.seen: Hello | None = None
        self._identity = identity
        self._owner = owner
        self.address = address
        self.direct: Link | None = None
        self._suspicion: object = None  # a token, while the direct link is up and silent
        self.link: Way | None = None
        self.usable = False
        self.is_forwarded = False
        self.forwarding: ForwardedLink | None = None
        self.features: int | None = None
        self.asked_at: float | None = None
        self.received_tick = 0
        self.part_tick = -1000
        self.slow_until_tick = self.queued_until_tick = 0
        self.pages = PageQueue()
        self.references = 0
        self.pinned = False
        self.dialer: Dialer | None = None

    def on_up(self, link: Link) -> None:
        """Mark the node usable, unless it belongs to another cluster."""
        # A link dialled before our cluster id was certain has not checked it, and the catalog of a copy names the
        # original's nodes. Seeds are accepted until then, because the id comes from them.
        ours = self._identity.cluster_id if self.pinned else self._identity.presumed_id
        if ours and link.peer.cluster_id not in ("", ours):
            link.close("a node of another cluster")
            self.on_other_cluster(link.peer.cluster_id)
            return
        if link.peer.node_id in self._identity.given_up:
            link.close("a disk that was given up")
            return
        self.direct = link
        self.is_held = self._guard.holds(self, link)
        if not self.is_held:
            self.seen = link.peer
        self._use_direct(link)
        self._owner.node_up(self)

    def release(self, link: Link) -> None:
        """Let a held link carry requests, if it is still the node's."""
        if self.is_held and self.direct is link:
            self.is_held, self.seen = False, link.peer
            self._use_direct(link)

    def note_batch(self, batch: int) -> None:
        """Record how far the node's log is durable."""
        is_of_seen = not (self.is_held or self.is_forwarded)
        if is_of_seen and self.seen is not None and batch > self.seen.batch:
            self.seen = replace(self.seen, batch=batch)

    def on_other_cluster(self, cluster_id: str) -> None:
        """Handle the hello of another cluster at this address."""
        self._guard.met_other_cluster(self, cluster_id)

    def on_down(self, link: Link) -> None:
        """Handle the loss of the link: its requests are retried elsewhere."""
        if self.direct is link:
            self.direct = self._suspicion = None
            self.is_held = False
            if not self.is_forwarded:
                self._lose_way()

    def leave(self) -> None:
        """Close all links to the node, and stop dialling."""
        if self.dialer is not None:
            self.dialer.stop()
            self.dialer = None
        if self.forwarding is not None:
            self.forwarding.close("left")

    def suspect(self) -> Callable[[], None]:
        """Stop using the node until it sends something.

        Returns:
            A function that closes the node's own link if that has said nothing since.
        """
        if self.is_forwarded:
            assert self.forwarding is not None
            self.forwarding.close("silent")
            return lambda: None
        self.usable = False
        link, suspicion = self.direct, object()
        self._suspicion = suspicion

        def close_if_silent() -> None:
            if link is not None and self._suspicion is suspicion:
                link.close("silent")

        return close_if_silent

    def use_forwarding(self, forwarding: ForwardedLink) -> None:
        """Switch to a forwarded link that has just opened."""
        self.forwarding = forwarding
        self.is_forwarded = True
        self._use(forwarding)
        self._owner.node_up(self)

    def forwarding_ended(self, forwarding: ForwardedLink) -> None:
        """Handle the end of a forwarded link: its requests are retried elsewhere."""
        if self.forwarding is forwarding:
            self.forwarding = None
            self.is_forwarded = False
            self._lose_way()

    def _use_direct(self, link: Link) -> None:
        forwarding, self.forwarding = self.forwarding, None
        if forwarding is not None:
            # Answers that have not come by its end are lost. No timeout would notice that soon, because a read of
            # a feed may wait for many seconds.
            forwarding.leave(self._owner.repeater_of(self))
        self._suspicion = None
        self.is_forwarded = False
        self.features = link.peer.features
        self._use(link)

    def _use(self, way: Way) -> None:
        self.link = way
        self.usable = not self.is_held
        self.asked_at = None

    def _lose_way(self) -> None:
        self.link = None
        self.usable = False
        self._owner.node_down(self)

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """Hand messages on. Any message shows that the node is there."""
        if self._suspicion is not None and self.direct is link:
            self._use_direct(link)
        self._owner.take(self, messages)

    def on_forwarded(self, answer: Answer) -> None:
        """Deliver an answer that came over a forwarded link."""
        self._owner.take(self, (answer,))

    def on_part(self, link: Link) -> None:
        """Record a partial frame, which shows that the node is alive."""
        self.on_messages(link, [])
        self.part_tick = self.received_tick

    def is_sending(self, tick: int, sent_tick: int) -> bool:
        """Whether the answer to what was sent at `sent_tick` may well be in what is arriving now."""
        return tick - self.part_tick < ARRIVING_TICKS and tick - sent_tick < ARRIVING_TICKS_MAX


class ClusterIdentity:
    """Decides which answers to `Discover` are accepted.

    If a node has the disk of another cluster, answers name two clusters. Ours is the one whose catalog has a
    leader, which a lone disk cannot elect.

    Attributes:
        cluster_id: Our cluster's id; empty until it is certain.
        is_certain: Set from then on.
        given_up: Node ids of the disks that `quorate recover` has given up.
        last_change: How far the process's copy of the catalog is; None before it begins to load.
        master_key_id: The master key of the disk of the node that has answered last; empty if that is plain.
    """

    __slots__ = (
        "_claimed",
        "_position",
        "cluster_id",
        "given_up",
        "is_certain",
        "last_change",
        "master_key_id",
    )

    def __init__(self) -> None:
        self.cluster_id = ""
        self.is_certain = asyncio.Event()
        self.given_up: set[str] = set()
        self.last_change: LastChange | None = None
        self.master_key_id = ""
        self._claimed = ""  # the id in the first answer
        self._position = 0  # position in group 0's log of the known membership

    @property
    def presumed_id(self) -> str:
        """The id of the cluster whose catalog is being used, certain or not; empty until a node has named one."""
        return self._claimed

    def note_change(self, position: int, timestamp: int = 0) -> None:
        """Record that the copy of the catalog has the change at a position of the feed."""
        if self.last_change is None or (position, timestamp) > self.last_change:
            self.last_change = LastChange(position, timestamp)

    def is_of_ours(self, catalog: Catalog) -> bool:
        """Whether an answer is about our cluster, as far as is known."""
        claimed = catalog.cluster_id
        if not claimed or claimed == self.cluster_id:
            return True
        if self.cluster_id:
            return False
        is_other = self._claimed not in ("", claimed)
        if catalog.leader_node is not None:
            self.cluster_id = claimed
            self.is_certain.set()
        elif is_other:
            return False
        if is_other:
            self._position = 0
        self._claimed = claimed
        return True

    def is_newest(self, catalog: Catalog) -> bool:
        """Whether no answer had a later state of the group. If so, later answers are compared with this one."""
        self.given_up.update(catalog.given_up)
        if catalog.position < self._position:
            return False
        self._position = catalog.position
        return True


class GroupClient(Protocol):
    """The part of `runtime.cluster.client.ClusterClient` that the catalog client uses."""

    identity: ClusterIdentity
    on_child: Callable[[int, Child], None]

    async def request(self, request: GroupRequest, timeout_s: float, leader: bool = True) -> Answer:
        """The final answer of a request."""

    def next_request_id(self) -> bytes:
        """A fresh id for a `Write`."""

    def update_groups(
        self, groups: dict[int, Sequence[ReplicaAddress]], removed: Iterable[int] = ()
    ) -> None:
        """Learn where groups' replicas are."""

    def rediscover(self) -> None:
        """Ask where the catalog group is now."""


class GroupRoute:
    """The routing state of a group: its replicas, its presumed leader, and the log position seen.

    Attributes:
        position: Highest log index in any answer to this process. Eventual reads see everything up to it.
        lagging: Replicas that were recently behind that position; others are tried first.
        page_work: The mean work of its recent eventual pages (`routing.page_spread`).
        term: Highest term in which a replica has named a leader.
    """

    __slots__ = (
        "addresses",
        "by_node_id",
        "lagging",
        "leader",
        "nearest",
        "nodes",
        "page_work",
        "position",
        "term",
        "turn",
        "waiting",
    )

    def __init__(
        self, addresses: tuple[ReplicaAddress, ...], nodes: list[NodeLink], az: str
    ) -> None:
        self.addresses = addresses
        self.nodes = nodes
        self.by_node_id = {a.node_id: n for a, n in zip(addresses, nodes, strict=True)}
        self.leader: NodeLink | None = None
        self.waiting: list[int] = []  # ids of abandoned attempts whose calls back off, some no more
        self.turn = 0
        self.term = 0
        self.page_work = 0.0
        self.position = 1  # at least one log entry: 0 would accept a state of any age
        self.lagging: set[NodeLink] = set()
        self.nearest = [n for a, n in zip(addresses, nodes, strict=True) if a.az == az]

    def near(self) -> NodeLink | None:
        """A usable replica for an eventually consistent read: of our zone if there is one that is up to date, else
        in turn.
        """
        for node in self.nearest:
            if node.usable and node not in self.lagging and not node.is_forwarded:
                return node
        return self.any_but(None)

    def any_but(self, avoid: NodeLink | None) -> NodeLink | None:
        """Return the next usable replica in turn; `avoid`, or a forwarded one, only as a last resort."""
        count = len(self.nodes)
        found = None
        for _ in range(count):
            self.turn = (self.turn + 1) % count
            node = self.nodes[self.turn]
            if node.usable:
                if node is not avoid and not node.is_forwarded:
                    return node
                if found is None or found is avoid:
                    found = node
        return found
