"""Feeds the global indexes of the tables whose partitions this node leads.

There is one `_Source` per partition, and one `Target` per partition of each of its indexes. A target gets one batch
at a time: the changes after its stored position and, while an index is being added, its part of the pages of items
that `backfill` has read. The source learns a target's position by sending a batch that cannot be in sequence. So
no state here needs to be durable.
"""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Protocol, TypeAlias

from catalog.rows import PartitionRow
from datamodel.errors import MalformedItem
from datamodel.items.stored_items import LockedRecord, open_record
from proto.wire.feed_messages import (
    BACKFILL_DONE,
    FeedAt,
    FeedBatch,
    GlobalIndexRule,
    TableRules,
)
from proto.wire.messages import Answer, Refused, Write, Written
from raft.group import Environment, GroupId
from runtime.cluster.catalog_view import CatalogView, RowChange
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.time_slice import TimeSlice
from storagenode.attention.agenda import Agenda
from storagenode.attention.sliced_queue import SlicedCalls
from storagenode.engines.engine import DATA, Engine
from storagenode.feed.change_cache import ChangeCache
from storagenode.feed.consumers import Images, Kind
from storagenode.node import Node
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.replica import Replica
from storagenode.workers.global_indexes.backfill import Backfill, PageReader, Progress
from storagenode.workers.global_indexes.index_batches import IndexBatch

log = logging.getLogger(__name__)

BATCH_RECORDS_MAX = 500
BATCH_BYTES_MAX = 512 << 10
"""The limits of a batch, which its target takes in one piece. Making it also ends with its time slice."""
BACKFILL_RATE = 5_000.0
"""Default limit on the items per second that a node reads for backfills; 0: no limit."""
BATCH_TIMEOUT_S = 5.0
STALL_S = 2.0
"""Clients do not wait for a target whose batch has had no answer for so long (`index_debt`)."""
RETRY_S = (0.05, 0.1, 0.2, 0.5)
ADVANCE_S = 1.0
"""Idle time after which a target durably records its position, so that the feed can be trimmed."""

OnStopped: TypeAlias = Callable[[int, bytes], None]

_UNKNOWN = -1


class Client(Protocol):
    """The part of `runtime.cluster.client.ClusterClient` that the feeder uses, and the catalog beside it."""

    @property
    def view(self) -> CatalogView:
        """The copy of the catalog."""

    def call(
        self, request: GroupRequest, on_answer: OnAnswer, deadline: float, leader: bool = True
    ) -> None:
        """Send a request."""

    def next_id(self) -> int:
        """Return the id for the next request."""

    def now(self) -> float:
        """The clock of deadlines."""


