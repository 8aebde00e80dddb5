"""How a set of empty storage nodes becomes a cluster, and how a node finds the cluster it belongs to.

`decide` is pure. Nodes that see the same disks reach the same decision, so they need no coordinator: group 0's
members and the cluster's id follow from the node ids of the initial nodes. A cluster is created only when all
initial nodes are reachable and each has reported, since then, that it knows no cluster.

A disk that lost its data has a new node id. It never takes the old disk's place as a member, because the old one's
acknowledgements were counted (docs/sources/raft-on-pysyncobj.md, R).
"""

import hashlib
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from catalog.cluster_version import NEWEST
from proto.wire.messages import Catalog, Hello
from proto.wire.places import ReplicaAddress
from raft.group import Environment, NodeId, Timer
from storagenode.data_directory import Identity
from storagenode.network.peers import Peers

log = logging.getLogger(__name__)

CATALOG_REPLICAS_MAX = 3
ASK_INTERVAL_S = 0.2


@dataclass(frozen=True, slots=True)
class InitialNode:
    """One node of `--initial-cluster`."""

    name: str
    az: str
    address: str


@dataclass(frozen=True, slots=True)
class Report:
    """What a reachable node says: who it is, and the cluster it knows of (None while it was not asked)."""

    node_id: str
    name: str
    az: str
    address: str
    catalog: Catalog | None
    host: str = ""


@dataclass(frozen=True, slots=True)
class Wait:
    """The decision to wait, because not enough is known; `reason` is for people."""

    reason: str


@dataclass(frozen=True, slots=True)
class Belong:
    """The decision to belong to a cluster with these catalog replicas; `replica_id` is ours, if we hold one.

    `master_key_ids` are those that the other nodes have named for their disks. `cluster_version` is the highest
    that one of them has adopted. A new cluster has the newest.
    """

    cluster_id: str
    replicas: tuple[ReplicaAddress, ...]
    replica_id: int | None
    created: bool
    position: int = 0
    is_encrypted: bool = False
    master_key_ids: frozenset[str] = frozenset()
    cluster_version: int = 0


Decision: TypeAlias = Wait | Belong


def decide(
    own: Identity,
    own_address: str,
    initial: Sequence[InitialNode],
    reports: Sequence[Report],
    own_host: str = "",
) -> Decision:
    """What an empty node is to do.

    Args:
        own: Our disk.
        own_address: Where others reach our link port.
        initial: Nodes that form the first cluster.
        reports: What the nodes that we reach said, each since all of `initial` were reachable.
        own_host: Our machine, as our hello names it.
    """
    known = [r.catalog for r in reports if r.catalog is not None and r.catalog.replicas]
    if known:
        newest = max(known, key=lambda catalog: catalog.position)
        if not newest.cluster_id:
            return Wait("a cluster is being founded")  # its founder's disk does not have it yet
        return Belong(
            newest.cluster_id,
            tuple(newest.replicas),
            _founding_replica(own, initial, newest.replicas),
            created=False,
            position=newest.position,
            is_encrypted=any(catalog.is_encrypted for catalog in known),
            master_key_ids=_master_key_ids(known),
            cluster_version=max(catalog.cluster_version for catalog in known),
        )
    if any(report.catalog is not None and report.catalog.cluster_id for report in reports):
        return Wait("a cluster exists, but nobody has said yet where its catalog is")
    if own.replaces_damaged:
        # Were the data of all nodes set aside at once, an empty cluster would else take the place of theirs.
        return Wait("damaged data of this node was set aside: it founds no new cluster")
    if all(node.name != own.name for node in initial):
        return Wait("not an initial node, and no cluster found yet")
    by_name = {report.name: report for report in reports}
    others = [node for node in initial if node.name != own.name]
    missing = sorted(node.name for node in others if node.name not in by_name)
    if missing:
        return Wait(f"initial nodes not heard from: {', '.join(missing)}")
    if any(by_name[node.name].catalog is None for node in others):
        return Wait("initial nodes have not said yet whether they know a cluster")
    disks = {own.name: Report(own.node_id, own.name, own.az, own_address, None, own_host)}
    disks.update((node.name, by_name[node.name]) for node in others)
    members = _first_members(disks)
    cluster_id = hashlib.sha256(
        "\n".join(sorted(disk.node_id for disk in disks.values())).encode()
    ).hexdigest()
    replicas = tuple(
        ReplicaAddress(number, disks[name].node_id, disks[name].address, disks[name].az)
        for number, name in enumerate(members, 1)
    )
    replica_id = members.index(own.name) + 1 if own.name in members else None
    key_ids = _master_key_ids(disk.catalog for disk in disks.values())
    return Belong(
        cluster_id,
        replicas,
        replica_id,
        created=True,
        is_encrypted=bool(key_ids),
        master_key_ids=key_ids,
        cluster_version=NEWEST,
    )


