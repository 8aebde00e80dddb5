"""A shared group's state: which partitions it has, and how far the log of each reaches (pure).

All members make the same manifest of the same entries, whatever they hold of the partitions themselves. So it tells
a member that has missed entries which partitions it must fetch, and which have not changed.
"""

from typing import Final

from proto.wire.group_messages import Arrival
from storagenode.groups import formats
from storagenode.groups.formats import MANIFEST_VERSION, ManifestState, Place
from storagenode.groups.generations import ALONE, generation_of, slot_of

CLOSED_KEPT: Final = 5_000
"""Maximum places kept of partitions whose tables are gone. Beyond it the oldest are forgotten."""


def _is_stray(arrival: Arrival) -> bool:
    """Whether an arrival is that of a partition in a group of its own. Nodes before 1.0 could admit one."""
    return slot_of(generation_of(arrival.term)) == ALONE


class Manifest:
    """The state at one entry of the group's log.

    Attributes:
        places: By partition, of those that have left too.
        count: Partitions that are in the group.
    """

    def __init__(self, state: ManifestState) -> None:
        self._nodes, self._slot = state.nodes, state.slot
        places = [place for place in state.places if not _is_stray(place.arrival)]
        self.places = {place.arrival.partition: place for place in places}
        self.count = sum(not place.has_left for place in places)
        self._closed = {p: None for p, place in self.places.items() if place.is_closed}

    def takes(self, arrival: Arrival) -> bool:
        """Whether this arrival is new. An arrival may be repeated long after the partition has left."""
        if _is_stray(arrival):
            return False
        place = self.places.get(arrival.partition)
        return place is None or generation_of(place.arrival.term) < generation_of(arrival.term)

    def arrive(self, arrival: Arrival) -> Place | None:
        """Admit a partition to the group; return None if this arrival was applied before."""
        if not self.takes(arrival):
            return None
        before = self.places.get(arrival.partition)
        assert before is None or before.has_left, "a partition arrives that has not left"
        self._closed.pop(arrival.partition, None)
        place = self.places[arrival.partition] = Place(arrival, arrival.index)
        self.count += 1
        return place

    def depart(self, partition: int, *, is_closed: bool) -> Place | None:
        """Remove a partition from the group, which takes one entry of its log; return None if it is not here."""
        place = self.places.get(partition)
        if place is None or place.has_left:
            return None
        place.index += 1
        place.has_left, place.is_closed = True, is_closed
        self.count -= 1
        if is_closed:
            # Moved to the end, so that a member that reads a checkpoint forgets in the same order.
            self.places[partition] = self.places.pop(partition)
            self._closed[partition] = None
            if len(self._closed) > CLOSED_KEPT:
                oldest = next(iter(self._closed))
                del self._closed[oldest], self.places[oldest]
        return place

    def indexes(self) -> dict[int, int]:
        """How far the log of each partition reaches."""
        return {partition: place.index for partition, place in self.places.items()}

    def encoded(self) -> bytes:
        """Encode the manifest for a checkpoint."""
        places = list(self.places.values())
        return formats.encode(ManifestState(MANIFEST_VERSION, self._nodes, self._slot, places))
