"""Reads of one replica: eventual ones from applied state, strong ones under a lease or after a read barrier.

Barriers are shared: all reads that need one in a turn of the loop wait for the same one, issued after the last of
them arrived.

An eventual read may name the log position that it must see (`Get.after`). If that is not applied yet, the read
waits while the leader is asked for its commit index. After `BEHIND_WAIT_S` the client is sent to another replica.

If a client may already know that a transaction is committed, reads of the items with its intents wait until it is
applied. Followers cannot know what clients know, so they wait for every intent.

A read of items that are not in memory waits for the disk in a thread (`cold_reads`), and is then answered from the
state of that moment. It needs no second lease: that state is committed, and not older than the one that the lease
vouched for. But if the replica's role, range or state has changed meanwhile, the read begins anew.

Every wait is taken off a read's `timeout_ms`. Pages, searches and cold reads are dropped when none is left, or when
their link has gone. An item in memory is sent anyway, since that costs no more than a refusal.

A fence is looked at when a read is answered, not when it arrives: a new leader may not have applied it by then. A
leader that has not applied it has no lease beyond the moment at which another one commits it.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol, TypeAlias

from catalog.rows import CATALOG_GROUP
from datamodel.errors import DynamoDBError
from datamodel.items.stored_items import record_size, record_to_wire
from proto.wire.answer_sizes import SMALL_ANSWER_BYTES, TooLarge
from proto.wire.feed_messages import HIDDEN
from proto.wire.link import Link
from proto.wire.messages import (
    Behind,
    Get,
    GetEach,
    NotLeader,
    Page,
    Query,
    Refused,
    Unavailable,
    Value,
    Values,
    WrongPartition,
)
from proto.wire.overload import DEADLINE_PASSED, DISK_BUSY
from proto.wire.places import Child
from proto.wire.transaction_messages import GetTogether, Together
from proto.wire.vector_messages import NO_ROOM
from raft.group import Environment, GroupId, LogIndex, Role
from storagenode.engines.cold_reads.readers import Reader
from storagenode.engines.cold_reads.threads import Lane
from storagenode.engines.cold_reads.waits import DiskBusy, DiskWaits
from storagenode.engines.engine import DATA, Engine, SnapshotExpired, View, WouldBlock, data_range
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.batch_pacing import BatchPacing
from storagenode.replicas.failures import Failing, RequestFailures
from storagenode.replicas.reads.index_pages import IndexPageScan
from storagenode.replicas.reads.lagging import LaggingView
from storagenode.replicas.reads.outlets import Outlets
from storagenode.replicas.reads.query_pages import PageScan
from storagenode.replicas.reads.scans import CATALOG, ScanRunner
from storagenode.replicas.reads.transactional_reads import Applied, read_together
from storagenode.replicas.reads.vectors.searches import NoRoom, Outcome, SearchBusy
from storagenode.replicas.reads.vectors.sharing import VectorSharing
from storagenode.replicas.reads.waiting import FixedWaitQueue, Read, ReadQueue, Waiting
from storagenode.replicas.shedding import Deadline, Shed, after_wait
from storagenode.replicas.status import ReplicaStatus

GetRecord: TypeAlias = Callable[[bytes], bytes | None]

UNCONFIRMED_MAX = 10_000
"""Maximum reads that wait for leadership to be confirmed; more are refused."""
BEHIND_WAIT_S = 0.05
"""How long an eventual read waits for the position that it must see."""
INTENT_WAIT_S = 0.5
"""How long a strong read waits for a transaction to be done; an eventual one waits as for a position."""
ASK_AGAIN_S = 0.005
"""Timeout after which an unanswered request for the leader's commit index is repeated for newer reads."""


class ReadContext(Protocol):
    """What the reads of all replicas of a node share: a part of `context.ReplicaContext`."""

    environment: Environment
    engine: Engine
    round: ApplyRound
    scans: ScanRunner
    outlets: Outlets
    vectors: VectorSharing
    lagging: LaggingView | None
    disk_waits: DiskWaits
    failures: RequestFailures


