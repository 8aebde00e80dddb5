"""Sends the changes of the partitions led here to the regions that have replicas of their tables.

There is one `_Sender` for each partition and region. It sends one batch at a time, in order, until that is
accepted.
A region's progress is recorded periodically in the partition's replicated state. The next leader, or the children
of a split, continue from there and resend some changes, which is harmless. Nothing is dropped while a region is
down; one that is down for too long gets a full copy instead. All copies of a node share one rate limit, which does
not apply to changes.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol

import grpc
from msgspec.structs import replace
from prometheus_client import CollectorRegistry

from datamodel.catalog.global_tables.departures import departure_ms
from datamodel.catalog.global_tables.new_replicas import is_too_new
from datamodel.catalog.global_tables.watching import held_beat
from datamodel.catalog.job_kinds import RECOVER_TABLE, Step
from datamodel.catalog.rows import RECOVERY_SHIFT, REGIONS
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.errors import Corruption
from proto import replication_pb2, replication_pb2_grpc
from proto.wire.feed_messages import TableRules
from proto.wire.region_messages import COPY_DONE, SentTo
from raft.group import GroupId
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.copies import APART_REASON, stands_apart
from runtime.process.channels import OWN_CONNECTION
from storagenode.engines.engine import Engine, EngineFailure
from storagenode.feed.consumers import Images, Kind
from storagenode.feed.feed_state import FeedChange, FeedState
from storagenode.node import Node
from storagenode.replicas.leading.versions import region_of
from storagenode.replicas.replica import Replica
from storagenode.snapshots.token_bucket import TokenBucket
from storagenode.workers.regions.batches import BYTES_MAX, RegionBatch, Source, next_batch
from storagenode.workers.regions.measures import RegionCollector

log = logging.getLogger(__name__)

SEND_TIMEOUT_S: Final = 10.0
RETRY_S: Final = (0.05, 0.1, 0.2, 0.5, 1.0, 2.0)
SMALL_BATCH: Final = 100
GATHER_S: Final = 0.02
"""Minimum interval between small batches: a batch costs both regions as much as dozens of changes."""
NOTE_S: Final = 1.0
"""Interval for recording how far a region is, while there is something to send."""
LOCKED_REST_S: Final = 1.0
REST_S: Final = 30.0
"""Interval at which an idle sender checks whether it is still wanted."""
CHANNEL_S: Final = 60.0
"""Interval for replacing the channel to a silent region: a channel keeps the certificates it was opened with."""
LATENCY_WEIGHT: Final = 0.1
"""The weight of the newest batch in the reported mean latency."""
BACKLOG_MAX: Final = 2_000_000
"""Changes that a partition keeps for a region that is away; with more it gets a copy of all items instead."""


COPY_RATE_BYTES: Final = 8 << 20
"""Default limit on the bytes per second that a node copies to other regions."""


class SenderAccess(Protocol):
    """The part of `cluster_access.ClusterAccess` that senders use."""

    @property
    def view(self) -> CatalogView:
        """The copy of the catalog."""

    async def catch_up(self) -> None:
        """Bring that copy up to date. Raises `CatalogUnavailable`."""


class RegionChannels:
    """Channels to other regions, by their endpoints."""

    def __init__(
        self,
        access: Callable[[], SenderAccess],
        open_channel: Callable[..., Any],
        cluster_id: Callable[[], str],
    ) -> None:
        """Create the set of channels, with none open yet.

        Args:
            access: Reaches the catalog, which says where regions are.
            open_channel: Opens a gRPC channel, as `channels.open_channel`.
            cluster_id: The id of this node's cluster.
        """
        self.access = access
        self.cluster_id = cluster_id
        self._open = open_channel
        self._channels: dict[str, Any] = {}
        self._failing_since: dict[str, float] = {}
        self._replaced: dict[str, Any] = {}  # others may still be asking through them

    def _endpoint(self, region: str) -> str:
        setting = self.access().view.settings.get(REGIONS)
        return "" if setting is None else str(setting.values.get(region, ""))

    @property
    def is_apart(self) -> bool:
        """Whether this cluster is a copy that must leave other regions alone."""
        return stands_apart(self.cluster_id(), self.access().view.settings)

    def stub(self, region: str) -> Any:
        """The replication service of a region; None if nobody said where it is, or this cluster stands apart."""
        endpoint = self._endpoint(region)
        if not endpoint or self.is_apart:
            return None
        if endpoint not in self._channels:
            self._channels[endpoint] = self._open(endpoint, options=OWN_CONNECTION)
        return replication_pb2_grpc.ReplicationStub(self._channels[endpoint])  # type: ignore[no-untyped-call]

    def apply_request(
        self, table: TableDescription, region: str, versions: list[replication_pb2.ItemVersion]
    ) -> replication_pb2.ApplyRequest:
        """Return a batch for a region, with what lets that region refuse a copy or an older state of this one."""
        assert table.replication is not None, "it has other regions"
        own = table.replication.region
        return replication_pb2.ApplyRequest(
            table_name=table.name,
            global_id=table.replication.global_id,
            versions=versions,
            region=own,
            departed_ms=departure_ms(table.replication, own),
            to=region,
            cluster_id=self.cluster_id(),
            beat=held_beat(self.access().view.settings, region),
        )

    async def failed(self, region: str, now: float) -> None:
        """Record that a region did not answer. Now and then, give the next attempt another channel."""
        endpoint = self._endpoint(region)
        since = self._failing_since.setdefault(endpoint, now)
        if now - since < CHANNEL_S or endpoint not in self._channels:
            return
        self._failing_since[endpoint] = now
        old = self._replaced.pop(endpoint, None)
        self._replaced[endpoint] = self._channels.pop(endpoint)
        if old is not None:
            await old.close()

    async def close(self) -> None:
        """Close all channels."""
        channels = [*self._channels.values(), *self._replaced.values()]
        self._channels, self._replaced = {}, {}
        for channel in channels:
            await channel.close()


class RegionSender:
    """All senders of a node."""

    def __init__(
        self,
        node: Node,
        engine: Engine,
        peers: RegionChannels,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        registry: CollectorRegistry,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        backlog_max: int = BACKLOG_MAX,
        copy_rate_bytes: int = COPY_RATE_BYTES,
        on_latency: Callable[[int, str, float], None] = lambda *_: None,
    ) -> None:
        """Create; it is to join the node's `consumers`.

        Args:
            node: The node that has the partitions.
            engine: The store.
            peers: Other regions.
            now: Monotonic seconds.
            wall_clock: Unix seconds.
            registry: Gets the metrics.
            spawn: Runs a coroutine in the background.
            backlog_max: Changes that are kept for a region that is away.
            copy_rate_bytes: Per second, of all copies together; 0: no limit.
            on_latency: Called with the table's id, the region and the seconds that a change took to get there.
        """
        self.engine = engine
        self.peers = peers
        self.now = now
        self.wall_clock = wall_clock
        self.measures = RegionCollector(
            node, engine, lambda: peers.access().view, wall_clock, on_latency
        )
        registry.register(self.measures)
        self.backlog_max = backlog_max
        self.copying = TokenBucket(copy_rate_bytes, BYTES_MAX)
        self._spawn = spawn
        self._senders: dict[tuple[GroupId, str], _Sender] = {}

    @staticmethod
    def images(rules: TableRules) -> Images | None:
        """The item after every write, also of one that leaves it as it was: the newest write wins everywhere."""
        return None if rules.replication is None else Images(Kind.WRITE, old=frozenset())

    def needs_from(self, replica: Replica) -> int | None:
        """Return the position of the oldest change that some region is not known to have."""
        return min((sent.position + 1 for sent in replica.feed.sent), default=None)

    def hurry(self, replica: Replica) -> None:
        """Record now how far the other regions are, without waiting for `NOTE_S`."""
        for sent in replica.feed.sent:
            sender = self._senders.get((replica.group_id, sent.region))
            if sender is not None and sender.is_wanted and sender.stands != sent:
                sender.note(at_once=True)

    def changed(self, replica: Replica) -> None:
        """Send a source's new changes."""
        for sent in replica.feed.sent:
            place = replica.group_id, sent.region
            sender = self._senders.get(place)
            if sender is None or sender.replica is not replica or not sender.is_wanted:
                earlier, sender = sender, _Sender(self, replica, sent)
                if earlier is not None:
                    sender.latency_s = earlier.latency_s
                    earlier.wake.set()  # it ends
                self._senders[place] = sender
                replica.senders[sent.region] = sender
                self._spawn(sender.run())
            sender.wake.set()