class IndexFeeder:
    """The feeds of all indexes that are fed from this node.

    Attributes:
        entries: Entries sent and acknowledged.
        reader: Reads the items for backfills.
        skipped: The items of backfills that cannot be in their index.
        agenda: Partitions that the next tick looks at; the others' indexes have everything, durably.
    """

    def __init__(
        self,
        node: Node,
        engine: Engine,
        environment: Environment,
        connect: Callable[[], Client],
        backfill_rate: float = BACKFILL_RATE,
        round_trip_s: float = 0.0,
    ) -> None:
        """Create; it is to join the node's `consumers`.

        Args:
            node: The node whose leading replicas are sources.
            engine: The store.
            environment: Clock and scheduling.
            connect: Makes a client of the cluster that follows the catalog; called when the first index is met.
            backfill_rate: Items per second that backfills may read, all together; 0: no limit.
            round_trip_s: The longest round trip between two zones.
        """
        self.round_trip_s = round_trip_s
        self.entries = 0
        self.skipped = 0
        self.engine = engine
        self.environment = environment
        self.agenda = Agenda(node, self._drop)
        self.turns = SlicedCalls(environment)
        self.reader = PageReader(engine, environment, self.turns, backfill_rate)
        self._connect = connect
        self._client: Client | None = None
        self._sources: dict[GroupId, _Source] = {}
        self._tick_scheduled = False

    @property
    def client(self) -> Client:
        """Reaches the indexes' partitions."""
        if self._client is None:
            self._client = self._connect()
        return self._client

    @property
    def backlog(self) -> int:
        """Changes that some index does not have yet, as far as known here; of the source that is most behind."""
        return max((source.backlog for source in self._sources.values()), default=0)

    def targets(self, replica: Replica) -> "list[Target] | None":
        """All partitions of the indexes that a partition led here feeds; None while they are not all known."""
        source = self._sources.get(replica.group_id)
        rules = replica.feed.rules
        if rules is None or not rules.global_indexes:
            return []
        if source is None or source.replica is not replica:
            return None
        source.run()
        view = self.client.view
        is_whole = all(view.has_whole(replica.table_id, r.number) for r in rules.global_indexes)
        return list(source.targets.values()) if is_whole and source.is_alive else None

    @contextmanager
    def realigning(self, replica: Replica) -> Iterator[None]:
        """Let indexes that a recovery has put out of step skip to this partition's position, to be compared."""
        self._drop(replica.group_id)  # their positions may be lower than they have said
        source = self._sources[replica.group_id] = _Source(self, replica)
        source.may_skip = True
        self._start_ticking()
        try:
            yield
        finally:
            source.may_skip = False

    def handle_catalog(self, changes: Sequence[RowChange]) -> None:
        """Handle catalog changes, which may have moved the indexes' partitions."""
        rows = (row for change in changes for row in (change.old, change.new))
        tables = {row.table_id for row in rows if isinstance(row, PartitionRow)}
        if tables:
            for source in list(self._sources.values()):
                if source.replica.table_id in tables:
                    source.run()

    # --- as a consumer of changes ---

    @staticmethod
    def images(rules: TableRules) -> Images | None:
        """Return what indexes need of records: the keys of the old entries, and the attributes of the new."""
        old: set[str] = set()
        new: set[str] = set()
        for rule in rules.global_indexes:
            names = [name for name, _ in (*rule.partition_keys, *rule.sort_keys)]
            old.update(names)
            new.update(names, rule.attributes or ())
        if not rules.global_indexes:
            return None
        is_whole = any(rule.attributes is None for rule in rules.global_indexes)
        return Images(Kind.INDEX_CHANGE, frozenset(old), None if is_whole else frozenset(new))

    def needs_from(self, replica: Replica) -> int | None:
        """Return the position of the oldest change that some index does not have yet."""
        rules = replica.feed.rules
        return None if rules is None or not rules.global_indexes else replica.indexed + 1

    def changed(self, replica: Replica) -> None:
        """Send a source's new changes soon."""
        rules = replica.feed.rules
        source = self._sources.get(replica.group_id)
        if source is None:
            if rules is None or not rules.global_indexes:
                return
            source = self._sources[replica.group_id] = _Source(self, replica)
            self._start_ticking()
        elif source.replica is not replica:
            source.drop_targets()
            source = self._sources[replica.group_id] = _Source(self, replica)
        self.environment.call_soon(source.run)

    def hurry(self, replica: Replica) -> None:
        """Let the indexes confirm a partition's changes now, without waiting for `ADVANCE_S`."""
        source = self._sources.get(replica.group_id)
        if source is not None and source.is_alive:
            source.advance()

    def _start_ticking(self) -> None:
        if not self._tick_scheduled:
            self._tick_scheduled = True
            self.environment.call_later(ADVANCE_S, self._tick)

    def _tick(self) -> None:
        self._tick_scheduled = False
        for replica in self.agenda.take():
            source = self._sources.get(replica.group_id)
            if source is None:
                continue
            if not source.is_alive or source.replica is not replica:
                self._drop(replica.group_id)
                continue
            source.advance()
            if not source.is_level:
                self.agenda.again(replica.group_id)
        if self._sources:
            self._start_ticking()

    def _drop(self, group: GroupId) -> None:
        source = self._sources.pop(group, None)
        if source is not None:
            # (An answer may still come, when the same replica leads again and others have its place.)
            source.drop_targets()
            if source.replica.leadership is not None:  # its last index may be gone
                source.changes.clear()


