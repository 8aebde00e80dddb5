"""The dry run: counts the matching items, tries the update on each in this process, and keeps some examples."""

import threading
from collections.abc import Iterator
from typing import Final

import msgspec

from cli.client.replicator_state import Key
from cli.client.scanning import Page
from cli.items.jobs import RefusedItem
from cli.items.reading import Counts, Position
from cli.items.tasks import Task
from datamodel.errors import DynamoDBError
from datamodel.items.items import Item, normalise_values

EXAMPLES_MAX: Final = 5
"""The items that are shown, of those that would be written and again of those that would be refused."""


class Example(msgspec.Struct, omit_defaults=True):
    """An item that would be written. For an update, the attributes that it changes, before and after."""

    key: Key
    before: Item | None = None
    after: Item | None = None


class Preview:
    """Collects what a task would do. Threads share it.

    It reads only the attributes that the update names. So it cannot tell that an item would become too large.
    """

    def __init__(self, task: Task) -> None:
        self.examples: list[Example] = []
        self.refused: list[RefusedItem] = []
        self._task = task
        self._lock = threading.Lock()

    def take_page(self, _segment: int, position: Position, page: Page) -> Iterator[Position]:
        """Try the page's items. It is a `reading.TakePage`."""
        outcomes = [self._try(item) for item in page.decoded_items()]
        refused = [each for each in outcomes if isinstance(each, RefusedItem)]
        examples = [each for each in outcomes if isinstance(each, Example)]
        with self._lock:
            self.refused += refused[: EXAMPLES_MAX - len(self.refused)]
            self.examples += examples[: EXAMPLES_MAX - len(self.examples)]
        counts = Counts(page.scanned_count, page.count, refused=len(refused))
        yield position.moved(page.last_evaluated_key, counts)

    def _try(self, item: Item) -> Example | RefusedItem:
        task, key = self._task, self._task.key_of(item)
        if task.update is None:
            return Example(key)
        try:
            before, _ = normalise_values(item)
            result = task.update.apply(before, task.values)
        except DynamoDBError as error:
            return RefusedItem(key, error.message)
        changed = task.update.changed_attributes
        return Example(
            key,
            {name: before[name] for name in changed if name in before},
            {name: result.item[name] for name in changed if name in result.item},
        )
