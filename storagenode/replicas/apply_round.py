"""One turn's engine writes of all replicas, done in a single batch: the node's `raft.group.ApplySink`."""

from collections.abc import Callable
from typing import Final, Protocol

from catalog.rows import CATALOG_GROUP
from proto.wire.link import Link
from runtime.time_slice import TimeSlice
from storagenode.engines.engine import Engine, EngineFailure, Mutation
from storagenode.engines.write_budget import RECORD_BYTES

TURN_BYTES: Final = 256 << 10
"""Payload bytes that a follower gathers at most for one batch of the engine, which is written in one piece."""
OVERDRAFT_BYTES: Final = 2 << 20
"""What leaders may write beyond the engine's budget, which leaves room for it. They propose little meanwhile
(`write_turns`), and clients wait for these entries. The catalog writes little and holds the leases, so it goes on
when tables have used this up."""


class Gatherer(Protocol):
    """A replica that gathered mutations in this turn."""

    def applied_mark(self) -> Mutation:
        """Return the mutation that records the group's applied state, to be written with the other mutations."""

    def flushed(self) -> None:
        """Record that everything gathered is in the engine now."""


class ApplyRound:
    """Gathers mutations while entries are applied; `flush` writes them before anything reads them.

    Attributes:
        mutations: What replicas append to while they apply.
        answered: The links on which answers to applied writes are queued.
        applied_bytes: Payload bytes applied since the last `take_applied_bytes`.
        applied_records: Mutations written to the engine since the start of the process.
        applied_entries: Entries applied since the start of the process.
        go_on_soon: Has the host resume applying in the next turn.
        on_written: Gets each batch once the engine has it.
        watchers: Each gets it too. There is one for each snapshot that is being sent.
    """

    __slots__ = (
        "_applying",
        "_engine",
        "_gatherers",
        "_now",
        "_on_failure",
        "_overdraft",
        "_slice",
        "_turn_ends_at",
        "answered",
        "applied_bytes",
        "applied_entries",
        "applied_records",
        "go_on_soon",
        "mutations",
        "on_written",
        "watchers",
    )

    def __init__(
        self, engine: Engine, on_failure: Callable[[EngineFailure], None], now: Callable[[], float]
    ) -> None:
        """Create; `on_failure` must end the process: what the engine holds is not known after a failure."""
        self._engine = engine
        self._on_failure = on_failure
        self._gatherers: list[Gatherer] = []
        self.mutations: list[Mutation] = []
        self.answered: dict[Link, None] = {}
        self.applied_bytes = 0
        self.applied_entries = 0
        self.applied_records = 0
        self.go_on_soon: Callable[[], object] = lambda: None
        self.on_written: Callable[[list[Mutation]], None] | None = None
        self.watchers: list[Callable[[list[Mutation]], None]] = []
        self._now = now
        self._slice: TimeSlice | None = None  # of the followers, until the flush
        self._applying: int | None = None
        self._turn_ends_at = self._overdraft = 0

    def join(self, gatherer: Gatherer) -> None:
        """Register a replica that has, or will have, something to write in this turn. Call it once per turn."""
        self._gatherers.append(gatherer)

    def may_apply(self, group: int, is_leader: bool) -> bool:
        """Whether a group's next entry can be applied without blocking the event loop, or keeping it for long.

        Followers share one time slice, and each applies at least one entry. A leader applies all that is
        committed, since its lease depends on that.
        """
        if not self._engine.budget.is_open:
            return is_leader and (self._overdraft < OVERDRAFT_BYTES or group == CATALOG_GROUP)
        self._overdraft = 0
        if is_leader:
            return True
        if self._slice is None:
            self._slice = TimeSlice(self._now)
        if group != self._applying:
            self._applying, self._turn_ends_at = group, self.applied_bytes + TURN_BYTES
        elif self.applied_bytes >= self._turn_ends_at or self._slice.is_over():
            self._applying = None
            self.go_on_soon()
            return False
        return True

    def send_answers(self) -> None:
        """Send the queued answers now, so that routers and clients go on while the engine is written."""
        answered, self.answered = self.answered, {}
        for link in answered:
            link.flush()

    def flush(self) -> None:
        """Write what was gathered. Cheap when there is nothing."""
        self._applying = self._slice = None
        gatherers = self._gatherers
        if not gatherers:
            return
        mutations, self.mutations, self._gatherers = self.mutations, [], []
        for gatherer in gatherers:
            mutations.append(gatherer.applied_mark())
        self.applied_records += len(mutations)
        if not self._engine.budget.is_open:
            self._overdraft += sum(RECORD_BYTES + len(value or b"") for _, value in mutations)
        try:
            self._engine.write_behind(mutations)
        except EngineFailure as error:
            self._on_failure(error)
            raise
        if self.on_written is not None:
            self.on_written(mutations)
        for watcher in self.watchers:
            watcher(mutations)
        for gatherer in gatherers:
            gatherer.flushed()
