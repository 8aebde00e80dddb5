"""What arrives on the links that others dialled: requests for replicas, and raft's batches."""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from types import MappingProxyType
from typing import Any, Final

from msgspec.structs import replace

from catalog.rows import CATALOG_GROUP
from datamodel.errors import InternalServerError
from proto.wire.clock_messages import AskTime
from proto.wire.disk_messages import DiskReport
from proto.wire.feed_messages import CAUSE_LOAD, DescribeFeed, ReadFeed
from proto.wire.group_messages import DiskFull, ManifestAt, Standing
from proto.wire.health_messages import AskHealth, Health
from proto.wire.inspection_messages import Inspect, Inspected, ProcessHeartbeat
from proto.wire.link import Link
from proto.wire.messages import (
    Discover,
    Forward,
    Get,
    GetEach,
    Hello,
    Message,
    OutcomeUnknown,
    Query,
    RaftBatch,
    Refused,
    Stats,
    Traced,
    Unavailable,
    Write,
    WrongPartition,
)
from proto.wire.route_messages import AskLeaders, EndForwarding, Leaders, OpenForwarding
from proto.wire.throughput_messages import AskUse, TellUse
from proto.wire.trace_messages import TracedEntry
from proto.wire.transaction_messages import GetTogether
from proto.wire.vector_messages import VectorsKept
from raft.group import NodeId
from raft.host import MultiRaftHost
from runtime.settings.setting import ADMIN, ROUTER
from storagenode.network.forwarding import CLIENT_ROLE, Forwarding
from storagenode.network.peers import STORAGE_ROLE, Peers
from storagenode.node import Node
from storagenode.replicas import write_kinds
from storagenode.replicas.replica import Replica
from storagenode.replicas.write_kinds import kind_of
from storagenode.serving.backlog import Backlog
from storagenode.serving.clients import Clients
from storagenode.serving.inspections import Inspections
from storagenode.throughput.disk_reserve import DiskReserve
from storagenode.throughput.partition_limits import PartitionLimits
from storagenode.throughput.table_shares import TableShares

log = logging.getLogger(__name__)

REPLICA_REQUESTS: Final[dict[type[Any], Callable[[Replica, Link, Any], None]]] = {
    Get: Replica.on_get,
    GetEach: Replica.on_query,
    GetTogether: Replica.on_get_together,
    Write: Replica.on_write,
    Query: Replica.on_query,
    ReadFeed: lambda replica, link, request: replica.on_feed(link, request),
    DescribeFeed: lambda replica, link, request: replica.on_describe_feed(link, request),
    Stats: Replica.on_stats,
}


def _is_of_job(link: Link, request: Write) -> bool:
    """Whether a write fills a table or an index, or belongs to a bulk put."""
    batch = request.batch
    if request.cause == CAUSE_LOAD or (batch is not None and batch.after_key != batch.upto_key):
        return bool(request.actions) and not request.catches_up
    is_bulk = request.each or bool(request.local_indexes)
    return (
        is_bulk
        and (link.peer.acts_for or link.peer.role) == ADMIN
        and request.group != CATALOG_GROUP
    )


