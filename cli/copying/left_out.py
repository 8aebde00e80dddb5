"""Old items that an index leaves out, and how they get into a table that has the index.

An index that is added to a table leaves out items whose key attributes do not fit it. The table keeps them, but
nobody can write them any more. So a copy deletes the target's index when it meets one, and adds it again later.
"""

import math
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, creation, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.passing_errors import Cause
from cli.client.tables import await_table, described
from cli.client.writing import Remedy
from datamodel.errors import DynamoDBError, ValidationError
from datamodel.items.global_indexes import GlobalIndex, KeyAttribute
from datamodel.items.items import Item, comparable_item, normalise_item
from datamodel.items.local_indexes import check_item_index_keys, keys_of_global_indexes
from datamodel.items.vectors import VectorSpec, check_vectors

_UPDATES: Final = {
    "GlobalSecondaryIndexes": "GlobalSecondaryIndexUpdates",
    "VectorIndexes": "VectorIndexUpdates",
}
"""The kinds of indexes that can be added to a table, and the members of UpdateTable that do so."""


def indexes_of(table: Mapping[str, Any]) -> list[GlobalIndex]:
    """Return a described table's global and vector indexes, with only what decides which items fit them."""
    types = {each["AttributeName"]: each["AttributeType"] for each in table["AttributeDefinitions"]}

    def attributes(index: Members, role: str) -> tuple[KeyAttribute, ...]:
        return tuple(
            (each["AttributeName"], types[each["AttributeName"]])
            for each in index.get("KeySchema") or index.get("SearchSchema") or ()
            if role in (each.get("KeyType"), each.get("SearchSchemaElementType"))
        )

    def vector(index: Members) -> VectorSpec | None:
        if not (name := (index.get("VectorAttribute") or {}).get("AttributeName")):
            return None
        filters = attributes(index, "INLINE_FILTER")
        return VectorSpec(name, index["Dimensions"], index["DistanceFunction"], filters)

    return [
        GlobalIndex(
            each["IndexName"],
            0,
            attributes(each, "HASH"),
            attributes(each, "RANGE"),
            vector=vector(each),
        )
        for kind in _UPDATES
        for each in table.get(kind) or ()
    ]


def misfit(index: GlobalIndex, item: Item) -> str:
    """Return why a table with the index refuses a normal item; empty if it does not."""
    try:
        check_item_index_keys(keys_of_global_indexes([index]), item)
        check_vectors([index], item)
    except ValidationError as error:
        return error.message
    return ""


def additions(table: Mapping[str, Any], *, is_on_demand: bool = False) -> dict[str, Members]:
    """Return, by its name, the members of UpdateTable that add each global or vector index of a described table."""
    whole, used = (
        creation(table, "", is_on_demand=is_on_demand),
        {each.name: each for each in indexes_of(table)},
    )
    found: dict[str, Members] = {}
    for kind, member in _UPDATES.items():
        for index in whole.get(kind, ()):
            request = found[index["IndexName"]] = {member: [{"Create": index}]}
            if attributes := used[index["IndexName"]].defined_attributes:
                request["AttributeDefinitions"] = [
                    {"AttributeName": name, "AttributeType": type_} for name, type_ in attributes
                ]
    return found


def _states(table: Mapping[str, Any]) -> dict[str, str]:
    return {
        each["IndexName"]: "CREATING"
        if each.get("Backfilling")
        else each.get("IndexStatus", "ACTIVE")
        for kind in _UPDATES
        for each in table.get(kind) or ()
    }


