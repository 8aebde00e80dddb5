"""What every table held at every moment, taken from log entries as replicas apply them.

It knows nothing of feeds and archives. A change counts from its log entry's time; one that a transaction has
prepared counts from the time of the entry that decided the transaction, wherever that was. That time must be one
that the simulator's clocks showed while a client waited for this very change.
"""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass

from catalog.rows import FIRST_USER_TABLE_ID
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, index_of_key, part_of
from storagenode.replicas.log_entries import Entry
from storagenode.replicas.replica import Replica
from storagenode.transactions.transaction_state import Decided, Released
from tests.simulation.clusters.clocks import leads_of
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.history.writes import Change, Stamped, why_misdated

Items = dict[bytes, bytes]


@dataclass(frozen=True, slots=True)
class Write:
    """Of one item; `transaction` is empty unless it was decided in another partition."""

    timestamp: int
    body: bytes | None
    transaction: bytes
    seen_at: float
    leads_s: tuple[float, float]


class Truth:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._seen: set[tuple[int, int]] = set()
        self._decisions: dict[bytes, int] = {}
        self._writes: dict[int, dict[bytes, list[Write]]] = defaultdict(lambda: defaultdict(list))

    def watched(self, perform: Callable[..., None]) -> Callable[..., None]:
        """`Replica._perform`, with the truth taken from it."""

        def watching(replica: Replica, entry: Entry, index: int) -> None:
            is_table = replica.table_id >= FIRST_USER_TABLE_ID and not index_of_key(replica.start)
            if is_table and (replica.group_id, index) not in self._seen:
                self._seen.add((replica.group_id, index))
                self._take(replica, entry)
            perform(replica, entry, index)

        return watching

    def _take(self, replica: Replica, entry: Entry) -> None:
        intents = {}
        for change in entry.transactions or ():
            if isinstance(change, Decided):
                self._decisions[change.transaction] = entry.timestamp
            elif isinstance(change, Released):
                prepared = replica.transactions.prepared.get(change.transaction)
                for action in () if prepared is None else prepared.actions:
                    intents[action.key] = change.transaction
        for outcome in entry.outcomes:
            for key, body, _ in outcome.mutations:
                if part_of(key) == ITEMS_PART:
                    transaction = b"" if outcome.request_id else intents.get(key, b"")
                    writes = self._writes[replica.table_id][key[KEYSPACE_SIZE:]]
                    now, leads_s = self._world.now, leads_of(self._cluster)
                    writes.append(Write(entry.timestamp, body, transaction, now, leads_s))

    def _time(self, write: Write) -> int:
        return self._decisions[write.transaction] if write.transaction else write.timestamp

    def check_stamps(self, table_id: int, table: str) -> None:
        """Hold the time of each change to that of its request. Only clients may have written the table."""
        changes = []
        for writes in self._writes[table_id].values():
            before = None
            for write in writes:
                after = None if write.body is None else decode_item(write.body)
                if after != before:
                    change = Change(write.seen_at, before, after)
                    changes.append(Stamped(change, self._time(write), write.leads_s))
                before = after
        self._world.stats["stamps held to their requests"] += len(changes)
        if reason := why_misdated(changes, self._world.calls, table):
            self._world.violate("misdated", reason)

    def times(self, table_id: int) -> list[int]:
        """Of all changes, both as they count and as their entries have them."""
        writes = [write for each in self._writes[table_id].values() for write in each]
        return sorted({*map(self._time, writes), *(write.timestamp for write in writes)})

    def writes(self, table_id: int, key: bytes) -> list[tuple[int, bytes | None]]:
        """The times and bodies of one item's writes, in their order."""
        return [(self._time(write), write.body) for write in self._writes[table_id].get(key, ())]

    def items_at(self, table_id: int, at_us: int = 1 << 63) -> Items:
        """By key, without the part that names the table."""
        items = {}
        for key, writes in self._writes[table_id].items():
            times = [self._time(write) for write in writes]
            if times != sorted(times):
                self._world.violate("time-goes-back", (key, times))
            due = [write for write, time in zip(writes, times, strict=True) if time <= at_us]
            if due and due[-1].body is not None:
                items[key] = due[-1].body
        return items