class Requests:
    """A storage node's `proto.wire.link.LinkHandler`.

    Attributes:
        on_traced: Takes the messages about traces; None in a node that makes no spans, and is sent none.
    """

    def __init__(
        self,
        node: Node,
        host: MultiRaftHost,
        peers: Peers,
        limits: PartitionLimits,
        reserve: DiskReserve,
        forwarding: Forwarding,
        master_key_id: Callable[[], str],
        others: Mapping[type[Any], Callable[[Replica, Link, Any], None]] = MappingProxyType({}),
        inspections: Inspections | None = None,
        on_health: Callable[[str, AskHealth | Health], None] = lambda node_id, message: None,
    ) -> None:
        """Create a node's handler of links.

        Args:
            node: The node whose replicas answer.
            host: Gets raft's batches.
            peers: Which links of other storage nodes count.
            limits: The limits on what a partition may serve.
            reserve: Knows which disks are full.
            forwarding: Passes requests on to other nodes.
            master_key_id: Returns the value of `Catalog.master_key_id`.
            others: Answer further kinds of requests for a replica.
            inspections: Takes questions about processes; None in a node that is sent none.
            on_health: Takes other nodes' messages about health.
        """
        self.on_traced: Callable[[Link, Traced | TracedEntry], None] | None = None
        self._master_key_id = master_key_id
        self._node = node
        self._replicas: dict[Any, Replica] = node.replicas
        self._host = host
        self._peers = peers
        self._reserve = reserve
        self._forwarding = forwarding
        self._inspections = inspections
        self._on_health = on_health
        self._clients: dict[Link, Hello] = {}
        self._backlog = Backlog(node.environment, self._handle)
        self._signs = Clients(node.environment, node.jobs, peers, self._is_history)
        self._shares = TableShares(node.now)
        self._handlers = {kind: limits.limited(kind, h) for kind, h in REPLICA_REQUESTS.items()}
        self._handlers.update(others)

    def on_up(self, link: Link) -> None:
        """Accept the link of a router, an admin or a storage node."""
        if not self._peers.gate.admits(link):
            return
        if link.peer.acts_for and link.peer.role != CLIENT_ROLE:
            link.close("only a storage node may act for another role")
        elif link.peer.role == STORAGE_ROLE:
            self._peers.accept(link)
            if self._peers.given_up:
                self._tell_catalog(link, 0)
            return
        if link.peer.role in (ROUTER, ADMIN) and link.peer.node_id:
            self._clients[link] = link.peer
        if self._inspections is not None:
            self._inspections.accept(link)

    def clients(self) -> list[Hello]:
        """Return the hellos of the routers and admins that have a link to this node."""
        return list(self._clients.values())

    def on_down(self, link: Link) -> None:
        """Handle the end of a link."""
        self._peers.gate.forget(link)
        self._forwarding.forget(link)
        self._clients.pop(link, None)
        if link.peer.role == STORAGE_ROLE:
            self._peers.forget(link)
        elif self._inspections is not None:
            self._inspections.forget(link)

    def on_part(self, link: Link) -> None:
        """Handle part of a long message. Requests are answered only when they are whole."""
        if self._peers.is_current(link):
            self._host.peer_is_sending(NodeId(link.peer.node_id))

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """Handle each message; the failure of one request does not affect the others."""
        peer = link.peer
        if peer.node_id in self._peers.given_up:
            self._tell_catalog(link, 0)
            return
        if (peer.acts_for or peer.role) == ROUTER:
            if not self._peers.has_clients:
                self._signs.look_at(messages)
            self._backlog.take(link, messages)
            return
        for message in messages:
            if type(message) is RaftBatch:
                if self._peers.is_current(link):
                    node_id, batch = NodeId(link.peer.node_id), message.payload
                    self._peers.batches[node_id] = message.durable_batch
                    if message.has_clients and not self._signs.are_near:
                        self._signs.note_near()
                    if self._reserve.is_exhausted:
                        batch = self._reserve.filtered(node_id, batch, self._host.groups())
                    self._host.receive(node_id, batch)
            else:
                self._handle(link, message)

    def _is_history(self, group: int) -> bool:
        replica, node = self._replicas.get(group), self._node
        return replica is not None and node.write_turns.is_history(replica.table_id, node.now())

    def _handle_due(self, link: Link, request: Write) -> None:
        if link.is_up:
            self._handle(link, request, is_due=True)

    def _handle(self, link: Link, message: Message, *, is_due: bool = False) -> None:
        try:
            self._answer(link, message, is_due)
        except Exception as error:  # noqa: BLE001  # it must not reach the link that all share
            self._answer_failure(link, message, error)

    def _answer_failure(self, link: Link, message: Any, error: Exception) -> None:
        kind, failures = type(message), self._node.failures
        replica = self._replicas.get(message.group) if kind in self._handlers else None
        if kind is Write:
            failures.note(message, error)
            # It may be queued. A client's error allows for that, but other senders take a refusal as "not done".
            if kind_of(message) in (write_kinds.CLIENT, write_kinds.EACH):
                link.send(Refused(message.id, InternalServerError.code, ""))
            else:
                link.send(OutcomeUnknown(message.id, "internal error"))
        elif replica is not None:
            link.send(failures.answer(replica, message, error))
        else:
            failures.note(message, error)
            if kind in (Discover, TellUse, AskUse):
                link.send(Unavailable(message.id, "internal error"))

    def _answer(self, link: Link, message: Any, is_due: bool) -> None:
        kind = type(message)
        handler = self._handlers.get(kind)
        if handler is not None:
            replica = self._replicas.get(message.group)
            if replica is None:
                link.send(WrongPartition(message.id, message.group))
            elif self._peers.is_suspended:
                link.send(Unavailable(message.id, "the disk went back in time"))
            elif (
                kind is Write
                and (message.cause == CAUSE_LOAD or link.peer.role != ROUTER)
                and not is_due
                and _is_of_job(link, message)
            ):
                self._node.job_writes.take(
                    replica, message, partial(self._handle_due, link, message)
                )
            elif not (
                self._reserve.full
                and kind is Write
                and self._reserve.refuses(replica, link, message)
            ):
                handler(replica, link, message)
        elif kind is TellUse or kind is AskUse:
            catalog = self._replicas.get(message.group)
            if catalog is None:
                link.send(WrongPartition(message.id, message.group))
            else:
                self._shares.answer(link, catalog, message)
        elif kind is Standing or kind is ManifestAt:
            if self._peers.is_current(link):
                self._node.groups.receive(link.peer.node_id, message)
        elif kind is DiskFull:
            if self._peers.is_current(link):
                self._reserve.handle(link.peer.node_id)
        elif kind is DiskReport:
            self._peers.take_disk_report(link, message)
        elif kind is AskHealth or kind is Health:
            if self._peers.is_current(link):
                self._on_health(link.peer.node_id, message)
        elif kind is VectorsKept:
            if self._peers.is_current(link):
                self._node.vectors.take_report(link.peer.node_id, message)
        elif kind is Discover:
            self._tell_catalog(link, message.id)
        elif kind is AskTime and self._peers.clock is not None:
            self._peers.clock.answer(link, message, is_voter=link.peer.role == STORAGE_ROLE)
        elif kind is AskLeaders:
            link.send(Leaders(message.id, self._leaders(message.groups)))
        elif kind is Forward or kind is OpenForwarding or kind is EndForwarding:
            self._forwarding.take(link, message)
        elif (kind is Traced or kind is TracedEntry) and self.on_traced is not None:
            self.on_traced(link, message)
        elif kind in (Inspect, Inspected, ProcessHeartbeat) and self._inspections is not None:
            self._inspections.take(link, message)
        else:
            log.warning("unexpected message", extra={"kind": kind.__name__})

    def _tell_catalog(self, link: Link, request_id: int) -> None:
        answer = self._node.catalog_answer(request_id)
        starts = self._peers.starts_of(link.peer.node_id)
        given_up, is_encrypted = sorted(self._peers.given_up), bool(self._node.cipher.node_head)
        answer = replace(
            answer,
            starts_of_asker=starts,
            given_up=given_up,
            batch=self._peers.own_batch(),
            cluster_version=self._peers.gate.version,
        )
        link.send(replace(answer, is_encrypted=is_encrypted, master_key_id=self._master_key_id()))

    def _leaders(self, groups: list[int]) -> list[tuple[int, str, int]]:
        found: list[tuple[int, str, int]] = []
        for group in groups:
            replica = self._replicas.get(group)
            if replica is None or (leader := replica.status.leader) is None:
                continue
            if replica.status.is_leading or leader.replica_id != replica.replica_id:
                found.append((group, leader.node_id, replica.status.group.term))
        return found
