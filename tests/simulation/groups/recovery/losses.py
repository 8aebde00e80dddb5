"""What a recovery may lose: only what its plan has told the operator, range by range and item by item."""

import math
from collections.abc import Callable, Iterable, Iterator

from cli.recovery.plan import Plan
from datamodel.items.items import Item, decode_item
from datamodel.items.key_encoding import KeySchema, encode_key, index_of_key
from storagenode.replicas.log_entries import Entry
from storagenode.replicas.replica import Replica
from tests.simulation.parts import Part
from tests.simulation.patching import Patch, yes


class Losses(Part):
    """Watches the writes that replicas apply.

    Attributes:
        written: By stored key, each body that the item has had, with the time of the first entry that gave it.
    """

    def __init__(self) -> None:
        self.written: dict[bytes, dict[bytes, int]] = {}

    def patches(self) -> Iterator[Patch]:
        perform = Replica._perform

        def watching(replica: Replica, entry: Entry, index: int) -> None:
            if replica.group_id and not index_of_key(replica.start):
                for key, body, _ in (each for done in entry.outcomes for each in done.mutations):
                    if body is not None:
                        self.written.setdefault(key, {}).setdefault(body, entry.timestamp)
            perform(replica, entry, index)

        yield Replica, "_perform", watching

    def names(self) -> set[str]:
        """Return the `pk` of every item that was ever written."""
        items = (decode_item(next(iter(bodies))) for bodies in self.written.values())
        return {item.get("pk", {}).get("S", "") for item in items}

    def was_announced(
        self, plans: Iterable[Plan], table_id: int, name: str, shows: Callable[[Item], bool] = yes
    ) -> bool:
        """Return whether a plan has said that a write to the item whose `pk` is `name` may be lost.

        `shows` tells whether a state of the item has that write. By default it is the item's first write.
        """
        key = encode_key(table_id, KeySchema("pk", "S"), {"pk": {"S": name}})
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
