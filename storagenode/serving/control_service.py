"""The gRPC service `StorageControl`: what the control plane asks of a node, and snapshots for other nodes."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import grpc
from msgspec.structs import replace

from datamodel.items.stored_items import LockedRecord
from proto import control_pb2, control_pb2_grpc
from proto.wire.feed_messages import HIDDEN, TableRules
from proto.wire.messages import Hello
from proto.wire.releases import RELEASE
from raft.group import Configuration, GroupId, Member, NodeId, ReplicaId
from raft.membership import BadConfiguration, check_configuration
from runtime.cluster.table_rules import decode_rules
from runtime.process import channels
from storagenode.data_directory import Peer
from storagenode.engines.engine import EngineFailure
from storagenode.feed.feed_state import FeedState, ends_stream, first_state
from storagenode.health.monitor import STALLED, HealthMonitor
from storagenode.network.peers import Peers
from storagenode.node import CATALOG_GROUP, Node, ReplicaRefused
from storagenode.repair.scrubbing import CopyDigest, NoDigest, NotCompared, Scrubber
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState
from storagenode.replicas.member_changes import Impossible, NotNow, change_members
from storagenode.replicas.replica import Replica
from storagenode.replicas.splits import members_of
from storagenode.serving.reports import Reports, open_transactions
from storagenode.serving.roster import Roster
from storagenode.serving.splitting import Indivisible, SplitDeferred, Splitter
from storagenode.snapshots.snapshot_sending import Busy, SnapshotSender, Unsound
from storagenode.transactions.transaction_state import after_loss
from storagenode.workers.global_indexes.comparing import Chunks, IndexComparer
from storagenode.workers.global_indexes.pieces import NotComparable

log = logging.getLogger(__name__)

DIGEST_TIMEOUT_S = 2.0
INTENTS_POLL_S = 0.02
INTENTS_POLLS_MAX = 100
"""How often a call looks whether intents have ended. Together that is well below the admin's timeout."""
COMPARISON_S_MAX = 6 * 3600.0


