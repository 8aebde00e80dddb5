"""A leader's next log entry while it is being made, and how a feature brings its part to it.

A feature that needs a place in log entries is an `EntryPart` in the list of `leadership.Leadership`. Most entries
hold plain writes only, and no part is called for them: a part is called from the moment that it asks for an
entry or a write of its kind is evaluated, and for as long as any part `is_involved`.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from proto.wire.messages import Write
from storagenode.feed.feed_state import FeedChange
from storagenode.replicas.evaluation import Effect
from storagenode.replicas.indexing import Reader, added
from storagenode.replicas.leading.pending_writes import PendingWrite
from storagenode.replicas.log_entries import (
    ENTRY_VERSION,
    Entry,
    ScrubPiece,
    Split,
    WriteOutcome,
    encode_entry,
    version_for,
)
from storagenode.transactions.transaction_state import TransactionChange


class Counters(Protocol):
    """The applied counters that a draft starts from; implemented by the replica."""

    item_count: int
    size_bytes: int
    feed_position: int
    timestamp: int
    index_sizes: list[int]
    is_estimated: bool


class Proposal(msgspec.Struct):
    """A proposed log entry that has no outcome yet.

    Attributes:
        number: Counts the entries of one leadership, from 1.
        entry: The entry.
        payload: The entry, encoded.
        writes: The request that waits for each of the entry's outcomes; None where the leadership answers nobody.
        dependents: Callbacks that receive whether it was committed.
        has_parts: Whether parts were called for it.
    """

    number: int
    entry: Entry
    payload: bytes
    writes: list[PendingWrite | None]
    dependents: list[Callable[[bool], None]]
    has_parts: bool


class Draft:
    """The entry being built, and the partition's counters after it. One draft serves a whole leadership.

    Attributes:
        number: The number of the proposal that it becomes.
        timestamp: The entry's time in microseconds. It may rise until the entry is finished.
        budget: Bytes that the entry may still take.
        has_parts: Whether parts are called for it.
        is_recounted: Whether it corrects the counters, or asks for that.
        outcomes: See `Entry`, also for the counters, `version`, `scrub`, `feed`, `transactions`, `split`,
            `wants_checkpoint`, `is_estimated` and `scrub_piece`.
            An entry with a split takes no writes.
        writes: See `Proposal`, also for `dependents`, which get the outcome of earlier entries if this one stays
            empty.
    """

    __slots__ = (
        "budget",
        "dependents",
        "feed",
        "feed_position",
        "has_parts",
        "index_sizes",
        "is_estimated",
        "is_recounted",
        "item_count",
        "number",
        "outcomes",
        "scrub",
        "scrub_piece",
        "size_bytes",
        "split",
        "timestamp",
        "transactions",
        "version",
        "wants_checkpoint",
        "writes",
    )  # fmt: skip

    def __init__(self, applied: Counters) -> None:
        """Begin with the counters of the applied state."""
        self.number = 1
        self.version = ENTRY_VERSION
        self.timestamp = applied.timestamp
        self.item_count = applied.item_count
        self.size_bytes = applied.size_bytes
        self.feed_position = applied.feed_position
        self.index_sizes = applied.index_sizes
        self.is_estimated = applied.is_estimated
        self.is_recounted = False
        self.budget = 0
        self.has_parts = False
        self.outcomes: list[WriteOutcome] = []
        self.writes: list[PendingWrite | None] = []
        self.dependents: list[Callable[[bool], None]] = []
        self.scrub = self.wants_checkpoint = False
        self.feed: FeedChange | None = None
        self.transactions: list[TransactionChange] | None = None
        self.split: Split | None = None
        self.scrub_piece: ScrubPiece | None = None

    def add(self, request: Write, effect: Effect, pending: PendingWrite | None) -> None:
        """Add a write's effect to the entry; `pending` is the request that the leadership answers."""
        self.item_count += effect.item_count_delta
        self.size_bytes += effect.size_bytes_delta
        if effect.index_deltas:
            self.index_sizes = added(self.index_sizes, effect.index_deltas)
        self.feed_position += len(effect.changes)
        results = effect.results
        if effect.reasons is not None and pending is not None:
            pending.partial = effect
            results = []  # which of them failed is not remembered: a retry learns that the outcome is forgotten
        elif request.batch is not None:
            results = []
        self.outcomes.append(
            WriteOutcome(
                request.request_id,
                effect.mutations,
                results,
                [],
                effect.changes,
                effect.expiries,
                request.cause,
                effect.versions,
                effect.decided_us,
            )
        )
        self.writes.append(pending)

    def to_proposal(self) -> Proposal | None:
        """Finish the entry and begin the next. If the entry is empty, return None and change nothing."""
        if not self.outcomes and not self._says_more():
            return None
        entry = Entry(
            self.version if self.feed is None else version_for(self.feed.rules, self.version),
            self.timestamp,
            self.item_count,
            self.size_bytes,
            self.feed_position,
            self.outcomes,
            self.index_sizes,
            self.scrub,
            self.feed,
            self.transactions,
            self.split,
            self.wants_checkpoint,
            self.is_estimated,
            self.scrub_piece,
        )
        if self.is_estimated:
            # More may have been deleted than was estimated. The draft keeps the sums, which a recount corrects.
            entry = msgspec.structs.replace(
                entry,
                item_count=max(entry.item_count, 0),
                size_bytes=max(entry.size_bytes, 0),
                index_sizes=[max(each, 0) for each in entry.index_sizes],
            )
        proposal = Proposal(
            self.number, entry, encode_entry(entry), self.writes, self.dependents, self.has_parts
        )
        self.number += 1
        self.outcomes, self.writes, self.dependents = [], [], []
        if self.has_parts:
            self.scrub = self.wants_checkpoint = self.is_recounted = False
            self.feed = self.transactions = self.split = self.scrub_piece = None
        return proposal

    def _says_more(self) -> bool:
        flags = (self.scrub, self.wants_checkpoint, self.is_recounted)
        others = (self.feed, self.transactions, self.split, self.scrub_piece)
        return any(flags) or any(each is not None for each in others)