class _Source:
    """A partition of a table that is led here."""

    def __init__(self, feeder: IndexFeeder, replica: Replica) -> None:
        self.feeder = feeder
        self.replica = replica
        self.targets: dict[tuple[int, int], Target] = {}  # by index and group
        self.may_skip = False  # see `IndexFeeder.realigning`
        self._backfills: dict[int, Backfill] = {}  # by index

    @property
    def is_alive(self) -> bool:
        """Whether there is something to be fed from here."""
        rules = self.replica.feed.rules
        return self.replica.status.is_leading and rules is not None and bool(rules.global_indexes)

    @property
    def changes(self) -> ChangeCache:
        """The newest changes. Only while the replica leads."""
        assert self.replica.leadership is not None
        return self.replica.leadership.changes

    @property
    def backlog(self) -> int:
        return self.replica.flushed_feed_position - self.replica.indexed if self.is_alive else 0

    def confirmed(self) -> int:
        """Return the position up to which all targets for which clients wait have the changes."""
        positions = (each.confirmed for each in self.targets.values() if each.is_waited_for)
        return min(positions, default=self.replica.feed_position)

    def backfill(self, rule: GlobalIndexRule) -> Backfill:
        """Return an index's backfill. It ends by itself when no target needs items."""
        number, backfills = rule.number, self._backfills

        def unfilled() -> list[Target]:
            targets = self.targets.values() if self.is_alive else ()
            return [each for each in targets if each.rule.number == number and each.needs_items]

        if number not in backfills:
            backfills[number] = Backfill(
                self.feeder.reader, self.replica, rule, unfilled, lambda: backfills.pop(number)
            )
        return backfills[number]

    def wake_backfills(self) -> None:
        """Tell the backfills that their targets have changed."""
        for backfill in self._backfills.values():
            backfill.wake()

    def drop_targets(self) -> None:
        """Stop feeding."""
        self.targets.clear()
        self.wake_backfills()

    def run(self) -> None:
        """Send what can be sent."""
        if not self.is_alive:
            self.drop_targets()
            return
        rules, view = self.replica.feed.rules, self.feeder.client.view
        assert rules is not None
        assert self.replica.leadership is not None
        self.replica.leadership.debt.follow(self.confirmed, self.feeder.round_trip_s)
        wanted: dict[tuple[int, int], Target] = {}
        for rule in rules.global_indexes:
            if not view.has_whole(self.replica.table_id, rule.number):
                # (Known once its partitions are in our copy of the catalog.)
                wanted |= {at: t for at, t in self.targets.items() if at[0] == rule.number}
                continue
            for row in view.partitions(self.replica.table_id, rule.number):
                place = (rule.number, row.group)
                target = self.targets.get(place)
                if target is None or (target.start, target.end) != (row.start, row.end):
                    target = Target(self, rule, row)
                wanted[place] = target
        self.targets = wanted
        for target in list(wanted.values()):
            target.run()

    @property
    def is_level(self) -> bool:
        """Whether all partitions of all indexes are known, and durably have everything."""
        rules, view = self.replica.feed.rules, self.feeder.client.view
        assert rules is not None
        return all(
            view.has_whole(self.replica.table_id, rule.number) for rule in rules.global_indexes
        ) and all(target.is_level for target in self.targets.values())

    def advance(self) -> None:
        """Periodically make idle targets record their positions."""
        self.changes.expire(self.replica.feed_position)
        for backfill in self._backfills.values():
            backfill.advance()
        self.run()
        for target in list(self.targets.values()):
            target.advance()
        # A replica that leads anew has forgotten how far its indexes are, and level targets give no further answer.
        self.note_progress()

    def note_progress(self) -> None:
        """An index has confirmed more changes. Let the feed drop what every index has."""
        rules = self.replica.feed.rules
        if rules is None:
            return
        view = self.feeder.client.view
        done = self.replica.flushed_feed_position
        for rule in rules.global_indexes:
            targets = [t for (number, _), t in self.targets.items() if number == rule.number]
            if not targets or not view.has_whole(self.replica.table_id, rule.number):
                return  # who needs what is not known yet
            done = min(done, *(target.floor for target in targets))
        if self.is_alive:
            self.changes.drop(done)
            if done > self.replica.indexed:
                self.replica.note_indexed(done)