def _master_key_ids(answers: Iterable[Catalog | None]) -> frozenset[str]:
    return frozenset(each.master_key_id for each in answers if each and each.master_key_id)


def _founding_replica(
    own: Identity, initial: Sequence[InitialNode], replicas: Sequence[ReplicaAddress]
) -> int | None:
    """Return this node's replica of the catalog, if the catalog still has its founding members.

    This node may have missed the founding. The control plane opens later members as blank replicas.
    """
    count = min(CATALOG_REPLICAS_MAX, len(initial))
    if sorted(replica.replica_id for replica in replicas) != list(range(1, count + 1)):
        return None
    return next((r.replica_id for r in replicas if r.node_id == own.node_id), None)


def _first_members(disks: Mapping[str, Report]) -> list[str]:
    """Names of the nodes that hold the catalog: in different zones, then on different hosts, then by name."""
    members: list[str] = []

    def rank(name: str) -> tuple[bool, bool, str]:
        disk, chosen = disks[name], [disks[member] for member in members]
        shares_host = any(other.host == disk.host for other in chosen)
        return any(other.az == disk.az for other in chosen), shares_host, name

    for _ in range(min(CATALOG_REPLICAS_MAX, len(disks))):
        members.append(min(disks.keys() - members, key=rank))
    return sorted(members)


def has_forgotten(own: Identity, belong: Belong) -> bool:
    """Whether this node's founding replica, which the log lacks, once existed and was lost.

    The identity names its cluster only once that replica is durable. Its votes and acknowledged writes were lost
    with the log; if it were recreated under its old id, it would be counted as still holding them.
    """
    return belong.replica_id is not None and bool(own.cluster_id)


class Bootstrap:
    """Polls the other nodes until this one knows its cluster, then calls `on_cluster` once."""

    def __init__(
        self,
        own: Identity,
        own_address: str,
        initial: Sequence[InitialNode],
        peers: Peers,
        environment: Environment,
        on_cluster: Callable[[Belong], None],
        own_host: str = "",
    ) -> None:
        self._own_host = own_host
        self._own = own
        self._own_address = own_address
        self._initial = initial
        self._peers = peers
        self._environment = environment
        self._on_cluster = on_cluster
        self._answers: dict[
            str, Catalog
        ] = {}  # by node id, since the last change of who is reachable
        self._timer: Timer | None = None
        self._unsubscribe: Callable[[], None] | None = None
        self._reason = ""
        self._ended = False

    def start(self) -> None:
        """Start asking the other nodes."""
        self._unsubscribe = self._peers.subscribe_to_catalogs(self._handle_answer)
        self._peers.listen(self)
        self._ask()
        self._consider()

    def stop(self) -> None:
        """Stop asking the other nodes."""
        self._ended = True
        if self._unsubscribe is not None:
            self._unsubscribe()
            self._unsubscribe = None
        if self._timer is not None:
            self._timer.cancel()

    def peer_up(self, node: NodeId) -> None:
        """Discard earlier answers when a peer connects: it may have another disk now."""
        del node
        if not self._ended:
            self._answers.clear()
            self._peers.discover()

    def peer_down(self, node: NodeId) -> None:
        """Discard earlier answers when a peer disconnects."""
        self.peer_up(node)

    def _ask(self) -> None:
        if not self._ended:
            self._peers.discover()
            self._timer = self._environment.call_later(ASK_INTERVAL_S, self._ask)

    def _handle_answer(self, hello: Hello, catalog: Catalog) -> None:
        if not self._ended:
            self._answers[hello.node_id] = catalog
            self._consider()

    def _consider(self) -> None:
        reports = [
            Report(h.node_id, h.name, h.az, h.address, self._answers.get(h.node_id), h.host)
            for h in self._peers.up()
        ]
        decision = decide(self._own, self._own_address, self._initial, reports, self._own_host)
        if isinstance(decision, Wait):
            if decision.reason != self._reason:
                self._reason = decision.reason
                log.info("waiting for a cluster", extra={"reason": decision.reason})
            return
        self.stop()
        self._on_cluster(decision)