class HeldIndexes:
    """The indexes that a target does without for a while.

    Threads share it. Methods raise `CommandFailed` or `Stopped`.

    Attributes:
        held: The `additions` of those that are not ACTIVE again yet. It is replaced, and never changed.
    """

    def __init__(
        self,
        source_table: Members,
        target: Endpoint,
        name: str,
        say: Callable[[str], None],
        may_delete: Callable[[], bool],
        held: Mapping[str, Members],
        await_stored: Callable[[str], None] = lambda _: None,
    ) -> None:
        """Create it without a call.

        Args:
            source_table: The source's description. Only an index that it has too is ever deleted.
            target: The side that is written.
            name: The table's name there.
            say: Gets a sentence for the user.
            may_delete: Whether nobody can be using the target's indexes, or the user has accepted their loss.
            held: The indexes that are to be added in any case.
            await_stored: Gets the name of an index before its deletion, and returns when a successor would add it.
        """
        self.held = dict(held)
        self._source_table, self._target, self._name = source_table, target, name
        self._say, self._may_delete, self._await_stored = say, may_delete, await_stored
        self._lock = threading.Lock()

    def remedy(self, request: msgspec.Raw) -> Remedy:
        """Make room for a member of a batch that the target has refused, if an index is the cause."""
        if (put := msgspec.json.decode(request).get("PutRequest")) is None:
            return Remedy.NONE
        try:
            item = normalise_item(put["Item"])[0]
        except DynamoDBError:  # an emulator may hold what no table takes
            return Remedy.NONE
        if not (unfit := [each for each in indexes_of(self._source_table) if misfit(each, item)]):
            return Remedy.NONE
        with self._lock:
            there = described(self._target, self._name)
            names = [each.name for each in indexes_of(there) if each in unfit]
            if names and self._has(item, there):
                return Remedy.IS_THERE
            for name in names:
                self._delete(name, there)
            return Remedy.AGAIN if any(each.name in self.held for each in unfit) else Remedy.NONE

    def add_next(self) -> None:
        """Add an index unless the table is busy, and forget those that are built. No write may be under way."""
        table = described(self._target, self._name)
        states = _states(table)
        for name in [each for each in self.held if states.get(each) == "ACTIVE"]:
            self.held = {each: request for each, request in self.held.items() if each != name}
            self._say(f"has got index {name}")
        lacking = [each for each in self.held if each not in states]
        if lacking and {table["TableStatus"], *states.values()} == {"ACTIVE"}:
            self._update(self.held[lacking[0]])

    def add_all(self) -> None:
        """Return when all indexes are built, which can take hours."""
        pauses = self._target.with_retries(math.inf).pauses()
        while self.held:
            self.add_next()
            if self.held:
                pauses.wait(f"{self._name} builds the index {next(iter(self.held))}")

    def _has(self, item: Item, there: Members) -> bool:
        key = {name: item.get(name) for name in keys_of(there)}
        with suppress(Refused, DynamoDBError):  # the caller may be allowed only to write
            request = {"TableName": self._name, "Key": key, "ConsistentRead": True}
            found = self._target.call("GetItem", request).get("Item") or {}
            return comparable_item(normalise_item(found)[0]) == comparable_item(item)
        return False

    def _delete(self, name: str, there: Members) -> None:
        if name not in self.held and (request := additions(there).get(name)):
            if not self._may_delete():
                raise CommandFailed(
                    f"the source has old items that its index {name} leaves out. {self._name} takes them only"
                    " without that index, so its queries would fail until it is built again. If that is what you"
                    " mean, give --rebuild-indexes"
                )
            self.held = self.held | {name: request}
            self._await_stored(name)
            self._say(
                f"does without index {name} for now, because it leaves out old items of the source"
            )
        member = next(
            member
            for kind, member in _UPDATES.items()
            if any(each["IndexName"] == name for each in there.get(kind) or ())
        )
        pauses = self._target.pauses()
        while state := _states(await_table(self._target, self._name)).get(name):
            if state != "DELETING":
                self._update({member: [{"Delete": {"IndexName": name}}]})
            pauses.wait(f"{self._name} at {self._target.url} does not lose its index {name}")

    def _update(self, members: Members) -> None:
        """Send UpdateTable. Only the next description tells whether it has had its effect."""
        before = _states(described(self._target, self._name))
        try:
            self._target.call("UpdateTable", {"TableName": self._name} | members)
        except Refused as refusal:
            # An attempt whose answer was lost may have arrived.
            is_busy = refusal.cause is Cause.TABLE_BUSY
            if not is_busy and _states(described(self._target, self._name)) == before:
                raise