class Target:
    """A partition of an index, as a source sees it.

    Attributes:
        rule: The index's rule.
        group: The partition's group.
        start: First keyspace key of it.
        end: First keyspace key after it.
        durable: Position that it remembers of us; `_UNKNOWN` (-1) before it was asked.
        confirmed: Position up to which it needs no batch any more; it may not remember that.
        progress: How far it was filled when it last answered.
    """

    def __init__(self, source: _Source, rule: GlobalIndexRule, row: PartitionRow) -> None:
        self.rule = rule
        self.group = row.group
        self.start = row.start
        self.end = row.end
        self.durable = _UNKNOWN
        self.confirmed = 0
        self.progress = Progress()
        self._source = source
        self._feeder = source.feeder
        self._seen = 0  # the changes after `durable` up to here have nothing for this target
        self._noted = 0  # the position up to which that was reported to the target
        self._in_flight, self._sent_at = False, 0.0
        self._slice = TimeSlice(self._feeder.environment.now)
        self._failures = 0
        self._waits = False  # for a retry
        self._must_advance = False
        self._has_changes = False  # the last batch, beside a backfill's pages
        self._trimmed_when_asked = 0
        self._is_stranded = False  # it needs changes that are trimmed, and that was logged
        self._told: set[int] = set()  # children of the source that were announced to the target
        self._stop: tuple[int, OnStopped] | None = None
        self._is_stopped = False
        self._repairs: dict[bytes, bytes] = {}  # items' keys, by the entries to be put right
        self._repairing: list[bytes] = []  # of those, in the batch on its way
        self._on_repaired: Callable[[], None] | None = None

    @property
    def floor(self) -> int:
        """Position up to which it needs no changes any more."""
        return max(self.durable, self._source.replica.feed.base(self.rule.number))

    @property
    def is_fed(self) -> bool:
        """Whether batches still go to it. That ends with the source's leadership, a split, or the index."""
        source = self._source
        return source.is_alive and source.targets.get((self.rule.number, self.group)) is self

    @property
    def is_known(self) -> bool:
        """Whether the target has reported its position in this source's feed."""
        return self.durable != _UNKNOWN

    @property
    def is_in_step(self) -> bool:
        """Whether the source's feed has the position from which the target goes on."""
        replica = self._source.replica
        return replica.feed.trimmed <= max(self.floor, self._seen) <= replica.feed_position

    @property
    def needs_items(self) -> bool:
        """Whether a backfill is not done, as far as is known here."""
        return self.rule.is_added and self.progress.key != BACKFILL_DONE

    @property
    def is_waited_for(self) -> bool:
        """Whether only load can make it lag, and no failure, backfill or comparison."""
        if self._in_flight and self._feeder.environment.now() - self._sent_at > STALL_S:
            return False
        return (
            self.is_known
            and self.is_in_step
            and not (self.needs_items or self._waits or self._stop)
        )

    @property
    def is_level(self) -> bool:
        """Whether it durably has all items and changes, and nothing is on its way."""
        return (
            self.is_known
            and not self._in_flight
            and not self.needs_items
            and self._seen <= self.durable
            and self.durable >= self._source.replica.flushed_feed_position
        )

    def run(self) -> None:
        """Send the next batch, if there is one and none is on its way. A busy node does so in a later turn."""
        if not self._in_flight:
            self._feeder.turns.call(self._run)

    def _run(self) -> None:
        if self._in_flight or self._waits or self._is_stopped or not self.is_fed:
            return
        trimmed = self._source.replica.feed.trimmed
        # If the feed was trimmed past the known position, another leader has fed the target meanwhile.
        if not self.is_known or self._trimmed_when_asked <= self.floor < trimmed:
            self._trimmed_when_asked = trimmed
            question = FeedBatch(self._source.replica.group_id, _UNKNOWN, _UNKNOWN, end=self.end)
            self._send(question, None)
            return
        if not self.is_in_step:
            self._skip()
            return
        try:
            self._send_next()
        except LockedRecord:
            pass  # the index waits for the table's key
        except DAMAGE as error:
            self._source.replica.fail(error)
        except MalformedItem:
            log.exception("an index waits for a malformed item", extra={"group": self.group})
            self._retry()

    def advance(self) -> None:
        """Make the target record its position durably."""
        if self.is_known and self._seen > self.durable:
            self._must_advance = True
            self.run()

    # --- comparison with the table ---

    def stop_at(self, position: int, on_stopped: OnStopped) -> None:
        """Send changes only up to `position`, and then nothing until `go_on`.

        Once the target needs nothing more up to there, `on_stopped` receives its stored position and backfill key.
        """
        self._stop = position, on_stopped
        self.run()

    def go_on(self) -> None:
        """Resume sending after `stop_at`."""
        self._stop = None
        self._is_stopped = False
        self.run()

    def repair(self, entries: Mapping[bytes, bytes], on_repaired: Callable[[], None]) -> None:
        """Repair these entries with the next batches, and call `on_repaired` when all are done.

        They are built from the items as of the batch's end, so they are as exact as a backfill's.

        Args:
            entries: Keys of items by the keys of their entries in this partition.
            on_repaired: Not called if leadership is lost before.
        """
        self._repairs.update(entries)
        self._on_repaired = on_repaired
        self.run()

    def _take_repairs(self, batch: IndexBatch) -> None:
        for entry_key, key in self._repairs.items():
            if key < self._source.replica.end:  # or a split has given the item away since
                record = self._feeder.engine.get(DATA + key)
                batch.take_entry(entry_key, key, None if record is None else open_record(record))
            self._repairing.append(entry_key)
            if self._is_full(batch, len(self._repairing)):
                break

    def _repaired(self) -> None:
        for key in self._repairing:
            self._repairs.pop(key, None)
        if not self._repairs and self._on_repaired is not None:
            done, self._on_repaired = self._on_repaired, None
            done()

    def _skip(self) -> None:
        """Move a target that is out of step to the source's position, if that is allowed."""
        replica = self._source.replica

        def confirmed(leads: bool) -> None:
            self._in_flight = False
            if not leads or self.is_in_step:
                self._retry()
                return
            self._seen = self._noted = 0
            positions = self.durable, replica.flushed_feed_position, self.progress.key
            self._send(FeedBatch(replica.group_id, *positions, *self.progress, end=self.end), None)

        if self._source.may_skip:
            self._in_flight = True
            replica.status.group.read_barrier(confirmed)  # it is also ahead of a deposed leader
        elif self.floor < replica.feed.trimmed and not self._is_stranded:
            self._is_stranded = True
            extra = {"group": replica.group_id, "index_group": self.group}
            log.error("an index has lost changes, and gets none until it is recovered", extra=extra)

    # --- batches ---

    def _send_next(self) -> None:
        replica = self._source.replica
        newest = position = replica.flushed_feed_position
        if self._stop is not None:
            position = min(newest, self._stop[0])
        split_position, children = self._untold_children()
        if children:
            position = min(position, split_position)
            self._seen = min(self._seen, split_position)
        after = max(self.durable, self._seen, replica.feed.base(self.rule.number))
        batch = IndexBatch(self.rule, self.start, self.end)
        assert replica.feed.rules is not None
        changes = []
        self._slice.renew(self._sent_at)  # a target that answers slowly gets few batches
        for writes in self._source.changes.read(replica.feed.rules.global_indexes, after, position):
            changes.append(writes.get(self.rule.number, ()))
            batch.take(changes[-1])
            if self._is_full(batch, len(changes)):
                break
        upto, progress, key = after + len(changes), self.progress, self.progress.key
        self._has_changes = bool(len(batch))
        if self.needs_items:
            backfill = self._source.backfill(self.rule)
            pages = backfill.pages_for(self)
            # Every batch that the target stores takes the pages along: it could not use them afterwards.
            is_stored = len(batch) or self._must_advance or children or self._repairs
            if pages and (is_stored or backfill.are_due(pages)):
                batch = IndexBatch(self.rule, self.start, self.end)
                progress, upto = backfill.fill(self, pages, batch, upto)
                for actions in changes[: max(upto - after, 0)]:
                    batch.take(actions)
        self._repairing = []
        if self._repairs and upto == newest:
            self._take_repairs(batch)
        self._seen = max(self._seen, upto)
        telling = children if upto == split_position else []
        head = replica.group_id, self.durable, upto, key
        if len(batch) or progress.key != key or self._must_advance or telling or self._repairing:
            self._must_advance = False
            self._send(FeedBatch(*head, *progress, children=telling, end=self.end), batch)
        elif upto > max(self.durable, self._noted):
            self._noted = upto
            self._send(FeedBatch(*head, key, is_note=True, end=self.end), None)
        if self._in_flight:
            return
        if upto < position:
            self._feeder.environment.call_soon(self.run)
        elif self._stop is not None and upto == self._stop[0]:
            self._is_stopped = True
            self._stop[1](self.durable, key)

    def _is_full(self, batch: IndexBatch, count: int) -> bool:
        return count >= BATCH_RECORDS_MAX or batch.size >= BATCH_BYTES_MAX or self._slice.is_over()

    def _untold_children(self) -> tuple[int, list[int]]:
        """Return the next position at which the source was split, and the children that got parts of its range.

        A batch ends there, so that what the target remembers of the source is just what its children go on from.
        """
        for past_split in self._source.replica.past_splits:
            position, number = past_split.position, self.rule.number
            if (
                position >= self.durable
                and number in past_split.global_indexes
                and past_split.child.group not in self._told
            ):
                return position, [
                    each.child.group
                    for each in self._source.replica.past_splits
                    if each.position == position and number in each.global_indexes
                ]
        return -1, []

    def _wait(self, delay_s: float) -> None:
        self._waits = True

        def go_on() -> None:
            self._waits = False
            self.run()

        self._feeder.environment.call_later(delay_s, go_on)

    def _send(self, batch: FeedBatch, entries: IndexBatch | None) -> None:
        client = self._feeder.client
        actions = [] if entries is None else entries.actions()
        self._in_flight, self._sent_at = True, self._feeder.environment.now()
        self._feeder.agenda.again(self._source.replica.group_id)
        request = Write(
            client.next_id(),
            self.group,
            b"",
            actions,
            int(BATCH_TIMEOUT_S * 1000),
            batch=batch,
            # During a backfill the index lacks entries that the table's items had.
            growth=None if entries is None or self.needs_items else entries.growth,
            is_repair=entries is not None and bool(self._repairing),
            catches_up=self._has_changes,
        )

        def answered(answer: Answer) -> None:
            self._in_flight = False
            self._take_answer(batch, len(actions), answer)
            if (leadership := self._source.replica.leadership) is not None:
                leadership.debt.send_due()

        client.call(request, answered, client.now() + BATCH_TIMEOUT_S)

    def _take_answer(self, batch: FeedBatch, entries: int, answer: Answer) -> None:
        if isinstance(answer, Written):
            self._failures, self.confirmed = 0, batch.upto
            if not batch.is_note:
                self._feeder.entries += entries
                self._feeder.skipped += batch.skipped - self.progress.skipped
                self._told.update(batch.children)
                self._stand(batch.upto, batch.upto_key, batch.scanned, batch.skipped)
                self._repaired()
        elif isinstance(answer, FeedAt):
            self._seen = self._noted = 0
            feed = self._source.replica.feed
            # A parent that was split at position 0 has no changes, but a page of its may still be on its way.
            is_unannounced = answer.is_unknown and self.rule.is_added
            is_early = answer.position < feed.split_position or is_unannounced
            if is_early and self.rule.number in feed.inherited and not self._source.may_skip:
                # Probe: a split's child waits until the index has its parent's changes, which come first.
                self.durable = _UNKNOWN
                self._retry()
                return
            self._failures = 0
            self._stand(answer.position, answer.key, answer.scanned, answer.skipped)
        else:
            # Probe: a batch's outcome is unknown, so the index is asked for its position.
            self.durable = _UNKNOWN
            self._seen = self._noted = 0
            if isinstance(answer, Refused):
                log.error(
                    "an index refuses entries",
                    extra={"group": self.group, "reason": f"{answer.code}: {answer.message}"},
                )
            self._retry()
            return
        # Run in a later turn, so that a target that answers at once causes no unbounded recursion.
        self._feeder.environment.call_soon(self.run)

    def _retry(self) -> None:
        delay_s = RETRY_S[min(self._failures, len(RETRY_S) - 1)]
        self._failures += 1
        self._wait(delay_s)

    def _stand(self, position: int, key: bytes, scanned: int, skipped: int) -> None:
        self.durable = position
        self.confirmed = self.floor
        if key != self.progress.key:
            self.progress = Progress(key, scanned, skipped)
            self._source.wake_backfills()
        self._source.note_progress()
