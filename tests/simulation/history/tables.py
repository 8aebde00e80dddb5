"""Judges a table's items, settings, indexes and streams by the requests that clients sent for it."""

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from tests.simulation.clusters.world import World
from tests.simulation.history.writes import (
    Change,
    Write,
    last_states,
    latest,
    name_of,
    why_unexplained,
    writes_by_item,
)
from tests.support.clients.environment import Json

Read = Callable[..., Json]
"""Takes an operation and its members as keywords, and returns the answer once the request has succeeded."""
EXPIRY, STREAM, KMS_KEY = "time to live", "stream", "KMS key"
"""The names of settings. Each index is a setting too, under its own name."""
INDEX_KINDS = ("GlobalSecondaryIndexes", "LocalSecondaryIndexes")
EXPIRY_LAG_S = 6.0


class TableHistory:
    """What the clients know of a table that is created once and never deleted.

    A method named `why_...` returns a difference that may yet pass, or an empty string. A `check_...` violates.
    """

    def __init__(self, world: World, table: str) -> None:
        self._world, self._table = world, table

    # --- settings ---

    def settings(self) -> dict[str, list[Write]]:
        """Return the requests for each setting. The value None switches it off."""
        found = defaultdict(list)
        operations = ("CreateTable", "UpdateTable", "UpdateTimeToLive")
        for call in self._world.calls.on_table(self._table, *operations):
            # The table exists, so one of the equal attempts to create it was done before all else.
            times = (0, 0) if call.operation == "CreateTable" else (call.sent, call.acknowledged)
            for name, value in _settings_in(call.members):
                found[name].append(Write(*times, value))
        return found

    def possible(self, setting: str) -> list[Any]:
        """Return the values that a setting may have now."""
        return [each.value for each in latest(self.settings()[setting])]

    # --- items ---

    def _may_expire(self, requests: Sequence[Write], at: float, item: Json) -> bool:
        """Return whether an item's time had come by some clock, in an attribute that a client had named."""
        attributes = {each.value for each in requests if each.sent <= at}
        return any(_expiry_s(item, name) <= self._world.latest_wall_s(at) for name in attributes)

    def check_items(self, items: Mapping[str, Json], but_for: Collection[str] = ()) -> None:
        """Judge all items of the table, by name. No write may have been acknowledged since their read began."""
        world = self._world
        writes = writes_by_item(world.calls, self._table)
        may_expire = partial(self._may_expire, self.settings()[EXPIRY], world.now)
        for name in sorted((writes.keys() | items.keys()).difference(but_for)):
            world.stats["items held to their writes"] += 1
            if items.get(name) not in (states := last_states(writes.get(name, ()), may_expire)):
                world.violate("not-as-written", (name, items.get(name), states))

    def check_changes(self, changes: Mapping[str, Sequence[Change]]) -> None:
        """Judge all changes that the items have undergone: each is a client's write, or an expiry that was due."""
        world, requests = self._world, self.settings()[EXPIRY]
        writes = writes_by_item(world.calls, self._table)
        for name in sorted(writes.keys() | changes.keys()):
            own = changes.get(name, ())
            world.stats["changes held to their writes"] += len(own)
            if reason := why_unexplained(own, writes.get(name, ())):
                world.violate("not-as-written", (name, reason))
            for each in (each for each in own if each.is_expiry):
                if each.after or not self._may_expire(requests, each.at, each.before):
                    world.violate("expired-unasked", each)

    # --- streams ---

    def check_streams(
        self, changes: Mapping[str, Sequence[Change]], read: Mapping[str, Mapping[str, list[Any]]]
    ) -> None:
        """Check that a reader got the changes of the times in which a stream was on, as far as clients know.

        `read` has the records by label and item, as `RecordingReader.by_stream` returns them.
        """
        for since, until in self._times_with_a_stream():
            for name, own in changes.items():
                told = [each[2:] for items in read.values() for each in items.get(name, ())]
                for change in (each for each in own if since < each.at < until):
                    self._world.stats["changes owed to a stream"] += 1
                    if change[1:] not in told:
                        self._world.violate("not-in-stream", change)

    def _times_with_a_stream(self) -> Iterator[tuple[float, float]]:
        """Yield each span from when a stream was shown as enabled until a client may have disabled it."""
        calls, shown = self._world.calls, {}
        for call in calls:
            if call.operation == "DescribeStream" and call.status == 200:
                stream = call.answer["StreamDescription"]
                if stream["StreamStatus"] == "ENABLED":
                    shown.setdefault(stream["StreamArn"], call.ended)
        requests = self.settings()[STREAM]
        begun = [(0, 0)] if any(each.value and not each.sent for each in requests) else []
        for call in calls.on_table(self._table, "UpdateTable"):
            if call.status == 200 and dict(_settings_in(call.members)).get(STREAM):
                arn = call.answer["TableDescription"]["LatestStreamArn"]
                begun.append((call.sent, shown.get(arn, math.inf)))
        for asked, since in begun:
            ends = (each.sent for each in requests if not each.value and each.acknowledged >= asked)
            yield since, min(ends, default=math.inf)

    # --- in the end ---

    def scan(self, read: Read, **members: Any) -> dict[str, Json]:
        """Return all items of the table or of an index, by name."""
        items: dict[str, Json] = {}
        while True:
            page = read("Scan", TableName=self._table, **members)
            for item in page["Items"]:
                if items.setdefault(name_of(item), item) is not item:
                    self._world.violate("item-twice", (members, item))
            if "LastEvaluatedKey" not in page:
                return items
            members["ExclusiveStartKey"] = page["LastEvaluatedKey"]

    def why_reads_differ(self, read: Read, but_for: Collection[str] = ()) -> str:
        """Read the table's items, indexes and time to live as a client does, and compare them with the requests."""
        items = self.scan(read, ConsistentRead=True)
        self.check_items(items, but_for)
        if (eventual := self.scan(read)) != items:
            return f"an eventual read has {eventual}, not {items}"
        return self._why_indexes_differ(read, items) or self._why_expiry_differs(read, items)

    def _why_indexes_differ(self, read: Read, items: Mapping[str, Json]) -> str:
        table = read("DescribeTable", TableName=self._table)["Table"]
        shown = {each["IndexName"]: each for kind in INDEX_KINDS for each in table.get(kind, ())}
        for name in sorted(shown.keys() | self.settings().keys() - {EXPIRY, STREAM, KMS_KEY}):
            if (status := shown.get(name, {}).get("IndexStatus", "ACTIVE")) != "ACTIVE":
                return f"the index {name} is {status}"
            found = self.scan(read, IndexName=name) if name in shown else None
            expected = [index and _entries(index, items) for index in self.possible(name)]
            if found not in expected:
                return f"the index {name} has {found}, not one of {expected}"
            self._world.stats["indexes compared"] += 1
        return ""

    def _why_expiry_differs(self, read: Read, items: Mapping[str, Json]) -> str:
        shown = read("DescribeTimeToLive", TableName=self._table)["TimeToLiveDescription"]
        attribute = shown["AttributeName"] if shown["TimeToLiveStatus"] == "ENABLED" else None
        if attribute not in (possible := self.possible(EXPIRY)):
            return f"time to live is {shown}, not on one of {possible}"
        due_s = min(each.wall_s() for each in self._world.processes) - EXPIRY_LAG_S
        left = [name for name, item in items.items() if _expiry_s(item, attribute) < due_s]
        return f"{left} have expired" if left else ""


