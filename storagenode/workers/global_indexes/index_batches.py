"""Turns changes and items of a table's partition into entries of one partition of a global index. Pure."""

from typing import NamedTuple

from datamodel.items.global_indexes import entry_of, index_entry_key
from datamodel.items.items import Item, decode_item, encode_item, item_size
from datamodel.items.vectors import vector_of
from proto.wire.feed_messages import FeedRecord, GlobalIndexRule
from proto.wire.messages import DELETE, PUT, Action


class EntryChange(NamedTuple):
    """A feed record with its images decoded once for all indexes.

    Attributes:
        record: The record.
        old: The item before, as far as recorded.
        new: The item after; None if there is none.
    """

    record: FeedRecord
    old: Item | None
    new: Item | None


def decoded(record: FeedRecord) -> EntryChange:
    """A record, ready for `IndexBatch.take_change`."""
    return EntryChange(
        record,
        None if record.old is None else decode_item(record.old),
        None if record.new is None else decode_item(record.new),
    )


class IndexBatch:
    """Entries of one partition of an index, in the making.

    Attributes:
        size: About how many bytes of a message they take.
    """

    def __init__(self, table_id: int, rule: GlobalIndexRule, start: bytes, end: bytes) -> None:
        """Begin one for the partition [`start`, `end`)."""
        self.size = 0
        self._table_id = table_id
        self._rule = rule
        self._start = start
        self._end = end
        self._actions: dict[bytes, Action] = {}

    def __len__(self) -> int:
        return len(self._actions)

    def take_change(self, change: EntryChange) -> None:
        """Add what a change of an item does to its entry."""
        record, old, new = change
        rule = self._rule
        if rule.number not in record.indexes:
            return
        before = None if old is None else self._key(old, record.key)
        after = None if new is None else self._key(new, record.key)
        if before is not None and before != after:
            self._add(Action(DELETE, before, b"{}"))
        if after is not None:
            assert new is not None
            assert record.new is not None
            self._put(after, new, record.new)

    def take_item(self, key: bytes, body: bytes) -> bool:
        """Add an item's entry; return whether the item has all the index's key attributes, but an invalid one."""
        item = decode_item(body)
        spec = self._rule.vector
        if spec is not None and vector_of(item, spec) is None:
            return spec.attribute in item
        entry_key = self._key(item, key)
        if entry_key is not None:
            self._put(entry_key, item, body)
            return False
        rule = self._rule
        return all(name in item for name, _ in (*rule.partition_keys, *rule.sort_keys))

    def take_entry(self, entry_key: bytes, item_key: bytes, body: bytes | None) -> None:
        """Let an entry be as it must be, whatever it is.

        Args:
            entry_key: Where it lies, or should.
            item_key: The key of the item that it stands for.
            body: That item as it is now; None if there is none.
        """
        self._add(Action(DELETE, entry_key, b"{}"))
        if body is not None:
            self.take_item(item_key, body)

    def actions(self) -> list[Action]:
        """Return the batch's actions for the `Write`."""
        return list(self._actions.values())

    def _key(self, item: Item, item_key: bytes) -> bytes | None:
        rule = self._rule
        return index_entry_key(
            self._table_id, rule.number, rule.partition_keys, rule.sort_keys, item, item_key
        )

    def _put(self, key: bytes, item: Item, body: bytes) -> None:
        if not self._start <= key < self._end:
            return
        entry = entry_of(item, self._rule.attributes, self._rule.vector)
        if entry is None:
            self._add(Action(DELETE, key, b"{}"))  # it may have had a vector before
        else:
            self._add(
                Action(PUT, key, body if entry is item else encode_item(entry), item_size(entry))
            )

    def _add(self, action: Action) -> None:
        if self._start <= action.key < self._end:
            self.size += len(action.key) + len(action.body) + 32
            self._actions[action.key] = action
