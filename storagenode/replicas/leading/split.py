"""Splitting a partition as its leader: the split's part of log entries.

A partition knows its item count and bytes, so a split must know those of the range that leaves. In a small one
they are counted in an engine snapshot while traffic continues, and every write proposed since is added
(`splits.Tally`). No proposal may be in flight when that snapshot is taken, so the next entry waits, once, until all
are applied. In a large one they are estimated, and a later entry of each part corrects its counters.

The counters of a global index's partition follow what its sources say (`Write.growth`). They too count as estimated
when they prove wrong, or when the index has differed from its table.
"""

from collections.abc import Callable
from typing import Protocol, TypeAlias

from proto.wire.messages import Write
from storagenode.replicas.evaluation import Effect
from storagenode.replicas.indexing import Reader, added
from storagenode.replicas.leading.draft import Draft, EntryPart
from storagenode.replicas.log_entries import Split
from storagenode.replicas.splits import Tally, outside

MakeSplit: TypeAlias = Callable[[], Split | None]
"""Builds the split from the tally at that moment; None means not now."""


class SplitOwner(Protocol):
    """The applied replica state that a split starts from."""

    start: bytes
    end: bytes


class LeaderSplit(EntryPart):
    """The leader's view of its partition's range.

    Attributes:
        upper: First key after the partition once everything proposed is applied.
        number: Proposal that made it so; 0 if this leadership has divided nothing.
        tally: Counts writes to the part that is to go, while there is one.
        recount: Counts writes to the keys that a recount has not passed, while one runs.
        wants_checkpoint: Whether the next entry shall ask all replicas for a checkpoint.
    """

    def __init__(self, owner: SplitOwner, ask: Callable[[], None]) -> None:
        """Create; `ask` requests a round of proposals soon."""
        self._ask = ask
        self._quiet: list[Callable[[bool], None]] = []
        self._wanted: tuple[MakeSplit, Callable[[bool], None]] | None = None
        self._correction: tuple[Tally, int, Callable[[bool], None]] | None = None
        self._is_estimate = self._wants_recount = False
        self.upper = owner.end
        self.number = 0
        self.tally: Tally | None = None
        self.recount: Tally | None = None
        self.wants_checkpoint = False

    def end(self) -> None:
        """Fail everything that was requested, because the leadership is over."""
        self.tally = None
        self.wants_checkpoint = False
        quiet, self._quiet = self._quiet, []
        wanted, self._wanted = self._wanted, None
        for call in quiet:
            call(False)
        if wanted is not None:
            wanted[1](False)
        correction, self._correction = self._correction, None
        if correction is not None:
            correction[2](False)

    @property
    def wants_entry(self) -> bool:
        """Whether the next turn of proposals is for a split or a recount."""
        is_asked = self.wants_checkpoint or self._wants_recount
        return bool(self._quiet or self._wanted or self._correction or is_asked)

    @property
    def is_involved(self) -> bool:
        """Whether writes are counted, or an entry is wanted."""
        return self.tally is not None or self.recount is not None or self.wants_entry

    def when_quiet(self, call: Callable[[bool], None]) -> None:
        """Call `call` when all proposals are in the engine, before the next; with False if leadership ends."""
        self._quiet.append(call)
        self._ask()

    def ask_checkpoint(self) -> None:
        """Let all replicas take a checkpoint soon."""
        self.wants_checkpoint = True
        self._ask()

    def ask_recount(self) -> None:
        """Let the next entry mark the counters as estimated."""
        self._wants_recount = True
        self._ask()

    def propose(
        self, make: MakeSplit, done: Callable[[bool], None], *, is_estimate: bool = False
    ) -> None:
        """Put the split that `make` builds into a coming entry; `done` receives whether it is committed."""
        self._wanted, self._is_estimate = (make, done), is_estimate
        self._ask()

    def correct(self, error: Tally, number: int, done: Callable[[bool], None]) -> None:
        """Add what estimated counters lack to a coming entry; `done` receives whether it is committed.

        `number` is that attribute's value when the error was measured: a split since then voids the correction.
        """
        self._correction = error, number, done
        self._ask()

    def may_begin(self, in_flight: int) -> bool:
        """Whether an entry may be built: not while a caller waits until nothing is in flight."""
        return not (self._quiet and in_flight)

    def begin(self, draft: Draft, stored: Reader) -> None:
        """Call those who wait for a quiet log, and add the requested split, checkpoint or correction."""
        del stored
        quiet, self._quiet = self._quiet, []
        for call in quiet:
            call(True)
        draft.wants_checkpoint, self.wants_checkpoint = self.wants_checkpoint, False
        if self._wanted is not None:
            (make, done), self._wanted = self._wanted, None
            draft.split = make()
            if draft.split is None:
                done(False)
            else:
                draft.is_estimated |= self._is_estimate
                draft.dependents.append(done)
        if self._correction is not None:
            (error, number, done), self._correction = self._correction, None
            if number != self.number or draft.split is not None:
                done(False)
            else:
                draft.item_count += error.item_count
                draft.size_bytes += error.size_bytes
                draft.index_sizes = added(draft.index_sizes, error.index_sizes)
                draft.is_estimated, draft.is_recounted = False, True
                draft.dependents.append(done)
        if self._wants_recount:
            self._wants_recount = False
            draft.is_estimated = draft.is_recounted = True

    def take(self, request: Write, effect: Effect, draft: Draft, stored: Reader) -> None:
        """Count a write's effect on the range that is to be split off, or to be recounted."""
        if request.is_repair:
            draft.is_estimated = True
        if self.tally is not None:
            self.tally.take(effect.mutations, stored)
        if self.recount is not None:
            self.recount.take(effect.mutations, stored)

    def close(self, draft: Draft) -> None:
        """Reduce the counters of an entry that splits the partition to those of the part that stays.

        Counters below zero are wrong, and are marked for a recount.
        """
        split = draft.split
        if split is not None:
            draft.item_count -= split.item_count
            draft.size_bytes -= split.size_bytes
            draft.index_sizes = added(draft.index_sizes, [-each for each in split.index_sizes])
            self.upper = split.child.start
            self.number = draft.number
            self.tally = None
        if draft.item_count < 0 or draft.size_bytes < 0:
            draft.is_estimated = True

    def outside(self, request: Write) -> bytes | None:
        """A key of the request that is not in the partition any more; None if all are."""
        return outside(request, b"", self.upper)