class ControlService(control_pb2_grpc.StorageControlServicer):
    """The service over a `Node`. Every call is idempotent."""

    def __init__(
        self,
        node: Node,
        sender: SnapshotSender,
        peers: Peers,
        own: Callable[[], Hello],
        scrubber: Scrubber | None = None,
        comparer: IndexComparer | None = None,
        splitter: Splitter | None = None,
        life: bytes = b"-",
        disk_report: Callable[[], control_pb2.NodeStatusResponse] = control_pb2.NodeStatusResponse,
        why_no_replicas: Callable[[], str] = str,
        awaits_vectors: Callable[[], bool] = lambda: False,
        health: HealthMonitor | None = None,
        progress: Callable[[], Iterable[control_pb2.Progress]] = tuple,
        roster: Roster | None = None,
    ) -> None:
        self._roster = roster
        self._health = health
        self._progress = progress
        self._why_no_replicas = why_no_replicas
        self._reports = Reports(node, own, life, disk_report, awaits_vectors)
        self._splitter = splitter
        self._scrubber = scrubber
        self._comparer = comparer
        self._node = node
        self._sender = sender
        self._peers = peers
        self._own = own
        # A catalog that went back gives the id of a table out again, and with it the keys of closed replicas.
        self._closed_tables: set[int] = set()
        node.close_listeners.append(lambda replica: self._closed_tables.add(replica.table_id))
        node.close_listeners.append(sender.release_all_of)

    def _check_may_hold(self, group: int) -> None:
        """Raise `ReplicaRefused` if the group would be new here, and this node takes no further replicas."""
        if group not in self._node.replicas and (reason := self._why_no_replicas()):
            raise ReplicaRefused(reason)

    @contextmanager
    def _reporting_engine_failure(self) -> Iterator[None]:
        """Report an engine failure to the node as well as the caller, since the node must not continue with it."""
        try:
            yield
        except EngineFailure as error:
            self._node.on_engine_failure(error)
            raise

    async def OpenReplica(  # noqa: N802  # the names of gRPC methods are the schema's
        self, request: control_pb2.OpenReplicaRequest, context: Any
    ) -> control_pb2.OpenReplicaResponse:
        """Open a replica of a new group; answers once that is durable."""
        partition = request.partition
        self._learn(partition.replicas)
        members = tuple(
            Member(ReplicaId(replica.replica_id), NodeId(replica.node_id))
            for replica in partition.replicas
        )
        state = _first_state(partition)
        if len(members) == 1 and self._peers.given_up:
            # It takes the place of a partition of which `quorate recover` has found no copy.
            lost = after_loss(state.transactions, 0, partition.created_ms * 1000)
            state = replace(state, transactions=lost)
        own = self._own()
        configuration = Configuration(members)
        try:
            check_configuration(configuration)
        except BadConfiguration as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        if (request.replica_id, own.node_id) not in {(m.replica_id, m.node_id) for m in members}:
            await context.abort(
                grpc.StatusCode.INVALID_ARGUMENT,
                f"replica {request.replica_id} is not on node {own.node_id}",
            )
        if partition.start >= partition.end:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the key range is empty")
        try:
            self._check_may_hold(partition.group)
            with self._reporting_engine_failure():
                is_spare = self._node.spare_ranges.overlaps(state.start, state.end)
                if is_spare or request.reuses_keys or state.table_id in self._closed_tables:
                    await self._node.clear_range(GroupId(partition.group), state)
                    self._check_may_hold(partition.group)
                self._node.open_replica(
                    GroupId(partition.group),
                    ReplicaId(request.replica_id),
                    configuration,
                    state,
                    campaign=request.campaign,
                    expected_bytes=request.expected_bytes,
                )
        except ReplicaRefused as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        await self._node.durable()
        return control_pb2.OpenReplicaResponse()

    async def ClusterVersion(  # noqa: N802
        self, request: control_pb2.ClusterVersionRequest, _context: Any
    ) -> control_pb2.ClusterVersionResponse:
        """Adopt a cluster version if one is named, and tell which processes are older than this node."""
        await self._peers.gate.raise_to(request.adopt)
        return self._peers.gate.report()

    async def ConfigureGroup(  # noqa: N802
        self, request: control_pb2.ConfigureGroupRequest, context: Any
    ) -> control_pb2.ConfigureGroupResponse:
        """Let a partition that is led here follow newer rules of its table; answers once that is committed."""
        replica = self._node.replicas.get(GroupId(request.group))
        try:
            rules = decode_rules(request.rules)
        except ValueError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
            raise  # never: abort does
        if replica is None or request.group == CATALOG_GROUP:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"no replica of group {request.group}")
        assert replica is not None
        if not await _outlast_intents(replica, rules):
            await context.abort(grpc.StatusCode.UNAVAILABLE, "a transaction may still write")
        if not await _outcome(partial(replica.configure_rules, rules)):
            await context.abort(grpc.StatusCode.UNAVAILABLE, "not the leader")
        return control_pb2.ConfigureGroupResponse()

    async def ReportTransactions(  # noqa: N802
        self, request: control_pb2.ReportTransactionsRequest, context: Any
    ) -> control_pb2.ReportTransactionsResponse:
        """Report a partition's intents and decisions once it is surely led here. A deposed leader lacks some."""
        replica = self._node.replicas.get(GroupId(request.group))
        leadership = None if replica is None else replica.leadership
        if (
            leadership is None
            or not await _outcome(partial(leadership.unlogged.when_certain, 0))
            or leadership.is_over
        ):
            await context.abort(grpc.StatusCode.UNAVAILABLE, "not the leader")
        assert replica is not None
        return control_pb2.ReportTransactionsResponse(
            transactions=open_transactions(replica, with_keys=False),
            end=replica.end,
            rules_version=0 if replica.feed.rules is None else replica.feed.rules.version,
        )

    async def SplitGroup(  # noqa: N802
        self, request: control_pb2.SplitGroupRequest, context: Any
    ) -> control_pb2.SplitGroupResponse:
        """Split a partition that is led here; answers once that is done."""
        try:
            if self._splitter is None or request.group == CATALOG_GROUP:
                raise Indivisible("this partition is never split")
            group = GroupId(request.group)
            if request.withdraw:
                replica, past_split = await self._splitter.withdraw(group, request.child)
            else:
                replica, past_split = await self._splitter.split(
                    group,
                    request.child,
                    request.epoch,
                    request.at,
                    by_load=request.by_load,
                    seen_index=request.seen_index if request.HasField("seen_index") else None,
                    term=request.term,
                )
        except SplitDeferred as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
            raise  # never: abort does
        except Indivisible as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
            raise  # never: abort does
        child = past_split.child
        return control_pb2.SplitGroupResponse(
            parent=control_pb2.Partition(
                group=request.group,
                table_id=replica.table_id,
                start=replica.start,
                end=child.start,
                epoch=child.epoch,
                replicas=self._addresses(replica.configuration),
            ),
            child=control_pb2.Partition(
                group=child.group,
                table_id=replica.table_id,
                start=child.start,
                end=child.end,
                epoch=child.epoch,
                replicas=self._addresses(members_of(child)),
            ),
        )

    def _addresses(self, configuration: Configuration) -> list[control_pb2.Replica]:
        return [
            control_pb2.Replica(
                replica_id=address.replica_id,
                node_id=address.node_id,
                address=address.address,
                az=address.az,
            )
            for address in self._node.addresses(configuration.members)
        ]

    async def CloseReplica(  # noqa: N802
        self, request: control_pb2.CloseReplicaRequest, context: Any
    ) -> control_pb2.CloseReplicaResponse:
        """Close a replica for good; answers once that is durable. Its data is deleted afterwards."""
        replica_id = ReplicaId(request.replica_id) if request.replica_id else None
        if request.group == CATALOG_GROUP and replica_id is None:
            await context.abort(
                grpc.StatusCode.INVALID_ARGUMENT, "a replica of the catalog is closed by its id"
            )
        with self._reporting_engine_failure():
            await self._node.close_replica(GroupId(request.group), replica_id)
        return control_pb2.CloseReplicaResponse()

    async def JoinReplica(  # noqa: N802
        self, request: control_pb2.JoinReplicaRequest, context: Any
    ) -> control_pb2.JoinReplicaResponse:
        """Open a blank replica of a group that exists elsewhere; answers once that is durable."""
        partition = request.partition
        self._learn(partition.replicas)
        if partition.start >= partition.end or not request.replica_id:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no key range, or no replica id")
        try:
            self._check_may_hold(partition.group)
            with self._reporting_engine_failure():
                self._node.join_replica(
                    GroupId(partition.group), ReplicaId(request.replica_id), _first_state(partition)
                )
        except ReplicaRefused as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        await self._node.durable()
        return control_pb2.JoinReplicaResponse()

    async def ChangeMembers(  # noqa: N802
        self, request: control_pb2.ChangeMembersRequest, context: Any
    ) -> control_pb2.ChangeMembersResponse:
        """Change the members of a group that is led here; answers once that is applied."""
        self._learn(request.proposed)
        replica = self._node.replicas.get(GroupId(request.group))
        try:
            if replica is None:
                raise NotNow(f"no replica of group {request.group}")
            expected, proposed = _members(request.expected), _members(request.proposed)
            await change_members(replica, expected, proposed, request.outgoing_replica_id)
        except NotNow as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
        except Impossible as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        return control_pb2.ChangeMembersResponse()

    def _learn(self, replicas: Iterable[control_pb2.Replica]) -> None:
        self._peers.learn(
            (Peer(each.node_id, each.node_id, each.az, each.address) for each in replicas),
            hearsay=True,
        )

    async def NodeStatus(  # noqa: N802
        self, request: control_pb2.NodeStatusRequest, context: Any
    ) -> control_pb2.NodeStatusResponse:
        """Report this node's replicas (see `Reports`), and its health.

        A stalled node refuses, because its replicas' roles are out of date. So admins of every release treat it as
        a node that is down.
        """
        health = self._health
        if health is not None and health.is_stalled:
            await context.abort(grpc.StatusCode.UNAVAILABLE, STALLED)
        answer = await self._reports.answer(request)
        if not request.groups:
            answer.progress.extend(self._progress())
            answer.release = RELEASE
            answer.versions.CopyFrom(self._peers.gate.report())
            if self._roster is not None:
                answer.roster.CopyFrom(self._roster.report())
        if health is not None:
            answer.passed_over = health.why_passed_over()
            answer.stuck_followers.extend(health.stuck_followers)
        return answer

    async def TransferLeadership(  # noqa: N802
        self, request: control_pb2.TransferLeadershipRequest, context: Any
    ) -> control_pb2.TransferLeadershipResponse:
        """Ask other replicas to take over; says how many were asked."""
        del context
        to = ReplicaId(request.to_replica_id) if request.to_replica_id else None
        transferred = 0
        for group, replica in self._node.replicas.items():
            if (
                (request.all or group == request.group)
                and replica.status.is_leading
                and replica.status.group.transfer_leadership(None if request.all else to)
            ):
                transferred += 1
        return control_pb2.TransferLeadershipResponse(transferred=transferred)

    async def ReplicaDigest(  # noqa: N802
        self, request: control_pb2.ReplicaDigestRequest, context: Any
    ) -> control_pb2.ReplicaDigestResponse:
        """The digest of our replica at a log position."""
        del context
        scrubber = self._scrubber
        digest = (
            NoDigest.SKIPPED if scrubber is None else scrubber.digest(request.group, request.index)
        )
        if isinstance(digest, NoDigest):
            return control_pb2.ReplicaDigestResponse(
                is_skipped=digest is not NoDigest.NOT_YET, is_expired=digest is NoDigest.EXPIRED
            )
        return control_pb2.ReplicaDigestResponse(
            digest=digest, is_copy=isinstance(digest, CopyDigest)
        )

    async def RepairReplica(  # noqa: N802
        self, request: control_pb2.RepairReplicaRequest, context: Any
    ) -> control_pb2.RepairReplicaResponse:
        """Repair our replica, whose digest differs from the majority's."""
        del context
        if self._scrubber is not None:
            self._scrubber.repair(request.group, request.index, request.digest)
        return control_pb2.RepairReplicaResponse()

    async def Scrub(  # noqa: N802
        self, request: control_pb2.ScrubRequest, context: Any
    ) -> control_pb2.ScrubResponse:
        """Compare the replicas of a group that is led here; answers when that is done."""
        try:
            if self._scrubber is None:
                raise NotCompared("this node does not scrub")
            comparison = await self._scrubber.scrub(request.group)
        except NotCompared as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
            raise  # never: abort does
        return control_pb2.ScrubResponse(
            index=comparison.index,
            replicas=[
                control_pb2.ScrubResponse.Verdict(
                    replica_id=member.replica_id, node_id=member.node_id, verdict=verdict.value
                )
                for member, verdict in comparison.verdicts.items()
            ],
        )

    async def ScrubIndexes(  # noqa: N802
        self, request: control_pb2.ScrubIndexesRequest, context: Any
    ) -> control_pb2.ScrubIndexesResponse:
        """Compare a table's partition that is led here with its global indexes; answers when that is done."""
        try:
            if self._comparer is None:
                raise NotComparable("this node does not compare indexes")
            if request.only_realigns:
                await self._comparer.realign(request.group)
                return control_pb2.ScrubIndexesResponse()
            parts = await self._comparer.compare(
                request.group, after_recovery=request.after_recovery
            )
        except NotComparable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
            raise  # never: abort does
        return control_pb2.ScrubIndexesResponse(
            parts=[
                control_pb2.ScrubIndexesResponse.Part(
                    index_number=part.index,
                    group=part.group,
                    is_filling=part.position is None,
                    position=part.position or 0,
                    entries=part.entries,
                    missing=part.missing,
                    surplus=part.surplus,
                    wrong=part.wrong,
                    settled=part.settled,
                    is_cut=part.is_cut,
                    unfit=part.unfit,
                )
                for part in parts
            ]
        )

    async def EntryDigests(  # noqa: N802
        self, request: control_pb2.EntryDigestsRequest, context: Any
    ) -> AsyncIterator[control_pb2.EntryDigestsChunk]:
        """Stream digests of the current entries of an index's partition."""
        try:
            if self._comparer is None:
                raise NotComparable("this node does not compare indexes")
            async for chunk in self._comparer.digests(request):
                yield chunk
        except NotComparable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))

    async def FetchSnapshot(  # noqa: N802
        self, request: control_pb2.FetchSnapshotRequest, context: Any
    ) -> AsyncIterator[control_pb2.SnapshotChunk]:
        """Stream a replica's state, as fast as the reader and the node's rate limit allow."""
        replica = self._node.replicas.get(GroupId(request.group))
        if replica is None:
            await context.abort(grpc.StatusCode.NOT_FOUND, f"no replica of group {request.group}")
        assert replica is not None
        at_least = max(request.at_least_index, replica.engine_held.index)
        if not replica.status.serves or replica.applied_index < at_least:
            await context.abort(
                grpc.StatusCode.FAILED_PRECONDITION,
                f"this replica has no sound state at {at_least}",
            )
        try:
            with self._sender.hold(replica, request) as held:
                async for chunk in self._sender.stream(held, request, self._own().node_id):
                    yield chunk
        except LockedRecord:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "the table's key is not available")
        except DAMAGE as error:
            replica.fail(error)
            await context.abort(grpc.StatusCode.DATA_LOSS, str(error))
        except Unsound as error:
            await context.abort(grpc.StatusCode.DATA_LOSS, str(error))
        except Busy as error:
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, str(error))


