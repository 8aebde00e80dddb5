"""Reads a whole stream in rounds, and hands each round's records to a function.

A round reads one page from each shard that is due, all at once. Then the function gets the records, and only when
it has returned do the positions move. The shards of a round share no key (see `lineage.py`), and the next round
begins after this one, so no two writes of one item are ever under way together. Listings run beside the rounds.

A drain proves that every change made before it was asked for has been handed over. After `Intervals.settle_s`, it
needs a new listing, a new run of empty pages from each open shard, and the children of each shard that has ended.
What descends from a shard after its run holds only later changes, and is not waited for. Expiry goes on while
writers are stopped, so a page counts as empty if its last record is dated after the run's start. That compares two
clocks, and is given up once a record from the future shows that the source's is ahead.

A thread for each shard would keep a slow shard from delaying the others, but memory would grow with the shards.
"""

import math
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final, NamedTuple

from cli.client.endpoints import Endpoint, OnWait, Refused
from cli.client.replicator_state import ShardPosition
from cli.copying.following.changes import Record
from cli.copying.following.failures import Gap
from cli.copying.following.lineage import Lineage
from cli.copying.following.options import Options
from cli.copying.following.polling import Poll
from cli.copying.following.stream import NOT_FOUND, TRIMMED, Listing, Page, Stream
from datamodel.formatting import iso_time

PAGES_PER_THREAD: Final = 4
"""A round reads this many pages for each thread at most. A page has up to 1 MB, so this bounds the memory."""
ATTEMPTS_MAX: Final = 5
"""How often a read gets a new iterator. One that has just been given out does not expire."""
LISTING_WAIT_S: Final = 0.02
"""The pause of a reader that has nothing to do but wait for a listing."""
HURRY_S: Final = 60.0
"""For how long a drain reads without pauses. No stopped writers wait longer, and each read costs money."""


class _Read(NamedTuple):
    shard_id: str
    asked_at: float
    page: Page


