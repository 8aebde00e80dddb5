"""Rules of feeds, indexes, streams and time to live switched off, one at a time (`mutations.all_rules`)."""

from collections.abc import Iterable
from typing import Any

from msgspec import structs

import storagenode.feed.feed_state
import storagenode.replicas.replica
import storagenode.snapshots.snapshot_sending
import storagenode.workers.expiry.expirer
from proto.wire.feed_messages import FeedBatch, StreamShard
from proto.wire.messages import Write
from storagenode.engines.engine import EXPIRY, FEED
from storagenode.feed.consumers import Kind
from storagenode.feed.feed_state import FeedState
from storagenode.feed.index_writes import ItemChange
from storagenode.feed.recording import Recorder
from storagenode.replicas.evaluation import evaluate
from storagenode.replicas.feed_mutations import noted_expiries
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.feed import LeaderFeed
from storagenode.replicas.replica import Capture, Replica
from storagenode.replicas.state_ranges import state_ranges
from storagenode.workers.global_indexes.backfill import Page, PageReader
from storagenode.workers.global_indexes.feeder import IndexFeeder, Target
from tests.simulation.patching import rewritten


def _do_any_batch(self: Evaluator, request: Write, batch: FeedBatch) -> Any:
    """A batch that comes twice, or late, is done again."""
    if request.actions:
        return evaluate(request.actions, self.stored)
    return _EVALUATE_BATCH(self, request, batch)  # such as a source's question for the position


_EVALUATE_BATCH = Evaluator._evaluate_batch


def _count_when_sent(self: Target, batch: FeedBatch, entries: Any) -> None:
    """What was sent counts as done."""
    _SEND(self, batch, entries)
    if not batch.is_note and batch.upto > self.durable >= 0:
        self.durable, self.progress = batch.upto, self.progress._replace(key=batch.upto_key)
        self._source.note_progress()
        self._in_flight = False


_SEND = Target._send


def _read_old_pages(self: PageReader, replica: Replica, rule: Any, *limits: Any) -> Page:
    """A page of items as they were when the node's first backfill of the table began."""
    engine, states = self._engine, self.__dict__.setdefault("_old", {})
    if replica.table_id not in states:
        states[replica.table_id] = engine.snapshot()
    self._engine = states[replica.table_id]
    try:
        return _READ(self, replica, rule, *limits)
    finally:
        self._engine = engine


_READ = PageReader.read


def _need_nothing(self: IndexFeeder, replica: Replica) -> None:
    """Indexes do not say which changes they lack."""


def _leave_open(
    shards: Iterable[StreamShard], label: str, position: int, now_ms: int
) -> list[StreamShard]:
    return list(shards)


def _capture_without_sources(self: Replica) -> Capture:
    """Snapshots and checkpoints leave out what an index remembers."""
    capture = _CAPTURE(self)
    state = structs.replace(capture.state, sources=[])
    return Capture(capture.index, capture.term, capture.configuration, state)


_CAPTURE = Replica.capture


def _lead_without_rules(self: LeaderFeed, *arguments: Any) -> None:
    """A new leader records nothing until it is told the rules again."""
    _LEAD(self, *arguments)
    if not self.keeps_all:  # (The catalog's.)
        self.recorder = None


_LEAD = LeaderFeed.__init__


def _without(prefix: bytes) -> Any:
    return lambda group, state: [r for r in state_ranges(group, state) if r[0][:1] != prefix]


def _record_all_changes(
    self: Recorder,
    kind: int,
    key: bytes,
    old_body: bytes | None,
    new_body: bytes | None,
    sizes: tuple[int, int],
    **decided: bool,
) -> Any:
    """Writes that change nothing are recorded, too."""
    recorded = _CHANGE(self, kind, key, old_body, new_body, sizes, **decided)
    is_change = recorded.is_change or (self._kind == Kind.ITEM_CHANGE and old_body is not None)
    return recorded._replace(is_change=is_change, old=recorded.old or old_body)


_CHANGE = Recorder.change


def _no_base(self: FeedState, number: int) -> int:
    """A new index gets changes from before it was linked."""
    return 0


def _forget_expiries(group: int, generation: int, outcome: Any) -> Any:
    """Only an item's first time of expiry is noted."""
    if any(before for _, before, _ in outcome.expiries):
        return []
    return noted_expiries(group, generation, outcome)


FEED_MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "batches done whatever their position": (Evaluator, "_evaluate_batch", _do_any_batch),
    "batches done when sent": (Target, "_send", _count_when_sent),
    "pages of an older state": (PageReader, "read", _read_old_pages),
    "feeds trimmed before indexes have them": (IndexFeeder, "needs_from", _need_nothing),
    "shards never closed": (storagenode.feed.feed_state, "_closed", _leave_open),
    "expiry not checked again": (
        storagenode.workers.expiry.expirer,
        "_STILL_EXPIRED",
        "#t <= :now OR #t >= :oldest",
    ),
    "old entries of changed keys": rewritten(
        ItemChange, "writes", "before != after", "after is None"
    ),
    "positions not in snapshots": (Replica, "capture", _capture_without_sources),
    "rules forgotten by new leaders": (LeaderFeed, "__init__", _lead_without_rules),
    "feeds not in snapshots": (
        storagenode.snapshots.snapshot_sending,
        "state_ranges",
        _without(FEED),
    ),
    "expiries not in snapshots": (
        storagenode.snapshots.snapshot_sending,
        "state_ranges",
        _without(EXPIRY),
    ),
    "what changes nothing recorded": (Recorder, "change", _record_all_changes),
    "indexes without a beginning": (FeedState, "base", _no_base),
    "renewed expiries not noted": (
        storagenode.replicas.replica,
        "noted_expiries",
        _forget_expiries,
    ),
}
