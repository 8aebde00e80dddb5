"""What must hold of a region's streams of a table that is converted.

A conversion gives the stream a new label. The records of an item, label after label, must form one chain: each
begins with the image that the one before has left. So no change is missing, doubled or out of order.
"""

from tests.simulation.clusters.sessions import Sessions
from tests.simulation.clusters.streams import RecordingReader
from tests.simulation.strong.installation import WatchedCluster
from tests.support.clients.environment import Json


class StreamChains(RecordingReader):
    """Reads all streams of the table in one region.

    Attributes:
        is_ended: Whether the region has lost its replica, so that its streams lack the later changes.
        reached: The highest value of each counter that the region had acknowledged by then.
    """

    def __init__(self, cluster: WatchedCluster, *, is_from_creation: bool) -> None:
        super().__init__(cluster)
        self._is_from_creation = is_from_creation
        self.is_ended = False
        self.reached: dict[str, int] = {}

    def note_tail(self, sessions: Sessions) -> None:
        """Note what the region has acknowledged up to the loss of its replica. Its streams must have that."""
        routers = {router.name for router in self._cluster.routers}
        for (router, _, name), told in sessions.told.items():
            if router in routers and (values := [each.value for each in told if each.by == "add"]):
                self.reached[name] = max(self.reached.get(name, 0), *values)

    def difference(self, items: dict[str, Json]) -> str:
        """Return where the records do not lead to these items, which are by sort key; empty if they do."""
        region = self._cluster.routers[0].options.region
        images: dict[str, Json | None] = {}
        for label, changes_by_item in sorted(self.by_stream().items()):
            for name, changes in changes_by_item.items():
                for number, _, old, new, _ in changes:
                    before = images.get(name, None if self._is_from_creation else old)
                    if old != before:
                        return f"{region}, {label}, {number}: {name} was {before}, not {old}"
                    images[name] = new
        for name, value in self.reached.items():
            if (image := images.get(name)) and int(image["v"]["N"]) < value:
                return f"{region} has acknowledged {value} for {name}, and its stream ends with {image}"
        if not self.is_ended:
            for name in sorted(images.keys() | (items.keys() if self._is_from_creation else ())):
                if images.get(name) != items.get(name):
                    return f"{region}: {name} ends as {images.get(name)}, not {items.get(name)}"
        return ""