class EntryPart:
    """One feature's share of a leader's log entries. A part overrides what it needs.

    Attributes:
        newest: A time, in microseconds, that the next entry must be later than.
    """

    newest = 0

    @property
    def wants_entry(self) -> bool:
        """Whether this part needs an entry, even one without writes."""
        return False

    @property
    def is_involved(self) -> bool:
        """Whether this part must be called for the next entry, even if that holds only plain writes."""
        return self.wants_entry

    def may_begin(self, in_flight: int) -> bool:
        """Whether an entry may be built with `in_flight` others pending. If not, each outcome asks again."""
        del in_flight
        return True

    def begin(self, draft: Draft, stored: Reader) -> None:
        """Add what comes before the entry's writes. `stored` reads items as everything proposed leaves them."""

    def take(self, request: Write, effect: Effect, draft: Draft, stored: Reader) -> None:
        """Handle a write that goes into the entry. `stored` does not show it yet."""

    def close(self, draft: Draft) -> None:
        """Add what follows the entry's writes."""

    def committed(self, proposal: Proposal) -> None:
        """Handle the commit of an entry that this part was called for."""

    def end(self) -> None:
        """Notify everybody who waits for an entry that the leadership is over."""


class ScrubPart(EntryPart):
    """Lets an entry ask all replicas for a digest of their state (`storagenode.repair.scrubbing`)."""

    def __init__(self, ask: Callable[[], None]) -> None:
        """Create; `ask` requests a log entry soon."""
        self._ask = ask
        self._is_asked = False
        self._piece: ScrubPiece | None = None

    def ask(self, piece: ScrubPiece | None = None) -> None:
        """Request a digest with the next entry: of a piece, or else of the whole state."""
        self._is_asked, self._piece = True, piece
        self._ask()

    @property
    def wants_entry(self) -> bool:
        """Whether a digest was asked for."""
        return self._is_asked

    def begin(self, draft: Draft, stored: Reader) -> None:
        """Mark the entry as requesting a digest."""
        del stored
        draft.scrub, draft.scrub_piece = self._is_asked and self._piece is None, self._piece
        self._is_asked, self._piece = False, None
