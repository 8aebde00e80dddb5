"""What must hold of change feeds and of those who consume them: global indexes, streams, time to live.

These checks compare the consumers with the log entries as replicas apply them: which items changed to what, in
which order, under which rules. That is the product's word, so a run also hands `changes_by_item` to
`history.tables`, which holds the log and the rules to the clients' requests.

    streams       records of all shards of a stream are the changes since it was enabled, once each, in order
    indexes       a partition of an index holds just what its table's partitions held at the positions that it
                  remembers of them; when all is quiet these are the newest ones
    expiry        what time to live deleted had expired by the cluster's time; what has expired goes

A partition that was split off another one begins with what that had in its range when it was.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Any

from catalog.rows import FIRST_USER_TABLE_ID
from datamodel.items.global_indexes import entry_of, index_entry_key
from datamodel.items.items import Item, decode_item
from datamodel.items.key_encoding import ITEMS_PART, index_of_key, part_of
from datamodel.items.local_indexes import project
from datamodel.items.stored_items import open_record
from datamodel.items.time_to_live import expiry_of
from proto.wire.feed_messages import BACKFILL_DONE, CAUSE_EXPIRY, GlobalIndexRule, TableRules
from proto.wire.places import Child
from storagenode.engines.engine import DATA, data_range, feed_key
from storagenode.feed.records import decode_feed_record
from storagenode.replicas.log_entries import Entry
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.world import World
from tests.simulation.history.tables import EXPIRY_LAG_S
from tests.simulation.history.writes import Change, name_of


@dataclass(frozen=True, slots=True)
class Applied:
    """What an entry did to a table's partition."""

    changes: tuple[tuple[bytes, bytes | None, int], ...]
    """Key, body and cause of each item."""
    rules: TableRules | None
    position: int
    timestamp: int
    at: float
    """The simulator's time when the first replica applied it."""


@dataclass
class Truth:
    """Of one partition: its entries by log index; the part of another one that it began with; parts that went."""

    table_id: int
    entries: dict[int, Applied] = field(default_factory=dict)
    parent: "Truth | None" = None
    parent_index: int = 0
    child: Child | None = None
    children: dict[int, tuple[int, Child]] = field(default_factory=dict)
    """By group: position of the feed at the split."""

    def first(self) -> tuple[dict[bytes, bytes], int]:
        """The items that it began with, and the position of its feed then."""
        if self.parent is None or self.child is None:
            return {}, 0
        items, at = self.parent.first()
        for index in sorted(self.parent.entries):
            if index > self.parent_index:
                break
            entry = self.parent.entries[index]
            at = entry.position
            _change(items, entry)
        start, end = self.child.start, self.child.end
        return {key: body for key, body in items.items() if start <= key < end}, at

    def in_order(self) -> Iterator[Applied]:
        for index in sorted(self.entries):
            yield self.entries[index]

    def changes(self) -> Iterator[tuple[Applied, bytes, bytes | None, bytes | None, int]]:
        """Entry, key, body before, body after and cause of each change that changes something."""
        items, _ = self.first()
        for entry in self.in_order():
            for key, body, cause in entry.changes:
                before = items.get(key)
                if body is None:
                    items.pop(key, None)
                else:
                    items[key] = body
                if _item(before) != _item(body):
                    yield entry, key, before, body, cause

    def items_at(self, position: int) -> dict[bytes, bytes] | None:
        """The items when the feed stood there, those of parts that went as they were then; None if that is within
        an entry.
        """
        items, at = self.first()
        for entry in self.in_order():
            if entry.position > position and entry.position > at:
                break
            at = entry.position
            _change(items, entry)
        return items if at == position else None


def _change(items: dict[bytes, bytes], entry: Applied) -> None:
    for key, body, _ in entry.changes:
        if body is None:
            items.pop(key, None)
        else:
            items[key] = body


def _item(body: bytes | None) -> Item | None:
    return None if body is None else decode_item(body)