def _settings_in(members: Json) -> Iterator[tuple[str, Any]]:
    """Yield the name and the value of each setting that a request asks for."""
    for kind in INDEX_KINDS:
        yield from ((index["IndexName"], index) for index in members.get(kind, ()))
    for update in members.get("GlobalSecondaryIndexUpdates", ()):
        yield (update.get("Create") or update["Delete"])["IndexName"], update.get("Create")
    if stream := members.get("StreamSpecification"):
        yield STREAM, stream.get("StreamViewType")
    if expiry := members.get("TimeToLiveSpecification"):
        yield EXPIRY, expiry["AttributeName"] if expiry["Enabled"] else None
    if key := members.get("SSESpecification"):
        yield KMS_KEY, key if key.get("Enabled", True) else None


def _expiry_s(item: Json, attribute: str | None) -> float:
    return float(item.get(attribute, {}).get("N", math.inf))


def _entries(index: Json, items: Mapping[str, Json]) -> dict[str, Json]:
    keys = {each["AttributeName"] for each in index["KeySchema"]}
    projection = index["Projection"]
    kept = {"pk", "sk", *keys, *projection.get("NonKeyAttributes", ())}
    is_whole = projection["ProjectionType"] == "ALL"
    return {
        name: {key: value for key, value in item.items() if is_whole or key in kept}
        for name, item in items.items()
        if keys <= item.keys()
    }