class StreamReader:
    """Reads one stream from stored positions. One thread calls `step`; others may call `positions` and `edge`.

    Attributes:
        is_over: Whether the stream is switched off, and all its records have been handed over.
        confirmed_at: As the time of `edge`, but empty pages cannot hide a change before it.
    """

    def __init__(
        self,
        source: Endpoint,
        stream_arn: str,
        positions: Mapping[str, ShardPosition],
        replay_from: float,
        options: Options,
        on_wait: OnWait | None = None,
    ) -> None:
        """Create it without calling the source. Without positions, reading begins at the time `replay_from`.

        Listings are tried until `close`, and `on_wait` hears of their pauses.
        """
        self.is_over = False
        self.confirmed_at = 0.0
        self._stream = Stream(source, stream_arn)
        self._is_closed = threading.Event()
        listing_client = source.with_retries(math.inf, on_wait, self._is_closed)
        self._list_shards = Stream(listing_client, stream_arn).list_shards
        self._timing = source.timing
        self._options, self._intervals = options, options.intervals
        self._replay_from = replay_from
        self._lineage = Lineage(positions, replay_from)
        self._lock = threading.Lock()  # held while the lineage changes
        self._polls: dict[str, Poll] = {}
        self._pool = ThreadPoolExecutor(options.parallel)
        self._lister = ThreadPoolExecutor(1)
        self._listing: Future[Listing] | None = None
        self._created_at: float | None = None  # the stream's, once it has been listed
        self._is_disabled = False
        self._is_source_ahead = False
        self._later_from = math.inf  # the Unix time at which the last drain's runs begin
        # The times from here on are monotonic.
        self._asked_at = -math.inf  # when the last listing began
        self._listed_at = -math.inf  # when the last good one began
        # The shards that may get a further child. One may have ended just before the positions were stored.
        recent = self._timing.now_s() - self._intervals.siblings_s - self._intervals.ready_lag_s
        self._ended_at = {
            name: self._timing.monotonic_s()
            for name, each in positions.items()
            if each.is_done and each.current_at > recent and self._lineage.children_of(name) < 2
        }
        self._drain_at = math.inf
        # The shards that have had their run; None until a drain has settled.
        self._proven: set[str] | None = None
        self._look_from = math.inf  # the Unix time at which the last look began
        self._looked: set[str] = set()  # the shards that have been read to their ends since

    def close(self) -> None:
        """Wait for the calls that are under way. If `step` has raised, set the source's `stop` first."""
        self._is_closed.set()
        self._pool.shutdown(cancel_futures=True)
        self._lister.shutdown(cancel_futures=True)

    def positions(self) -> dict[str, ShardPosition]:
        """Return the positions up to which records have been handed over."""
        with self._lock:
            return self._lineage.positions()

    def edge(self) -> tuple[float, int]:
        """Return the time before which all changes have been handed over, and the number of shards being read."""
        with self._lock:
            return self._lineage.current_at(), len(self._lineage.readable())

    def begin_drain(self) -> None:
        """Begin to prove that all changes made until now have been handed over."""
        self._drain_at = self._timing.monotonic_s() + self._intervals.settle_s
        self._later_from = self._timing.now_s() + self._intervals.settle_s
        self._proven = None

    @property
    def is_drained(self) -> bool:
        """Whether the drain that was begun last is complete."""
        if self.is_over:
            return True
        if self._proven is None or self._listed_at < self._drain_at:
            return False
        # A shard that has ended may have a child that is not listed yet, with changes from before the drain.
        open_ends = (*self._polls, *self._ended_at, *self._lineage.childless())
        return all(self._lineage.is_within(name, self._proven) for name in open_ends)

    def begin_look(self) -> None:
        """Begin to read each shard to its end at once. Unlike a drain, it trusts a shard that was at its end."""
        self._look_from, self._looked = self._timing.now_s(), set()
        for poll in self._polls.values():
            poll.due_at = 0.0

    @property
    def has_looked(self) -> bool:
        """Whether the look that was begun last is complete."""
        lineage = self._lineage
        is_listed = self._created_at is not None and not lineage.childless()
        return is_listed and self._looked.issuperset(lineage.readable())

    def step(self, apply: Callable[[list[Record]], None]) -> float:
        """Do one round, and return the seconds until the next is due.

        Raises:
            Gap: Records that have not been handed over are gone, or may be.
            CommandFailed, Stopped: As the source's calls do, and `apply`.
        """
        now = self._timing.monotonic_s()
        self._tend_listing(now)
        if self._created_at is None:
            return LISTING_WAIT_S
        if self._proven is None and now >= self._drain_at:
            self._proven = set()
            for poll in self._polls.values():
                poll.look_again()
        self._add_polls()
        due = sorted(
            (poll.due_at, name) for name, poll in self._polls.items() if poll.due_at <= now
        )
        names = [name for _, name in due[: PAGES_PER_THREAD * self._options.parallel]]
        reads = list(self._pool.map(self._read, names))
        # Checked after the reads: a call may have waited for hours, and then have been answered from what was left.
        self._check_reach()
        for read in reads:
            read.page.records = self._lineage.unseen(read.shard_id, read.page.records)
        if records := [record for read in reads for record in read.page.records]:
            apply(records)
        with self._lock:
            for read in reads:
                self._note(read)
        if reads:
            self._add_polls()
            confirmed = (poll.confirmed_at for poll in self._polls.values())
            self.confirmed_at = min([self._lineage.current_at(), *confirmed])
            return 0.0
        next_at = min((poll.due_at for poll in self._polls.values()), default=math.inf)
        if self._proven is None:
            next_at = min(next_at, self._drain_at)
        return min(next_at - now, LISTING_WAIT_S if self._listing else self._intervals.look_s)

    def _tend_listing(self, now: float) -> None:
        if self._listing is not None and self._listing.done():
            listing, self._listing = self._listing.result(), None
            self._learn(listing)
        intervals = self._intervals
        is_urgent = (
            self._listed_at < self._asked_at or bool(self._ended_at) or self._lineage.childless()
        )
        due_at = self._asked_at + (intervals.relist_s if is_urgent else intervals.list_s)
        if self._asked_at < self._drain_at:
            due_at = min(due_at, self._drain_at)
        if self._listing is None and now >= due_at and not self.is_over:
            self._asked_at = now
            self._listing = self._lister.submit(self._list_shards)

    def _learn(self, listing: Listing) -> None:
        """Add a listing's shards, unless it is visibly incomplete. Then the next one comes soon."""
        lineage = self._lineage
        if not listing.shards:
            self._check_reach()
            return
        missing = sorted(lineage.missing_parents(listing.shards))
        if any(self._pool.map(self._stream.has_shard, missing)):
            return
        if missing and len(lineage):
            raise Gap(f"the shard {missing[0]} has vanished before it was read")
        with self._lock:
            lineage.add(listing.shards, listing.created_at)
            # A shard is listed for the retention after its end, which is hours after its last record at most.
            before = self._timing.now_s() - 1.25 * self._intervals.retention_s
            lineage.prune((each.shard_id for each in listing.shards), before)
        self._created_at, self._listed_at = listing.created_at, self._asked_at
        self._is_disabled = listing.status == "DISABLED"
        self._ended_at = {
            name: at
            for name, at in self._ended_at.items()
            if lineage.children_of(name) < 2 and self._asked_at < at + self._intervals.siblings_s
        }

    def _add_polls(self) -> None:
        """Begin to read the shards whose parents are done."""
        for name in self._lineage.readable():
            if name not in self._polls:
                self._polls[name] = Poll()
        self.is_over = self._is_disabled and not self._polls

    def _check_reach(self) -> None:
        """Raise `Gap` if the stream no longer reaches back to the positions.

        The source does not always tell: AT_TIMESTAMP and TRIM_HORIZON begin in silence with what is left.
        """
        current_at = self._lineage.current_at()
        if self._is_out_of_reach(max(current_at, self._created_at or 0.0)):
            raise Gap(
                f"changes have been applied only up to {iso_time(current_at)},"
                f" and the stream keeps them for {self._intervals.retention_s / 3600:g} hours"
            )

    def _is_out_of_reach(self, at: float) -> bool:
        return self._timing.now_s() - at > self._intervals.reach_s

    def _read(self, shard_id: str) -> _Read:
        position, iterator = self._lineage[shard_id], self._polls[shard_id].iterator
        is_trimmed = False
        for attempt in range(1, ATTEMPTS_MAX + 1):
            try:
                if is_trimmed:
                    iterator = self._stream.oldest(shard_id)
                elif not iterator:
                    iterator = self._stream.iterator(shard_id, position, self._replay_from)
                asked_at = self._timing.now_s()
                return _Read(shard_id, asked_at, self._stream.read(iterator))
            except Refused as refusal:
                # What is older than the stream's reach may go. `_check_reach` shows that it has been applied.
                is_aged = self._is_out_of_reach(position.record_at)
                if refusal.code == NOT_FOUND:
                    if is_aged and position.is_old:
                        return _Read(shard_id, 0.0, Page())
                    self._stream.describe()  # raises if the whole stream is gone
                    raise Gap(
                        f"the shard {shard_id} has vanished before its end was read"
                    ) from None
                if refusal.code == TRIMMED:
                    if not is_aged or attempt == ATTEMPTS_MAX:
                        raise Gap(f"unread records of the shard {shard_id} were trimmed") from None
                    is_trimmed = True
                elif refusal.code != "ExpiredIteratorException" or attempt == ATTEMPTS_MAX:
                    raise
                iterator = ""
                self._polls[shard_id].look_again()
        raise AssertionError("the last attempt returns or raises")

    def _note(self, read: _Read) -> None:
        """Move a shard's position past a page that has been applied."""
        name, records, lineage = read.shard_id, read.page.records, self._lineage
        poll, now = self._polls[name], self._timing.monotonic_s()
        if records:
            lineage.advance(name, records[-1], self._timing.now_s())
            self._note_records(name, len(records), read.asked_at)
        if not read.page.next_shard_iterator:
            if not lineage[name].is_old and lineage.children_of(name) < 2:
                self._ended_at[name] = now
            lineage.finish(name)
            del self._polls[name]
        else:
            if not records:
                reached = poll.note_empty(read.asked_at, lineage[name].current_at, self._options)
                lineage.reach(name, reached)
            poll.iterator, poll.due_at = read.page.next_shard_iterator, now + poll.pause_s
            if self._proven is not None and poll.is_at_end:
                self._proven.add(name)
            if self._look_from < math.inf and name not in self._looked:
                is_later = lineage[name].record_at >= self._look_from and not self._is_source_ahead
                if is_later if records else poll.is_at_end:
                    self._looked.add(name)
                else:
                    poll.due_at = now

    def _note_records(self, name: str, count: int, asked_at: float) -> None:
        poll, record_at = self._polls[name], self._lineage[name].record_at
        poll.confirm(min(record_at, asked_at))
        self._is_source_ahead |= record_at > self._timing.now_s() + self._intervals.settle_s
        is_in_run = self._proven is not None and not self._lineage.is_within(name, self._proven)
        if is_in_run and record_at >= self._later_from and not self._is_source_ahead:
            poll.note_later_records(self._options)
        else:
            poll.note_records(count, asked_at - record_at, self._options)
        if is_in_run and self._timing.monotonic_s() < self._drain_at + HURRY_S:
            poll.pause_s = 0.0