class Feeds:
    """The truth of all partitions of tables, and what is compared with it."""

    def __init__(self, world: World, nodes: list[StorageProcess]) -> None:
        self._world = world
        self._nodes = nodes
        self._truths: dict[int, Truth] = {}
        self._first_rules: dict[int, TableRules | None] = {}

    def applied(self, replica: Replica, entry: Entry, index: int) -> None:
        """A replica is about to apply an entry."""
        if replica.table_id < FIRST_USER_TABLE_ID or index_of_key(replica.start):
            return
        truth = self._truths.setdefault(replica.group_id, Truth(replica.table_id))
        if index == min([index, *truth.entries]) and replica.group_id not in self._first_rules:
            self._first_rules[replica.group_id] = replica.feed.rules
        if index in truth.entries:
            return
        if entry.split is not None:
            child = entry.split.child
            truth.children[child.group] = entry.feed_position, child
            self._truths[child.group] = Truth(
                replica.table_id, parent=truth, parent_index=index, child=child
            )
            newer = None if entry.feed is None else entry.feed.rules
            self._first_rules[child.group] = newer or replica.feed.rules
        truth.entries[index] = Applied(
            tuple(
                (key, body, outcome.cause)
                for outcome in entry.outcomes
                for key, body, _ in outcome.mutations
                if part_of(key) == ITEMS_PART
            ),
            None if entry.feed is None else entry.feed.rules,
            entry.feed_position,
            entry.timestamp,
            self._world.now,
        )
        self._world.read_clocks()

    def changes_by_item(self, table_id: int) -> dict[str, list[Change]]:
        """Return what the logs have done to each item of a table, in order."""
        found: dict[str, list[Change]] = {}
        for truth in self._truths.values():  # a parent comes before its children
            for entry, _, before, after, cause in (
                truth.changes() if truth.table_id == table_id else ()
            ):
                change = Change(entry.at, _item(before), _item(after), cause == CAUSE_EXPIRY)
                found.setdefault(name_of(change.before or change.after), []).append(change)
        return found

    def watched(self, perform: Any) -> Any:
        """`Replica._perform`, with the truth taken from it."""

        def watching(replica: Replica, entry: Entry, index: int) -> None:
            self.applied(replica, entry, index)
            perform(replica, entry, index)

        return watching

    # --- in the end, and at moments of rest ---

    def check(self) -> None:
        """Everything that must hold whenever the truth is complete up to what replicas have applied."""
        for node in self._nodes:
            if node.is_running and not node.product.apply_round._gatherers:
                for replica in node.replicas.values():
                    if self._is_sound(node, replica):
                        self._check_index(node, replica)

    def _is_sound(self, node: StorageProcess, replica: Replica) -> bool:
        return (
            replica.status.is_sound
            and not node.machine.is_damaged
            and replica.applied_index >= replica.engine_held.index
        )

    def _check_index(self, node: StorageProcess, replica: Replica) -> None:
        """A partition of an index holds what its sources held at the positions that it remembers."""
        number = index_of_key(replica.start)
        if replica.table_id < FIRST_USER_TABLE_ID or not number or not replica.sources:
            return
        expected: dict[bytes, Item] = {}
        for source, batch in replica.sources.items():
            truth = self._truths.get(source)
            rule = None if truth is None else self._rule(source, number)
            if truth is None or rule is None:
                return
            if rule.is_added and batch.upto_key != BACKFILL_DONE:
                return
            items = truth.items_at(batch.upto)
            if items is None or self._has_unrecorded_changes(source, number, batch.upto):
                return
            for group, (position, child) in truth.children.items():
                links = self._links_since_split(truth, group, number)
                if not any(links) and group not in replica.sources:
                    continue  # the index was deleted before the split, and this replica is left over
                # An index that is younger than the split, or was fed anew since, has nothing of the other part
                # from this one.
                if group in replica.sources or not links[0] or (False, True) in pairwise(links):
                    items = {k: v for k, v in items.items() if not child.start <= k < child.end}
                elif batch.upto > position:
                    self._world.violate("untold-child", (replica.group_id, source, group))
            expected |= _entries(replica, rule, items)
        self._world.stats["index states compared"] += 1
        found = self._entries_of(node, replica)
        if found != expected:
            positions = {source: batch.upto for source, batch in replica.sources.items()}
            detail = (node.name, replica.group_id, number, positions)
            missing = {k: v for k, v in expected.items() if found.get(k) != v}
            surplus = {k: v for k, v in found.items() if expected.get(k) != v}
            self._world.violate("global-index", (detail, missing, surplus))

    def _has_unrecorded_changes(self, group: int, number: int, position: int) -> bool:
        """Whether a partition has changed at this position of its feed since an index was unlinked from it.

        A feed without consumers stands still, so its position no longer says what the index must hold.
        """
        is_linked, before = True, None
        for entry in self._truths[group].in_order():
            if entry.rules is not None:
                is_linked = any(rule.number == number for rule in entry.rules.global_indexes)
            if entry.changes and not is_linked and entry.position == before == position:
                return True
            before = entry.position
        return False

    def _links_since_split(self, parent: Truth, group: int, number: int) -> list[bool]:
        """Whether a child's first rules have an index, and then whether each of its parent's later rules has."""
        split_at = self._truths[group].parent_index
        later = (
            each.rules
            for at, each in sorted(parent.entries.items())
            if at > split_at and each.rules
        )
        return [
            rules is not None and any(rule.number == number for rule in rules.global_indexes)
            for rules in (self._first_rules[group], *later)
        ]

    def _rule(self, group: int, number: int) -> GlobalIndexRule | None:
        """The newest rule of an index. A table that comes back to its partitions feeds its indexes anew."""
        for rules in reversed(list(self._rules_of(group))):
            for rule in () if rules is None else rules.global_indexes:
                if rule.number == number:
                    return rule
        return None

    def _rules_of(self, group: int) -> Iterator[TableRules | None]:
        yield self._first_rules.get(group)
        for entry in self._truths[group].in_order():
            if entry.rules is not None:
                yield entry.rules

    def _entries_of(self, node: StorageProcess, replica: Replica) -> dict[bytes, Item]:
        engine = node.machine.engine
        assert engine is not None
        is_table = not index_of_key(replica.start)
        return {
            key[len(DATA) :]: decode_item(open_record(value))
            for key, value in engine.raw(*data_range(replica.start, replica.end))
            if not (is_table and part_of(key, len(DATA)) != ITEMS_PART)
        }

    def difference(self) -> str:
        """Why indexes are not yet what their tables say, or expired items are still there; empty if all is well."""
        leaders: dict[int, tuple[StorageProcess, Replica]] = {}
        for node in self._nodes:
            for group, replica in node.replicas.items():
                if replica.status.is_leading:
                    leaders[group] = node, replica
        for group, (node, replica) in leaders.items():
            if replica.table_id < FIRST_USER_TABLE_ID:
                continue
            number = index_of_key(replica.start)
            if number:
                sources = [
                    (g, r)
                    for g, (_, r) in leaders.items()
                    if r.table_id == replica.table_id and not index_of_key(r.start)
                ]
                for source, table in sources:
                    if not replica.has_sources([(source, table.feed_position)]):
                        return f"index group {group} is behind {source}"
                    rule = self._rule(source, number) if source in self._truths else None
                    batch = replica.sources.get(source)
                    is_filled = batch is not None and batch.upto_key == BACKFILL_DONE
                    if rule is not None and rule.is_added and not is_filled:
                        return f"index group {group} is not filled from {source}"
            elif reason := self._left_expired(node, replica):
                return reason
        return ""

    def _left_expired(self, node: StorageProcess, replica: Replica) -> str:
        rules = replica.feed.rules
        if rules is None or rules.expiry_attribute is None:
            return ""
        now_s = node.product.core.clock.read() - EXPIRY_LAG_S
        for key, item in self._entries_of(node, replica).items():
            if 0 < expiry_of(item, rules.expiry_attribute) < now_s:
                return f"group {replica.group_id}: {key!r} has expired"
        return ""

    def check_streams(self) -> None:
        """Records of streams are the changes, and nothing was deleted by time to live before its time."""
        for node in self._nodes:
            for group, replica in node.replicas.items():
                if group in self._truths and self._is_sound(node, replica):
                    self._check_stream(node, replica)
        for group, truth in self._truths.items():
            self._check_expiry(group, truth)

    def expected_streams(self) -> dict[str, dict[str, list[Any]]]:
        """By stream's label and item: each change, as a reader should have been told of it."""
        expected: dict[str, dict[str, list[Any]]] = {}
        for group, truth in self._truths.items():
            rules = self._first_rules[group]
            label = "" if rules is None or rules.stream is None else rules.stream.label
            labels: dict[int, str] = {}
            for entry in truth.in_order():
                if entry.rules is not None:
                    label = "" if entry.rules.stream is None else entry.rules.stream.label
                labels[id(entry)] = label
            for entry, _key, before, after, cause in truth.changes():
                if not labels[id(entry)]:
                    continue
                old, new = _item(before), _item(after)
                item = old if new is None else new
                assert item is not None
                name = "INSERT" if old is None else "REMOVE" if new is None else "MODIFY"
                items = expected.setdefault(labels[id(entry)], {})
                items.setdefault(item["sk"]["S"], []).append(
                    (name, old, new, cause == CAUSE_EXPIRY)
                )
        return expected

    def reading_difference(self, read: dict[str, dict[str, list[Any]]]) -> str:
        """What a reader was not told yet; empty if it was told all. Violates what can never be right."""
        expected = self.expected_streams()
        for label, items in read.items():
            for name, changes in items.items():
                told = [change[1:] for change in changes]
                truth = expected.get(label, {}).get(name, [])
                if told != truth[: len(told)]:
                    self._world.violate("stream-read", (label, name, told, truth))
        for label, items in expected.items():
            for name, truth in items.items():
                told_count = len(read.get(label, {}).get(name, []))
                if told_count < len(truth):
                    return f"stream {label}, {name}: {told_count} of {len(truth)} records"
        return ""

    def _check_stream(self, node: StorageProcess, replica: Replica) -> None:
        group = replica.group_id
        expected: dict[str, list[Any]] = {}
        rules = self._first_rules[group]
        label = "" if rules is None or rules.stream is None else rules.stream.label
        seen: set[int] = set()
        limit = replica.applied_index
        truth = replace(
            self._truths[group],
            entries={i: e for i, e in self._truths[group].entries.items() if i <= limit},
        )
        # (Rules are told by entries that change nothing, too.)
        labels: dict[int, str] = {}
        for entry in truth.in_order():
            if entry.rules is not None:
                label = "" if entry.rules.stream is None else entry.rules.stream.label
            labels[id(entry)] = label
        for entry, key, before, after, cause in truth.changes():
            if labels[id(entry)]:
                expected.setdefault(labels[id(entry)], []).append(
                    (key, _item(before), _item(after), cause)
                )
        found: dict[str, list[Any]] = {}
        engine = node.machine.engine
        assert engine is not None
        shards = replica.feed.shards
        for shard in shards:
            last = replica.feed_position if shard.last is None else shard.last
            for _, data in engine.raw(feed_key(group, shard.first), feed_key(group, last + 1)):
                record = decode_feed_record(data)
                if record.position in seen:
                    self._world.violate("stream", (group, "position twice", record.position))
                seen.add(record.position)
                if not record.is_same:
                    found.setdefault(shard.label, []).append(
                        (record.key, _item(record.old), _item(record.new), record.cause)
                    )
            count = sum(1 for p in seen if shard.first <= p <= last)
            if count != last - shard.first + 1:
                self._world.violate("stream", (group, shard, "records missing", count))
        self._world.stats["streams compared"] += 1
        if found != expected:
            self._world.violate("stream", (node.name, group, shards, found, expected))
        _check_chain(self._world, group, shards)

    def _check_expiry(self, group: int, truth: Truth) -> None:
        rules = self._first_rules.get(group)
        attribute = None if rules is None else rules.expiry_attribute
        known: tuple[str | None, ...] = (attribute,)
        by_entry: dict[int, tuple[str | None, ...]] = {}
        for entry in truth.in_order():
            if entry.rules is not None:
                # (What was on its way when time to live was disabled still goes.)
                known = known[-1], entry.rules.expiry_attribute
            by_entry[id(entry)] = known
        for entry, key, before, _after, cause in truth.changes():
            if cause != CAUSE_EXPIRY:
                continue
            self._world.stats["expired"] += 1
            item = _item(before)
            assert item is not None
            expiries = [expiry_of(item, name) for name in by_entry[id(entry)] if name is not None]
            if not any(0 < expiry <= entry.timestamp / 1_000_000 for expiry in expiries):
                self._world.violate("expired-too-early", (group, key, item, entry.timestamp))


def _check_chain(world: World, group: int, shards: Iterable[Any]) -> None:
    """Shards of one stream follow one another without gap, each naming the one before."""
    before = None
    for shard in shards:
        if before is not None and before.last is None:
            world.violate("shards", (group, "open before another", before, shard))
        if before is not None and before.label == shard.label:
            expected = (before.last + 1, group, before.first)
            if (shard.first, shard.parent_group, shard.parent_first) != expected:
                world.violate("shards", (group, before, shard))
        before = shard


def _entries(
    replica: Replica, rule: GlobalIndexRule, items: dict[bytes, bytes]
) -> dict[bytes, Item]:
    entries = {}
    for key, body in items.items():
        item = decode_item(body)
        entry_key = index_entry_key(
            replica.table_id,
            rule.number,
            rule.partition_keys,
            rule.sort_keys,
            item,
            key,
            secret=rule.secret,
        )
        if entry_key is not None and replica.start <= entry_key < replica.end:
            names = rule.attributes
            if rule.vector is None:
                entries[entry_key] = item if names is None else project(item, names)
            elif (entry := entry_of(item, names, rule.vector)) is not None:
                entries[entry_key] = dict(entry)
    return entries
