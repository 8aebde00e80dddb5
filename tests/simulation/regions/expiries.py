"""Who deletes what has expired, once all is quiet: the region that wrote an item last, and no other one."""

from typing import Any

from catalog.regions import region_number
from catalog.rows import FIRST_USER_TABLE_ID
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, index_of_key, part_of
from proto.wire.feed_messages import CAUSE_EXPIRY
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.world import World
from tests.simulation.regions.truth import Written

HELD_BACK_S = 60.0
"""By the manual, a region holds back a write that is further ahead of its clock."""


class Expiries:
    """Sees all log entries, as `truth.Truth` does."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._left: dict[bytes, int] | None = None
        self._behind: set[str] = set()
        self._applied: dict[tuple[str, int], int] = {}

    def begin(self, items: dict[bytes, Written], clocks_s: dict[str, list[float]]) -> None:
        """From now on nothing fails, and nobody writes: these items are left. `clocks_s` has each region's."""
        latest_s = max(map(max, clocks_s.values()))
        # Such a region does not take the writer's deletion yet, and rightly stands in for it.
        self._behind = {r for r, own in clocks_s.items() if latest_s - min(own) > HELD_BACK_S}
        self._left = {
            key: region
            for key, ((_, region), body) in items.items()
            if body is not None and "e" in decode_item(body)
        }

    def applied(self, region: str, replica: Replica, entry: Any, index: int) -> None:
        """A replica in a region is about to apply an entry."""
        place = region, replica.group_id
        if index <= self._applied.get(place, 0):
            return
        self._applied[place] = index
        if replica.table_id < FIRST_USER_TABLE_ID or index_of_key(replica.start):
            return
        for outcome in entry.outcomes:
            if outcome.cause != CAUSE_EXPIRY:
                continue
            for key, _, _ in outcome.mutations:
                if part_of(key) != ITEMS_PART:
                    continue
                self._world.stats["items expired"] += 1
                if self._left is None or region in self._behind:
                    continue
                writer = self._left.pop(key[KEYSPACE_SIZE:], 0)
                if writer != region_number(region):
                    self._world.violate("expired-elsewhere", (region, key, writer))
