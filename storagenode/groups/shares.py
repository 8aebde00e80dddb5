"""The next entry of a shared group, while its leader gathers it. A new object for each term of leading.

Partitions propose *shares*. All that come before the host's next turn leave in one entry, in their order.
Partitions that were refused wait in a queue and are called in turn, so none starves beside a busy one. They
share one time slice: every replica applies an entry in one turn of its loop.
"""

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import Final, TypeAlias

from proto.wire.group_messages import Arrival
from raft.group import Environment, Group, LogIndex, Outcome
from storagenode.groups import formats
from storagenode.groups.formats import ENTRY_VERSION, SHARE_OVERHEAD_BYTES, SharedEntry
from storagenode.replicas.leading.joint import SharedLeading

OnOutcome: TypeAlias = Callable[[Outcome, LogIndex], None]
Share: TypeAlias = tuple[int, int, bytes]
"""Partition, index in its log, payload."""

ENTRY_BYTES_EASY: Final = 1 << 20
"""Once an entry has gathered this many bytes, further partitions wait for the next one."""
CHANGES_MAX: Final = 64
"""Maximum arrivals in one entry, and maximum departures."""
RESERVE_BYTES: Final = 8 << 10
"""Bytes of a payload that are reserved for arrivals, departures and the frame around shares."""


class Shares:
    """The shares that a leader has gathered, and the partitions that wait to add theirs.

    Attributes:
        departing: Partitions that take no more shares, and whether each is closed.
        is_held: Whether shares are refused for now: the log fills its share of the disk, and cannot be cut.
        payload_bytes_max: The maximum total size of shares that are proposed together.
        leading: What the partitions' leaderships have in common.
    """

    def __init__(self, raft: Group, environment: Environment) -> None:
        """Begin empty; `raft` leads, and has applied all of earlier terms."""
        self.departing: dict[int, bool] = {}
        self.is_held = False
        self.payload_bytes_max = raft.payload_bytes_max - RESERVE_BYTES
        self.leading = SharedLeading(environment, self.call_next)
        self._raft = raft
        self._now = environment.now
        # Each element is proposed whole: its shares, their callbacks, its bytes.
        self._gathered: deque[tuple[Sequence[Share], Sequence[OnOutcome], int]] = deque()
        self._bytes = 0
        self._waiting: dict[Callable[[], None], None] = {}
        self._arrivals: dict[int, Arrival] = {}
        self._departures: deque[tuple[int, bool]] = deque()
        self._is_due = False
        self._asked_at = self._now()

    def accepts(self, on_writable: Callable[[], None]) -> bool:
        """Whether a share is taken now. If not, `on_writable` is called when one is."""
        if self._bytes < ENTRY_BYTES_EASY and not self.is_held and self._raft.accepts_proposals:
            return True
        self._waiting[on_writable] = None
        return False

    def call_next(self, on_writable: Callable[[], None]) -> None:
        """Call `on_writable` in its turn, when a share is taken."""
        self._waiting[on_writable] = None
        if not self._is_due:
            self.ask_turn()

    def add(self, shares: Sequence[Share], told: Sequence[OnOutcome], size_bytes: int) -> None:
        """Put the shares into one entry. Each callback in `told` gets its share's outcome and index once."""
        size_bytes += SHARE_OVERHEAD_BYTES * len(shares)
        self._gathered.append((shares, told, size_bytes))
        self._bytes += size_bytes
        if not self._is_due:
            self.ask_turn()

    def admit(self, arrival: Arrival) -> None:
        """Queue a partition's arrival for a coming entry."""
        self._arrivals[arrival.partition] = arrival
        self.ask_turn()

    def dismiss(self, partition: int, *, is_closed: bool) -> None:
        """Queue a partition's departure, to follow all its shares."""
        if partition not in self.departing:
            self.departing[partition] = is_closed
            self._departures.append((partition, is_closed))
            self.ask_turn()

    def ask_turn(self) -> None:
        """Ask Raft to call `on_writable`."""
        self._is_due, self._asked_at = True, self._now()
        self._raft.ask_writable()

    def on_writable(self) -> None:
        """Call the waiting partitions and propose their shares, now that Raft accepts a proposal."""
        self._is_due = True
        waiting = self._waiting
        may_call = not self.is_held
        time_slice = self.leading.time_slice
        time_slice.renew(self._asked_at)
        for _ in range(len(waiting) if may_call else 0):
            if self._bytes >= ENTRY_BYTES_EASY:
                break
            call = next(iter(waiting))
            del waiting[call]
            call()
            if waiting and time_slice.is_over():
                break
        self._propose()
        self._is_due = False
        if self._gathered or self._arrivals or self._departures or (waiting and may_call):
            self.ask_turn()

    def _propose(self) -> None:
        if not self._raft.accepts_proposals:
            return  # a partition has asked for a transfer meanwhile
        gathered, budget = self._gathered, self.payload_bytes_max
        shares: list[Share] = []
        told: list[OnOutcome] = []
        while gathered and (not shares or gathered[0][2] <= budget):
            some, theirs, size_bytes = gathered.popleft()
            shares += some
            told += theirs
            budget -= size_bytes
            self._bytes -= size_bytes
        arrivals: list[Arrival] = []
        departures: list[tuple[int, bool]] = []
        if self._arrivals:
            arrivals = [self._arrivals.pop(p) for p in list(islice(self._arrivals, CHANGES_MAX))]
        while self._departures and not gathered and len(departures) < CHANGES_MAX:
            departures.append(self._departures.popleft())
        if shares or arrivals or departures:
            payload = formats.encode(SharedEntry(ENTRY_VERSION, shares, arrivals, departures))
            settled = partial(_tell, shares, told)
            if not self._raft.propose(payload, settled):
                settled(Outcome.REJECTED, LogIndex(0))

    def end(self) -> None:
        """Reject the shares that were not proposed, because the leadership is over."""
        self._waiting.clear()
        self.leading.end()
        while self._gathered:
            shares, told, _ = self._gathered.popleft()
            _tell(shares, told, Outcome.REJECTED, LogIndex(0))


def _tell(
    shares: Sequence[Share], told: Sequence[OnOutcome], outcome: Outcome, _: LogIndex
) -> None:
    for share, on_outcome in zip(shares, told, strict=True):
        on_outcome(outcome, LogIndex(share[1]))
