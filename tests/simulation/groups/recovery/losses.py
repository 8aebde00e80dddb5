"""What a recovery may lose: only what its plan has told the operator, and no remaining disk had.

A plan cannot excuse a loss by announcing too much, since the simulator reads the remaining disks itself. Nor can it
by naming a time in the future, since no write counts as later than the simulator's clocks.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence

from admin.control.tables import partitions
from catalog.tables.table_descriptions import TableDescription
from cli.recovery.plan import Plan
from datamodel.items.items import Item, decode_item
from datamodel.items.key_encoding import KeySchema, encode_key, index_of_key
from datamodel.items.stored_items import open_record
from proto.wire.feed_messages import TableRules
from runtime.cluster.table_rules import table_rules
from storagenode.engines.engine import DATA, data_range
from storagenode.replicas.log_entries import Entry
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.parts import Part
from tests.simulation.patching import Patch, yes


class Losses(Part):
    """Watches the writes that replicas apply.

    Attributes:
        written: By stored key, each body that the item has had, with the time of the first entry that gave it.
    """

    def __init__(self) -> None:
        self._left: dict[bytes, list[Item]] = {}
        self._secrets: dict[int, bytes] = {}
        self.written: dict[bytes, dict[bytes, int]] = {}

    def patches(self) -> Iterator[Patch]:
        perform = Replica._perform

        def watching(replica: Replica, entry: Entry, index: int) -> None:
            if replica.group_id and not index_of_key(replica.start):
                for key, body, _ in (each for done in entry.outcomes for each in done.mutations):
                    if body is not None:
                        self.written.setdefault(key, {}).setdefault(body, entry.timestamp)
            perform(replica, entry, index)

        def noting(table: TableDescription) -> TableRules:
            self._secrets[table.table_id] = table.key_schema.secret
            return table_rules(table)

        yield Replica, "_perform", watching
        yield partitions, "table_rules", noting

    def read_disks(self, nodes: Sequence[StorageProcess]) -> None:
        """Note the items of the nodes that are left, just before a recovery. None of their writes may be lost."""
        world, self._left = nodes[0].world, {}
        now_us = int(world.latest_wall_s(world.now) * 1e6)
        for bodies in self.written.values():
            bodies |= {body: min(at, now_us) for body, at in bodies.items()}
        for node in nodes:
            for replica in node.replicas.values():
                if replica.group_id and not index_of_key(replica.start) and replica.status.is_sound:
                    for key, record in node.machine.engine.raw(
                        *data_range(replica.start, replica.end)
                    ):
                        if key[len(DATA) :] in self.written:
                            item = decode_item(open_record(record))
                            self._left.setdefault(key[len(DATA) :], []).append(item)

    def names(self) -> set[str]:
        """Return the `pk` of every item that was ever written."""
        items = (decode_item(next(iter(bodies))) for bodies in self.written.values())
        return {item.get("pk", {}).get("S", "") for item in items}

    def was_announced(
        self, plans: Iterable[Plan], table_id: int, name: str, shows: Callable[[Item], bool] = yes
    ) -> bool:
        """Return whether a plan has said that a write to the item whose `pk` is `name` may be lost, and rightly.

        `shows` tells whether a state of the item has that write. By default it is the item's first write.
        """
        key = encode_key(
            table_id,
            KeySchema("pk", "S", secret=self._secrets.get(table_id, b"")),
            {"pk": {"S": name}},
        )
        if any(map(shows, self._left.get(key, ()))):
            return False
        times = (at for body, at in self.written.get(key, {}).items() if shows(decode_item(body)))
        at = min(times, default=math.inf)  # a part of a transaction may not have been applied yet
        for plan in plans:
            ranges = [(hole.start, hole.end) for hole in plan.holes]
            behind = (kept for kept in plan.survivors.values() if at > kept.copy.held.complete_us)
            ranges += [(kept.copy.held.partition.start, kept.end) for kept in behind]
            is_open = at == math.inf and any(key in keys for keys in plan.partial.values())
            if is_open or any(start <= key < end for start, end in ranges):
                return True
        return False
