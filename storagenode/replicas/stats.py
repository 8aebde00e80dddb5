"""The counters of a partition that its leader reports."""

from typing import Protocol

from datamodel.items.stored_items import LockedRecord
from proto.wire.feed_messages import FeedBatch
from proto.wire.messages import StatsReply
from proto.wire.region_messages import BEHIND_MS, DeletionStats, RepairReport, Sending, SentTo
from raft.group import GroupId
from storagenode.engines.engine import Engine, View, feed_key
from storagenode.feed.feed_state import FeedState
from storagenode.feed.records import decode_feed_record
from storagenode.replicas.tombstone_tally import TombstoneTally


class Sender(Protocol):
    """Sends a partition's changes to a region while this replica leads (`replication.sender`)."""

    @property
    def is_wanted(self) -> bool:
        """Whether the sender is still active."""

    @property
    def stands(self) -> SentTo:
        """The region's progress, which may be ahead of what the replicated state records."""

    @property
    def latency_s(self) -> float:
        """How long changes took lately until the region had them."""

    @property
    def waited_s(self) -> float:
        """How long the oldest change that the region lacks has waited, by the monotonic clock."""


class Sends(Protocol):
    """The part of a replica that shows how far other regions are."""

    senders: dict[str, Sender]
    feed_position: int


class Measured(Sends, Protocol):
    """The part of a replica that its statistics are read from, with everything applied in the engine.

    The attributes are those of `replica.Replica`.
    """

    group_id: GroupId
    start: bytes
    end: bytes
    item_count: int
    size_bytes: int
    index_sizes: list[int]
    sources: dict[int, FeedBatch]
    feed: FeedState
    written_us: int | None
    tally: TombstoneTally
    repair_waits: dict[str, str]

    @property
    def indexed(self) -> int:
        """Position up to which all global indexes have the changes."""


def stats_reply(request_id: int, of: Measured, engine: Engine) -> StatsReply:
    """The answer to `Stats`.

    Raises:
        EngineFailure, Corruption: The feed cannot be read.
    """
    unsent, sending = [], []
    for sent in of.feed.sent:
        unsent.append(oldest_unsent(of.group_id, stand_of(of, sent), engine))
        sending.append(sending_of(of, sent))
    epoch = b"" if (rule := of.feed.repair_rule) is None else rule.epoch
    return StatsReply(
        request_id,
        of.item_count,
        of.size_bytes,
        of.index_sizes,
        list(of.sources.values()),
        of.feed.sent,
        of.feed_position,
        unsent,
        sending,
        of.indexed,
        RepairReport(
            of.start, of.end, epoch, of.feed.repairs, dict(of.repair_waits), of.written_us
        ),
        deletions=_tombstones(of.tally, of.feed) if of.feed.is_global else None,
        jobs_give_way=engine.budget.jobs.gives_way,
    )


def _tombstones(tally: TombstoneTally, feed: FeedState) -> DeletionStats:
    sums = tally.sums
    return DeletionStats(
        sums.count, sums.size_bytes, sums.oldest_us, tally.fullness, feed.forgotten_us
    )


def stand_of(of: Sends, sent: SentTo) -> SentTo:
    """Return how far a region is: as its sender knows, or else as the replicated state has it."""
    sender = of.senders.get(sent.region)
    return sent if sender is None or not sender.is_wanted else sender.stands


def sending_of(of: Sends, sent: SentTo) -> Sending:
    """Return what a region lacks. Changes that no sender has seen arrive count as late."""
    sender = of.senders.get(sent.region)
    return Sending(
        of.feed_position - stand_of(of, sent).position,
        0 if sender is None else int(sender.latency_s * 1_000_000),
        waited_us=int(sender.waited_s * 1_000_000)
        if sender is not None and sender.is_wanted
        else BEHIND_MS * 1000,
    )


def oldest_unsent(group: GroupId, stand: SentTo, view: View) -> int:
    """Return the time stamp of the first change that a region lacks; 0 if there is none.

    Raises:
        EngineFailure, Corruption: The feed cannot be read.
    """
    try:
        record = view.get(feed_key(group, stand.position + 1))
    except LockedRecord:
        return stand.passed + 1  # it is no older than that
    return 0 if record is None else decode_feed_record(record).timestamp
