"""Writes whose old items have to come from the disk. They leave the leader's queue, and others go ahead.

Nothing is decided about a write before it is held: once its items are in the page cache, it returns to the front of
the queue and is evaluated against the state of that moment. A later write for one of its items, or of its
transaction, waits behind it. So writes that have to do with each other take effect in the order of their arrival.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from datamodel.items.key_encoding import collection_size_key
from proto.wire.messages import Write
from proto.wire.transaction_messages import CANCEL, COMMIT
from storagenode.engines.cold_reads.readers import Reader
from storagenode.engines.cold_reads.threads import Lane
from storagenode.engines.cold_reads.waits import DiskBusy
from storagenode.engines.engine import DATA, TOMBSTONES, View
from storagenode.replicas.leading.owner import WriteOwner
from storagenode.replicas.leading.pending_writes import OldItems, PendingWrite
from storagenode.replicas.leading.transactions import LeaderTransactions

_REGIONS: Final = "regions"


def keys_read_by(request: Write, transactions: LeaderTransactions) -> list[bytes]:
    """Return the engine keys of the items, and of the records beside them, that a write's evaluation reads."""
    keys = [DATA + action.key for action in request.actions]
    if request.step is not None and request.step.token:
        primary = min(action.key for action in request.actions)
        keys += transactions.token_keys(request.step.token, primary)
    if request.local_indexes:
        keys += dict.fromkeys(DATA + collection_size_key(each.key) for each in request.actions)
    if request.versions is not None:
        keys += [TOMBSTONES + action.key for action in request.actions]
    return keys


def _subjects(request: Write) -> list[object]:
    """Return what a write is about. Two writes with a subject in common keep their order."""
    subjects: list[object] = [action.key for action in request.actions]
    if request.step is not None:
        subjects.append(request.step.transaction)
    if request.batch is not None:
        subjects.append(request.batch.source)
    if request.versions is not None:
        subjects.append(_REGIONS)
    return subjects


class HeldWrites:
    """The held writes of one leadership.

    Attributes:
        writes: In the order of their arrival.
        is_due: Whether the wait of one has ended, so that `release` should be called.
        may_wait: Whether `get` may wait for the disk. It is false only while a write is tried that can be held.
    """

    __slots__ = (
        "_engine", "_go_on", "_owner", "_reader", "_subjects", "is_due", "may_wait", "writes",
    )  # fmt: skip

    def __init__(
        self, owner: WriteOwner, engine: View, reader: Reader, go_on: Callable[[], None]
    ) -> None:
        """Create; `go_on` is called when a write's wait has ended."""
        self.writes: list[PendingWrite] = []
        self.is_due = False
        self.may_wait = True
        self._owner = owner
        self._engine = engine
        self._reader = reader
        self._go_on = go_on
        self._subjects: set[object] = set()

    def get(self, key: bytes) -> bytes | None:
        """The value of a key in the engine.

        Raises:
            WouldBlock: It is cold, and `may_wait` is false.
            EngineFailure: The store is damaged here.
        """
        return self._engine.get(key) if self.may_wait else self._reader.get(key)

    def load(self, pending: PendingWrite, keys: list[bytes], done: Callable[[], None]) -> None:
        """Read a write's keys in threads. When `done` is called, its `old_items` say how that ended."""

        def loaded(error: DiskBusy | None) -> None:
            pending.old_items = OldItems.LOADED if error is None else OldItems.REFUSED
            done()

        pending.old_items = OldItems.LOADING
        try:
            self._reader.load(Lane.WRITES, keys, loaded)
        except DiskBusy as error:
            loaded(error)

    def hold_cold(self, pending: PendingWrite, keys: list[bytes]) -> None:
        """Hold a write until these keys were read."""
        self.hold(pending)
        self.load(pending, keys, self._loaded)

    def _loaded(self) -> None:
        if self.writes and not self.is_due:
            self.is_due = True
            self._go_on()

    def must_wait(self, pending: PendingWrite) -> bool:
        """Whether a write has to be held: for its own items, or behind an earlier write."""
        if pending.old_items is OldItems.LOADING:
            return True
        if not self.writes:
            return False
        request = pending.request
        step = request.step
        if (
            step is not None
            and step.kind in (COMMIT, CANCEL)
            and step.transaction in self._owner.transactions.prepared
        ):
            return False  # its client may have been told that it precedes all later writes
        return not self._subjects.isdisjoint(_subjects(request))

    def hold(self, pending: PendingWrite) -> None:
        """Keep a write that has left the queue until the next `release`."""
        self.writes.append(pending)
        self._subjects.update(_subjects(pending.request))

    def release(self, queue: deque[PendingWrite]) -> None:
        """Put all held writes before those that are queued. The ones that still have to wait are held again."""
        queue.extendleft(reversed(self.writes))
        self.writes.clear()
        self._subjects.clear()
        self.is_due = False
