"""The dry run: counts the matching items, tries the update on each in this process, and keeps some examples."""

import threading
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from cli.client.definitions import Members
from cli.client.replicator_state import Key
from cli.client.scanning import Page
from cli.client.transforms import TransformFailed
from cli.items.jobs import RefusedItem
from cli.items.reading import Counts, Position
from cli.items.tasks import Task, UnfitResult
from datamodel.errors import DynamoDBError
from datamodel.items.items import (
    Item,
    check_item_size,
    comparable_item,
    item_size,
    normalise_values,
)
from datamodel.items.local_indexes import (
    IndexKey,
    check_item_index_keys,
    check_updated_index_keys,
    keys_of_global_indexes,
)

EXAMPLES_MAX: Final = 5
"""The items that are shown, of those that would be written and again of those that would be refused."""


class Example(msgspec.Struct, omit_defaults=True):
    """An item that would be written. For an update, the attributes that it changes, before and after."""

    key: Key
    before: Item | None = None
    after: Item | None = None


class _LocalKey(NamedTuple):
    name: str
    sort_name: str
    sort_type: str


class _GlobalKeys(NamedTuple):
    name: str
    partition_keys: list[tuple[str, str]]
    sort_keys: list[tuple[str, str]]
    vector: None = None


class Preview:
    """Collects what a task would do. Threads share it.

    Attributes:
        attributes: What it needs of each item for an update expression. Without the others, it cannot tell that
            an item would become too large.
    """

    def __init__(self, task: Task) -> None:
        self.examples: list[Example] = []
        self.refused: list[RefusedItem] = []
        self._task = task
        self._lock = threading.Lock()
        self._index_keys = _index_keys(task.table)
        self.attributes: list[str] = []
        if task.update is not None:
            # An item that is older than an index may have a value there that fails every update.
            of_indexes = (each.sort_name for each in self._index_keys)
            self.attributes = [*task.update.top_level_attributes, *of_indexes]

    def take_page(self, _segment: int, position: Position, page: Page) -> Iterator[Position]:
        """Try the page's items. It is a `reading.TakePage`."""
        outcomes = [self._try(item) for item in page.decoded_items()]
        refused = [each for each in outcomes if isinstance(each, RefusedItem)]
        examples = [each for each in outcomes if isinstance(each, Example)]
        with self._lock:
            self.refused += refused[: EXAMPLES_MAX - len(self.refused)]
            self.examples += examples[: EXAMPLES_MAX - len(self.examples)]
        counts = Counts(
            page.scanned_count, page.count, refused=len(refused), unchanged=outcomes.count(None)
        )
        yield position.moved(page.last_evaluated_key, counts)

    def _try(self, item: Item) -> Example | RefusedItem | None:
        """Return what would become of an item; None if a transform leaves it alone."""
        task, key = self._task, self._task.key_of(item)
        try:
            if task.update is not None:
                before, _ = normalise_values(item)
                after = task.update.apply(before, task.values).item
                check_updated_index_keys(self._index_keys, after)
                return _example(key, before, after, task.update.changed_attributes)
            if task.transform is None:
                return Example(key)
            if (result := task.transformed(item)) is None:
                return None
            check_item_size(item_size(result))
            check_item_index_keys(self._index_keys, result)
        except DynamoDBError as error:
            return RefusedItem(key, error.message)
        except (TransformFailed, UnfitResult) as error:
            return RefusedItem(key, str(error))
        changed = [name for name in item | result if _part(item, name) != _part(result, name)]
        return _example(key, item, result, changed)


def _part(item: Item, name: str) -> bytes:
    return comparable_item({name: item[name]} if name in item else {})


def _example(key: Key, before: Item, after: Item, changed: Sequence[str]) -> Example:
    return Example(
        key,
        {name: before[name] for name in changed if name in before},
        {name: after[name] for name in changed if name in after},
    )


def _index_keys(table: Members) -> list[IndexKey]:
    """Return the key attributes of a described table's global and local indexes."""
    types = {each["AttributeName"]: each["AttributeType"] for each in table["AttributeDefinitions"]}

    def keys(index: Members, role: str) -> list[tuple[str, str]]:
        names = (each["AttributeName"] for each in index["KeySchema"] if each["KeyType"] == role)
        return [(name, types[name]) for name in names]

    global_keys = keys_of_global_indexes(
        _GlobalKeys(index["IndexName"], keys(index, "HASH"), keys(index, "RANGE"))
        for index in table.get("GlobalSecondaryIndexes") or ()
        if index.get("IndexStatus") != "DELETING"
    )
    local_keys = [
        _LocalKey(index["IndexName"], *key)
        for index in table.get("LocalSecondaryIndexes") or ()
        for key in keys(index, "RANGE")
    ]
    return [*local_keys, *global_keys]
