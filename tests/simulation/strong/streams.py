"""What must hold of a region's streams of a table that is converted.

A conversion gives the stream a new label. The records of an item, label after label, must form one chain: each
begins with the image that the one before has left. So no change is doubled or out of order. A chain could still
skip a state, so each write that a client was told to be done must be among the records too.
"""

import math
from collections import defaultdict

from tests.simulation.clusters.sessions import Sessions
from tests.simulation.clusters.streams import RecordingReader
from tests.simulation.clusters.walks import TABLE
from tests.simulation.history.writes import State, name_of, writes_by_item
from tests.simulation.strong.installation import WatchedCluster
from tests.support.clients.environment import Json


class StreamChains(RecordingReader):
    """Reads all streams of the table in one region.

    Attributes:
        ended_at: When the region was asked to give its replica up, so that its streams may lack later changes.
        reached: The highest value of each counter that the region had acknowledged when its replica was gone.
    """

    def __init__(self, cluster: WatchedCluster, *, is_from_creation: bool) -> None:
        super().__init__(cluster)
        self._is_from_creation = is_from_creation
        self.ended_at = math.inf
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
        records: dict[str, list[tuple[State, State]]] = defaultdict(list)
        for label, changes_by_item in sorted(self.by_stream().items()):
            for name, changes in changes_by_item.items():
                for number, _, old, new, _ in changes:
                    before = images.get(name, None if self._is_from_creation else old)
                    if old != before:
                        return f"{region}, {label}, {number}: {name} was {before}, not {old}"
                    images[name] = new
                    records[name].append((old, new))
        for name, value in self.reached.items():
            if (image := images.get(name)) and int(image["v"]["N"]) < value:
                return f"{region} has acknowledged {value} for {name}, and its stream ends with {image}"
        if self.ended_at == math.inf:
            for name in sorted(images.keys() | (items.keys() if self._is_from_creation else ())):
                if images.get(name) != items.get(name):
                    return f"{region}: {name} ends as {images.get(name)}, not {items.get(name)}"
        missing = self._missing_write(records)
        return missing and f"{region} has no record of {missing}"

    def _missing_write(self, records: dict[str, list[tuple[State, State]]]) -> str:
        """Return an acknowledged write that is not among these old and new images; empty if all are."""
        world, since = self._cluster.world, self._recorded_since()
        for name, writes in writes_by_item(world.calls, TABLE).items():
            images = [image for record in records[name] for image in record]
            additions = 0
            for write in writes:
                if write.sent <= since[name] or write.acknowledged >= self.ended_at:
                    continue
                world.stats["writes sought in streams"] += 1
                expression = write.update["UpdateExpression"] if write.update else ""
                if "ADD" in expression or "list_append" in expression:
                    additions += 1
                # Any other write leaves an image that a repeat would not change. It needs no record of its own
                # if the item was like that before.
                elif all(write.applied_to(image) != image for image in images or [None]):
                    return f"{name}: {write}"
            creations = [(None, write.value) for write in writes if write.value]
            if additions > sum(record not in creations for record in records[name]):
                return f"some of {additions} additions to {name}"
        for call in world.calls.on_table(TABLE, "DeleteItem", "UpdateItem"):
            name, told = name_of(call.members["Key"]), call.answer.get("Attributes")
            if not told or call.sent <= since[name] or call.acknowledged >= self.ended_at:
                continue
            if call.operation == "DeleteItem" and (told, None) not in records[name]:
                return f"the deletion of {told}"
            is_new = call.members["ReturnValues"].endswith("_NEW")
            if is_new and not any(new and new | told == new for _, new in records[name]):
                return f"the update of {name} to {told}"
        return ""

    def _recorded_since(self) -> dict[str, float]:
        """Return from when on each item's writes must be recorded.

        A stream that is enabled later begins in each partition at a moment of its own. That has passed once a
        client has read a record of the item.
        """
        first = -math.inf if self._is_from_creation else math.inf
        since: dict[str, float] = defaultdict(lambda: first)
        routers = {router.name for router in self._cluster.routers}
        for call in self._cluster.world.calls:
            if call.operation == "GetRecords" and call.router in routers:
                for record in call.answer.get("Records", ()):
                    name = name_of(record["dynamodb"]["Keys"])
                    since[name] = min(since[name], call.ended)
        return since