class ReadOwner(Applied, Failing, Protocol):
    """The applied replica state that reads are answered from."""

    pacing: BatchPacing
    group_id: GroupId
    table_id: int

    def has_sources(self, sources: list[tuple[int, int]]) -> bool:
        """Whether an index's partition has its sources' changes up to some positions."""

    def on_get(self, link: Link, request: Get) -> None:
        """Take a request as if it had just arrived."""

    def on_query(self, link: Link, request: Query | GetEach) -> None:
        """Take a request as if it had just arrived."""


class Reads:
    """The reading half of a replica."""

    def __init__(self, status: ReplicaStatus, context: ReadContext, owner: ReadOwner) -> None:
        """Create; `owner` is the replica with its applied state."""
        self._status = status
        self._environment = context.environment
        self._engine = context.engine
        self._reader = Reader(context.engine, context.disk_waits)
        # Pages have a reader of their own, so that a cold Scan does not make gets count as cold.
        self._page_reader = Reader(context.engine, context.disk_waits)
        self._round = context.round
        self._scans = context.scans
        self._outlets = context.outlets
        self._vectors = context.vectors
        # Between distant zones, the leader's word takes a round trip, and a transaction's end takes three.
        self._behind_wait_s = BEHIND_WAIT_S + context.environment.round_trip_s
        self._intent_wait_s = INTENT_WAIT_S + 3 * context.environment.round_trip_s
        self._failures = context.failures
        self._unconfirmed: list[Callable[[bool], None]] = []  # wait for the next read barrier
        self._barrier_scheduled = False
        self._refusals = 0
        # Reads wait for a position of the log, for changes of an index's sources, or for a transaction's end.
        self._behind = FixedWaitQueue(context.environment, _send_elsewhere, self._schedule_ask)
        self._unfed = ReadQueue(context.environment, self._answer_stale)
        self._behind_intents = ReadQueue(context.environment, _send_elsewhere)
        self._ask_scheduled = False
        self._ask_not_before = 0.0
        self._lagging = context.lagging
        self._owner = owner
        self._state_since = float("-inf")  # an older view lacks this replica's state

    def read(self, link: Link, request: Read, start: bytes, end: bytes) -> None:
        """Answer a request whose key or range begins in the partition [`start`, `end`), now or when leadership
        is confirmed.
        """
        status = self._status
        if not status.serves:
            link.send(status.refusal(request.id))
        elif not request.strong:
            if not status.leader_seen:
                link.send(Unavailable(request.id, "no leader heard since the start"))
            elif request.after <= status.position or self._lagging is not None:
                if type(request) is Query and request.sources:
                    self._answer_fed(link, request, start, end)
                else:
                    self._answer(link, request, start, end)
            else:
                self._wait(link, request, start, end)
        elif status.is_leading and status.group.lease_is_valid():
            self._answer(link, request, start, end)
        elif status.role is Role.LEADER and len(self._unconfirmed) < UNCONFIRMED_MAX:
            now = self._environment.now()
            self._unconfirmed.append(partial(self._finish, Waiting(now, link, request, start, end)))
            if status.is_leading:
                self._schedule_barrier()
        else:
            link.send(status.refusal(request.id))

    def read_together(self, link: Link, request: GetTogether, again: Callable[[], None]) -> None:
        """Answer, as leader, with items as they are at one moment. `again` is as of `send`."""
        self.confirm(partial(self._finish_together, link, request, again, self._reader.get))

    def _finish_together(
        self,
        link: Link,
        request: GetTogether,
        again: Callable[[], None],
        get: GetRecord,
        confirmed: bool,
    ) -> None:
        if confirmed and self._status.fence:
            link.send(WrongPartition(request.id, request.group))
            return
        try:
            if confirmed:
                self._round.flush()  # normally empty
                self.send(link, read_together(request, get, self._owner), again)
                return
        except WouldBlock:
            size_max = 0 if request.only_versions else request.size_max
            answer = partial(self._finish_together, link, request, again, self._engine.get, True)
            self._load(link, request, request.keys, size_max, answer, again)
            return
        except Exception as error:  # noqa: BLE001  # other reads wait for the same barrier
            link.send(self._failures.answer(self._owner, request, error))
            return
        link.send(self._status.refusal(request.id))

    def confirm(self, finish: Callable[[bool], None]) -> None:
        """Call `finish` with whether this replica led at some moment after this call."""
        status = self._status
        if not status.is_leading:
            finish(False)
        elif status.group.lease_is_valid():
            finish(True)
        else:
            self._unconfirmed.append(finish)
            self._schedule_barrier()

    def lead(self) -> None:
        """Give the reads that came early their barrier, now that leadership begins."""
        if self._unconfirmed:
            self._schedule_barrier()

    def refuse_waiting(self) -> None:
        """Refuse the waiting reads, because leadership or service is over, for the partition or a part of it.

        A read that waits for a barrier under way is refused when that barrier is passed.
        """
        self._refusals += 1
        unconfirmed, self._unconfirmed = self._unconfirmed, []
        for finish in unconfirmed:
            finish(False)
        for waiting in self._behind_intents.take_all():
            waiting.link.send(self._status.refusal(waiting.request.id))

    # --- reads that must see what is not applied yet ---

    def _wait(self, link: Link, request: Read, start: bytes, end: bytes) -> None:
        if self._behind.add(link, request, start, end, self._behind_wait_s):
            self._schedule_ask()

    def _schedule_ask(self) -> None:
        if not self._ask_scheduled and self._environment.now() >= self._ask_not_before:
            self._ask_scheduled = True
            self._environment.call_soon(self._ask)

    def _ask(self) -> None:
        """Ask the leader for its commit index at the end of a turn, after its messages and all reads were taken."""
        self._ask_scheduled = False
        if self._behind.reads:
            self._ask_not_before = self._environment.now() + ASK_AGAIN_S
            wanted = max(waiting.request.after for waiting in self._behind.reads)
            self._status.group.ask_commit(LogIndex(wanted))

    def moved_on(self) -> None:
        """Retry the waiting reads, now that the engine holds more than before."""
        if self._behind_intents.reads:
            self._behind_intents.wake(self._may_show, self._answer)
        if self._unfed.reads:
            self._unfed.wake(self._is_fed, self._answer)
        if self._behind.reads:
            position = self._status.position
            self._behind.wake(lambda request: request.after <= position, self.read)
            self._ask_not_before = 0.0
            if self._behind.reads:
                self._schedule_ask()

    def refuse_behind(self, child: Child | None = None) -> None:
        """Send the reads that wait here elsewhere, because service is over for now, or a `child` is split off."""
        if child is not None and self._status.has_state:
            self._vectors.searches.divide(self._owner.group_id, child.start, child.group)
        else:
            self._vectors.searches.drop(self._owner.group_id)
        for waiting in (*self._behind.take_all(), *self._unfed.take_all()):
            waiting.link.send(self._status.refusal(waiting.request.id))

    # --- reads of an index that must see changes of its table ---

    def _answer_fed(self, link: Link, request: Query, start: bytes, end: bytes) -> None:
        """Answer an index read once its sources' changes have arrived, or the wait has timed out.

        The leader gets the changes first, and only it knows when there are none.
        """
        wait_s = request.sources_wait_ms / 1000
        has_all = self._owner.has_sources(request.sources)
        status = self._status
        if not (has_all or status.is_leading) and status.role is not Role.LEADER:
            leader = status.leader
            if leader is not None and self._lagging is None:
                link.send(NotLeader(request.id, leader.node_id))
                return
        if has_all or self._lagging is not None or wait_s <= 0:
            self._answer(link, request, start, end, is_stale=not has_all)
        elif self._unfed.add(link, request, start, end, wait_s):
            self._owner.pacing.hurry()

    def _is_fed(self, request: Read) -> bool:
        assert isinstance(request, Query)
        return self._owner.has_sources(request.sources)

    def _answer_stale(self, link: Link, request: Read, start: bytes, end: bytes) -> None:
        self._answer(link, request, start, end, is_stale=True)

    # --- reads of what a transaction is about to change ---

    def _may_show(self, request: Read) -> bool:
        """Whether no client can know of a newer state than this one. A request without a position knows of none."""
        if not request.strong and (not request.after or self._lagging is not None):
            return True
        applied = self._owner.transactions
        if not applied.changing:
            return True
        if isinstance(request, Query):
            met = applied.changing_in(request.start, request.end)
        else:
            keys = request.keys if isinstance(request, GetEach) else (request.key,)
            met = [applied.locked[key] for key in keys if key in applied.changing]
        if not self._status.is_leading:
            return not met  # only the leader knows which intents a client may know to be committed
        if not self._owner.deciding.has_acknowledged(met):
            return True
        self._owner.deciding.hurry()
        return False

    def begin_state(self) -> None:
        """Record that the replica's state was replaced, perhaps by an older one; earlier views do not have it."""
        self._state_since = self._environment.now()

    # --- reads of what is not in memory ---

    def _wait_for_disk(self, link: Link, request: Get | GetEach, start: bytes, end: bytes) -> None:
        if isinstance(request, Get):
            keys, size_max = [request.key], 0
        else:
            keys = request.keys
            size_max = min(request.size_max, request.answer_max or request.size_max)
        answer = partial(self._answer, link, request, start, end, is_loaded=True)
        again = partial(self._again, link, request, self._environment.now())
        self._load(link, request, keys, size_max, answer, again)

    def _load(
        self,
        link: Link,
        request: Get | GetEach | GetTogether,
        keys: list[bytes],
        size_max: int,
        answer: Callable[[], None],
        again: Callable[[], None],
    ) -> None:
        """Have items read from the disk. Then call `answer`, or `again` if waiting reads were refused meanwhile."""
        refusals, request_id, now = self._refusals, request.id, self._environment.now
        deadline = Deadline(link, request.timeout_ms, now())

        def is_abandoned() -> bool:
            return deadline.has_passed(now())

        def loaded(error: DiskBusy | None) -> None:
            self._round.flush()  # normally empty
            if error is not None:
                link.send(Unavailable(request_id, DISK_BUSY))
            elif is_abandoned():
                link.send(Unavailable(request_id, DEADLINE_PASSED))
            elif refusals == self._refusals:
                answer()
            else:
                again()

        try:
            self._reader.load(
                Lane.ITEMS, [DATA + key for key in keys], loaded, size_max, is_abandoned
            )
        except DiskBusy:
            link.send(Unavailable(request_id, DISK_BUSY))

    def _again(self, link: Link, request: Read, since: float) -> None:
        """Begin a read anew that has waited from `since` on. The partition's range may have changed meanwhile."""
        request = after_wait(request, self._environment.now() - since)
        if isinstance(request, Get):
            self._owner.on_get(link, request)
        else:
            self._owner.on_query(link, request)

    # --- answers ---

    def _finish(self, waiting: Waiting, confirmed: bool) -> None:
        if confirmed:
            waiting.resume(self._answer, self._environment.now())
        else:
            waiting.link.send(self._status.refusal(waiting.request.id))

    def _is_fenced_off(self, request: Read) -> bool:
        """Whether the partition's fence refuses a read."""
        if type(request) is Query and request.passes_fence:
            return False
        return request.strong or self._status.fence >= HIDDEN

    def _answer(
        self,
        link: Link,
        request: Read,
        start: bytes,
        end: bytes,
        *,
        is_stale: bool = False,
        is_loaded: bool = False,
    ) -> None:
        if self._status.fence and self._is_fenced_off(request):
            link.send(WrongPartition(request.id, request.group))
            return
        if self._owner.transactions.changing and not self._may_show(request):
            wait_s = self._intent_wait_s if request.strong else self._behind_wait_s
            self._behind_intents.add(link, request, start, end, wait_s)
            return
        position = self._status.position
        try:
            view: View = self._engine
            get: GetRecord = view.get if is_loaded else self._reader.get
            if self._lagging is not None and not request.strong:
                view, position = self._lagging.view(self._state_since), 0
                get = view.get
            if type(request) is Get:
                record = get(DATA + request.key)
                if record is not None:
                    record = record_to_wire(record)
                if record is None or len(record) <= SMALL_ANSWER_BYTES:
                    link.send(Value(request.id, record, position))
                elif len(record) > request.answer_max > 0:
                    link.send(TooLarge(request.id, len(record)))
                    return
                else:
                    answer = Value(request.id, record, position)
                    self._send_large(link, request, answer, len(record))
                load = self._status.load
                load.reads += (1 + (len(record or b"") >> 12)) << request.strong
                if load.reads >= load.next_read:
                    load.sample_read(request.key, None, request.attributes)
            elif type(request) is GetEach:
                self._answer_each(link, request, get, position)
            elif type(request) is Query and request.nearest is not None:
                self._search(link, request, is_stale)
            else:
                assert isinstance(request, Query)
                first, behind = data_range(max(request.start, start), min(request.end, end))
                cursor = view.walk(first, behind, reverse=request.reverse)
                try:
                    if request.part < 0 and not request.fetch:
                        scan = PageScan(request, cursor)
                    else:
                        scan = of_index = IndexPageScan(request, cursor, view.get)
                        if request.fetch and view is self._engine:
                            of_index.fetch_from(self._engine.snapshot())
                except Exception:
                    cursor.close()
                    raise
                scan.is_stale = is_stale
                now = self._environment.now()
                on_page = partial(self._page, link, request, position, now, scan)
                table_id = CATALOG if request.group == CATALOG_GROUP else self._owner.table_id
                deadline = Deadline(link, request.timeout_ms, now)
                self._scans.run(scan, self._page_reader, on_page, table_id, deadline)
        except WouldBlock:
            assert not isinstance(request, Query)
            self._wait_for_disk(link, request, start, end)
        except Exception as error:  # noqa: BLE001  # one read's failure is its own; `_fail` judges it
            self._fail(link, request, error)

    def _search(self, link: Link, request: Query, is_stale: bool) -> None:
        began = self._environment.now()

        def done(outcome: Outcome) -> None:
            if isinstance(outcome, Exception):
                self._fail(link, request, outcome)
                return
            matches, compared = outcome
            size = sum(len(each.body) for each in matches)
            page = Page(
                request.id,
                b"",
                len(matches),
                compared,
                size,
                None,
                is_stale=is_stale,
                matches=matches,
            )
            if size <= SMALL_ANSWER_BYTES:
                link.send(page)
            elif size > request.answer_max > 0:
                link.send(TooLarge(request.id, size))
            else:
                self._send_large(link, request, page, size, began)

        assert request.nearest is not None
        if self._status.is_leading or request.nearest.is_relayed:
            self._vectors.search(request, done, Deadline(link, request.timeout_ms, began))
        else:
            link.send(self._status.refusal(request.id))

    def _send_large(
        self,
        link: Link,
        request: Read,
        answer: Value | Values | Page,
        size: int,
        began: float | None = None,
    ) -> None:
        since = self._environment.now() if began is None else began
        self._outlets.send(link, answer, size, partial(self._again, link, request, since))

    def send(self, link: Link, answer: Together, execute: Callable[[], None]) -> None:
        """Send items that were read elsewhere; large ones leave as `Outlets.send` says."""
        size = sum(len(record) for record in answer.records if record is not None)
        if size <= SMALL_ANSWER_BYTES:
            link.send(answer)
        else:
            self._outlets.send(link, answer, size, execute)

    def _answer_each(self, link: Link, request: GetEach, get: GetRecord, position: int) -> None:
        load, size = self._status.load, 0
        strong, answer_max, reads_before = request.strong, request.answer_max, load.reads
        records: list[bytes | None] = []
        for key in request.keys:
            try:
                record = get(DATA + key)
            except WouldBlock:
                load.reads = reads_before  # all keys are read, and counted, again
                raise
            if record is not None and size + len(record) > answer_max > 0:
                break
            if record is None:
                records.append(None)
                load.reads += 1 << strong
            else:
                records.append(record_to_wire(record))
                size += record_size(record)
                load.reads += (1 + (len(record) >> 12)) << strong
            if load.reads >= load.next_read:
                told = request.attributes
                load.sample_read(key, None, told[len(records) - 1] if told else b"")
            if size >= request.size_max:
                break
        answer = Values(request.id, records, position)
        if size <= SMALL_ANSWER_BYTES:
            link.send(answer)
        else:
            self._send_large(link, request, answer, size)

    def _page(
        self,
        link: Link,
        request: Query,
        position: int,
        began: float,
        scan: PageScan,
        error: Exception | None,
    ) -> None:
        if error is None:
            page = scan.page(position)
            if len(page.items) <= SMALL_ANSWER_BYTES:
                link.send(page)
            else:
                self._send_large(link, request, page, len(page.items), began)
            if request.passes_fence:
                return  # a copy would have clients throttled, and the partition split, for nothing
            load = self._status.load
            load.reads += (1 + (page.size + page.fetched_size >> 12)) << request.strong
            if load.reads >= load.next_read:
                load.sample_read(request.start, request.end, request.attributes)
        else:
            self._fail(link, request, error)

    def _fail(self, link: Link, request: Read, error: Exception) -> None:
        if isinstance(error, DynamoDBError):
            link.send(Refused(request.id, error.code, error.message))
        elif isinstance(error, Shed):
            link.send(Unavailable(request.id, error.reason))
        elif isinstance(error, SearchBusy):
            link.send(
                Unavailable(request.id, "vectors are being loaded, or too many searches wait")
            )
        elif isinstance(error, SnapshotExpired):
            link.send(Unavailable(request.id, str(error)))
        elif isinstance(error, NoRoom):
            link.send(Refused(request.id, NO_ROOM, ""))
        elif isinstance(error, DiskBusy):
            link.send(Unavailable(request.id, DISK_BUSY))
        else:
            link.send(self._failures.answer(self._owner, request, error))

    def _schedule_barrier(self) -> None:
        if not self._barrier_scheduled:
            self._barrier_scheduled = True
            self._environment.call_soon(self._read_barrier)

    def _read_barrier(self) -> None:
        self._barrier_scheduled = False
        if self._status.is_leading and self._unconfirmed:
            waiting, self._unconfirmed = self._unconfirmed, []
            passed = partial(self._barrier_passed, waiting, self._refusals)
            self._status.group.read_barrier(passed)

    def _barrier_passed(
        self, waiting: list[Callable[[bool], None]], refusals: int, confirmed: bool
    ) -> None:
        self._round.flush()  # normally empty
        confirmed = confirmed and self._status.serves and refusals == self._refusals
        for finish in waiting:
            finish(confirmed)


def _send_elsewhere(link: Link, request: Read, _start: bytes, _end: bytes) -> None:
    """Answer a read that has waited in vain. A strong one can only have waited for a transaction."""
    if request.strong:
        link.send(Unavailable(request.id, "a transaction is still to be done"))
    else:
        link.send(Behind(request.id))