def _first_state(partition: control_pb2.Partition) -> ReplicaState:
    feed = FeedState()
    if partition.rules:
        feed = first_state(decode_rules(partition.rules), partition.created_ms)
    return ReplicaState(
        STATE_VERSION,
        partition.table_id,
        partition.start,
        partition.end,
        partition.epoch,
        feed_enabled=partition.group == CATALOG_GROUP,
        feed=feed,
    )


def _members(replicas: Iterable[control_pb2.Replica]) -> Configuration:
    return Configuration(
        tuple(
            Member(ReplicaId(each.replica_id), NodeId(each.node_id), each.is_learner)
            for each in replicas
        )
    )


class GrpcDigests:
    """`scrubbing.DigestClient` over gRPC. Calls are rare, so each opens its own channel."""

    def __init__(self, open_channel: Callable[..., Any] = channels.open_channel) -> None:
        """Create; `open_channel` as `channels.open_channel`."""
        self._open_channel = open_channel

    async def digest(self, peer: Peer, group: int, index: int) -> bytes | NoDigest:
        """See `DigestClient`."""
        request = control_pb2.ReplicaDigestRequest(group=group, index=index)
        answer = await self._ask(peer, lambda s: s.ReplicaDigest(request, timeout=DIGEST_TIMEOUT_S))
        if answer is None:
            return NoDigest.SILENT
        if answer.HasField("digest"):
            return CopyDigest(answer.digest) if answer.is_copy else bytes(answer.digest)
        if answer.is_expired:
            return NoDigest.EXPIRED
        return NoDigest.SKIPPED if answer.is_skipped else NoDigest.NOT_YET

    async def repair(self, peer: Peer, group: int, index: int, digest: bytes) -> bool:
        """See `DigestClient`."""
        request = control_pb2.RepairReplicaRequest(group=group, index=index, digest=digest)
        answer = await self._ask(peer, lambda s: s.RepairReplica(request, timeout=DIGEST_TIMEOUT_S))
        return answer is not None

    async def _ask(self, peer: Peer, call: Callable[[Any], Any]) -> Any:
        async with self._open_channel(peer.grpc) as channel:
            try:
                return await call(control_pb2_grpc.StorageControlStub(channel))  # type: ignore[no-untyped-call]
            except grpc.aio.AioRpcError as error:
                log.info(
                    "another replica has not answered a call of a scrub",
                    extra={"node": peer.node_id, "reason": str(error.code())},
                )
                return None