class _Sender:
    """Sends one partition's changes to one region, while this replica leads.

    Attributes:
        stands: How far the region is, whether that is recorded in the log or not.
        latency_s: How long changes took lately until the region had them; 0: there were none.
    """

    def __init__(self, region_sender: RegionSender, replica: Replica, sent: SentTo) -> None:
        self.replica = replica
        self.wake = asyncio.Event()
        self._region_sender = region_sender
        self._region = sent.region
        self._rules = _rules_version(replica)
        self._term = replica.status.group.term
        self.stands = sent
        self.latency_s = 0.0
        self._noted_at = region_sender.now()
        self._copies_at = 0.0  # not before
        self._may_be_recovering = replica.applied_index >> RECOVERY_SHIFT > 0

    async def run(self) -> None:
        """Send until this replica leads no more, or the region has no replica."""
        while self.is_wanted:
            self.wake.clear()
            batch = self._next()
            if batch is None:
                if self.is_wanted:  # the table is locked
                    await asyncio.sleep(LOCKED_REST_S)
                continue
            now = self._region_sender.now()
            if batch.copied_bytes:
                self._copies_at = now + self._region_sender.copying.take(batch.copied_bytes, now)
            if len(batch) and not await self._send(batch):
                continue
            if batch.oldest:
                self._measure(batch.oldest)
            moved = replace(
                self.stands, position=batch.position, copied=batch.copied, passed=batch.passed
            )
            has_moved, has_copied = moved != self.stands, moved.copied != self.stands.copied
            self.stands = moved
            self.note(at_once=has_copied and moved.copied == COPY_DONE)
            if not has_moved:
                await self._rest()
            elif 0 < len(batch) < SMALL_BATCH:
                await asyncio.sleep(max(now + GATHER_S - self._region_sender.now(), 0.0))
            else:
                await asyncio.sleep(0)  # (there may have been nothing to send, and more of that)

    def _measure(self, oldest: int) -> None:
        """Record the latency of a delivered batch whose oldest change has the time `oldest`."""
        latency_s = max(self._region_sender.wall_clock() - oldest / 1_000_000, 0.0)
        self._region_sender.measures.observe(self.replica.table_id, self._region, latency_s)
        known = self.latency_s or latency_s
        self.latency_s = known + (latency_s - known) * LATENCY_WEIGHT

    @property
    def is_wanted(self) -> bool:
        """Whether this sender may continue.

        Under other rules the region may have another replica, and in another term another leader may have sent
        more. A new sender then starts from the recorded progress.
        """
        replica = self.replica
        return (
            replica.status.is_leading
            and replica.status.group.term == self._term
            and _rules_version(replica) == self._rules
            and replica.feed.sent_to(self._region) is not None
        )

    @property
    def _is_too_far_behind(self) -> bool:
        backlog = self.replica.flushed_feed_position - self.stands.position
        return backlog > self._region_sender.backlog_max

    async def _rest(self) -> None:
        """Wait until there is something new to send or to record."""
        is_noted = self.replica.feed.sent_to(self._region) == self.stands
        seconds = REST_S if is_noted else NOTE_S
        if self.stands.copied != COPY_DONE:
            seconds = min(seconds, max(self._copies_at - self._region_sender.now(), 0.0))
        try:
            async with asyncio.timeout(seconds):
                await self.wake.wait()
        except TimeoutError:
            pass

    def _next(self) -> RegionBatch | None:
        replica, stands = self.replica, self.stands
        position = replica.flushed_feed_position
        if self._is_too_far_behind:
            log.warning(
                "a region is too far behind and gets a copy",
                extra={"group": replica.group_id, "region": self._region},
            )
            # Probe: a region that is too far behind gets a copy instead of its backlog.
            stands = self.stands = SentTo(self._region, position)
            self.note(at_once=True)
        source = Source(
            replica.group_id, replica.start, replica.end, region_of(replica.feed), position
        )
        try:
            return next_batch(
                self._region_sender.engine,
                source,
                stands.position,
                stands.copied,
                stands.passed,
                copies=self._region_sender.now() >= self._copies_at,
                since=stands.since,
            )
        except (EngineFailure, Corruption) as error:
            replica.fail(error)
            return None

    async def _send(self, batch: RegionBatch) -> bool:
        """Retry a batch until the region takes it; return whether it did."""
        failures = 0
        versions = list(batch.versions())
        while self.is_wanted and not self._is_too_far_behind:
            reason = await self._try(versions)
            if not reason:
                return True
            if failures == len(RETRY_S):
                log.warning(
                    "a region does not take changes",
                    extra={
                        "group": self.replica.group_id,
                        "region": self._region,
                        "reason": reason,
                    },
                )
            await self._region_sender.peers.failed(self._region, self._region_sender.now())
            await asyncio.sleep(RETRY_S[min(failures, len(RETRY_S) - 1)])
            failures += 1
        return False

    async def _try(self, versions: list[replication_pb2.ItemVersion]) -> str:
        """Send once; return the reason for a failure, or an empty string."""
        if self._may_be_recovering and (reason := await self._why_held_back()):
            return reason
        peers = self._region_sender.peers
        view = peers.access().view
        table = view.tables_by_id.get(self.replica.table_id)
        if table is None or table.replication is None:
            return "the catalog does not say whose items these are"
        if table.key_refusal:
            return table.key_refusal  # the batch was read before the table was locked
        there = table.replication.replica(self._region)
        if there is None:
            return "the catalog does not name that replica"
        if there.status == "CREATING" and is_too_new(
            table.table_id, self._region, view.jobs.values(), view.settings
        ):
            return "no heartbeat has followed the creation of its replica yet"
        stub = peers.stub(self._region)
        if stub is None:
            return APART_REASON if peers.is_apart else "nobody said where it is"
        request = peers.apply_request(table, self._region, versions)
        try:
            await stub.Apply(request, timeout=SEND_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            return f"{error.code().name}: {error.details()}"
        return ""

    async def _why_held_back(self) -> str:
        """Say why a partition that `quorate recover` has once set back may not send yet; empty if it may.

        It can have items whose deletion the other regions have forgotten. They refuse its writes until these are
        swept, but only after the recovery's job has set this region's heartbeats back.
        """
        access = self._region_sender.peers.access()
        try:
            await access.catch_up()
        except CatalogUnavailable as error:
            return f"the catalog does not say whether this partition's recovery is over: {error}"
        job = access.view.jobs.get(RECOVER_TABLE.job_id(self.replica.table_id))
        if job is not None and job.step not in (Step.LINK, Step.SETTLE):
            return "this partition's recovery is not over"
        self._may_be_recovering = False
        return ""

    def note(self, *, at_once: bool) -> None:
        """Record the region's progress in the partition's replicated state."""
        replica, now = self.replica, self._region_sender.now()
        stands = self.stands
        if replica.feed.sent_to(self._region) == stands:
            return
        if not at_once and now - self._noted_at < NOTE_S:
            return
        self._noted_at = now

        def change(state: FeedState, _position: int, _now_ms: int) -> FeedChange | None:
            rules = state.rules
            if rules is None or rules.version != self._rules or not state.sent_to(stands.region):
                return None
            sent = [stands if each.region == stands.region else each for each in state.sent]
            return FeedChange(sent=sent)

        replica.change_feed(change)


def _rules_version(replica: Replica) -> int:
    rules = replica.feed.rules
    return 0 if rules is None else rules.version