class GrpcEntryDigests:
    """`comparing.Ask` over gRPC. Calls are rare, so each opens its own channel."""

    def __init__(self, open_channel: Callable[..., Any] = channels.open_channel) -> None:
        """Create; `open_channel` as `channels.open_channel`."""
        self._open_channel = open_channel

    async def __call__(self, address: str, request: control_pb2.EntryDigestsRequest) -> Chunks:
        """See `comparing.Ask`."""
        async with self._open_channel(address) as channel:
            stub = control_pb2_grpc.StorageControlStub(channel)  # type: ignore[no-untyped-call]
            try:
                async for chunk in stub.EntryDigests(request, timeout=COMPARISON_S_MAX):
                    yield chunk
            except grpc.aio.AioRpcError as error:
                raise NotComparable(f"{error.code().name}: {error.details()}") from error


async def _outlast_intents(replica: Replica, rules: TableRules) -> bool:
    """Wait for the intents that must end before new rules close a stream's shard; return whether they have.

    An intent may be part of an acknowledged transaction, whose record needs the shard. Later intents do not count,
    since their transactions overlap the stream's end, and a busy table always has some. They do count if the table
    is being deleted. None can slip in then, because rules come before the writes of the next entry.

    Rules that hide a partition never wait: it has been drained, or its intents are given up with it.
    """
    leadership = replica.leadership
    if leadership is None or rules.fence >= HIDDEN or not ends_stream(replica.feed, rules):
        return True
    awaited = set(leadership.transactions.locked.values())
    for _ in range(INTENTS_POLLS_MAX):
        with_intents = set(leadership.transactions.locked.values())
        awaited = with_intents if rules.is_closing else awaited & with_intents
        if not awaited:
            return True
        await asyncio.sleep(INTENTS_POLL_S)
        if replica.leadership is not leadership:
            break
    return False


async def _outcome(begin: Callable[[Callable[[bool], None]], None]) -> bool:
    """Call `begin` with a callback, and return what that receives."""
    outcome: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
    begin(lambda is_done: None if outcome.done() else outcome.set_result(is_done))
    return await outcome
