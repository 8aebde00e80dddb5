"""Splitting a partition: the states of both parts, and redirects for the range that left.

The engine's item keys do not name groups, so a split moves no item: it divides ownership and metadata.
docs/decisions/0008 has the reasons.
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import msgspec

from datamodel.items.key_encoding import ITEMS_PART, SIZE_PART, part_of
from proto.wire.link import Link
from proto.wire.messages import Write, WrongPartition
from proto.wire.places import Child
from raft.group import Configuration, Environment, GroupId, Member, NodeId, ReplicaId
from storagenode.feed.feed_state import FeedState, divided, still_inherited
from storagenode.replicas.failures import UNREADABLE
from storagenode.replicas.indexing import Reader, added
from storagenode.replicas.log_entries import ItemMutation, PastSplit, ReplicaState, Split
from storagenode.transactions.transaction_state import TransactionState

HOLD_S: Final = 1.0
"""How long after a split requests for the upper part may wait here for it to get a leader."""
POLL_S: Final = 0.002


@dataclass(frozen=True, slots=True)
class PendingChild:
    """A partition that begins with a part of another one's range.

    Attributes:
        group: Its group.
        configuration: Its members.
        state: What it begins with.
        index: The index of the split's entry: this partition must not exist before a checkpoint of the other
            one is at or behind that entry, for what is before it is not to be applied again over what comes now.
        campaigns: Whether this replica should lead it.
    """

    group: GroupId
    configuration: Configuration
    state: ReplicaState
    index: int
    campaigns: bool


def lower_and_upper(
    before: ReplicaState,
    split: Split,
    transactions: TransactionState,
    group: int,
    index: int,
    now_ms: int,
) -> tuple[ReplicaState, ReplicaState]:
    """Return the states of both parts after a split.

    Args:
        before: The state of the whole partition, with the counters and intents of the lower part already.
        split: The split.
        transactions: The transaction state of the upper part.
        group: The group of the whole partition.
        index: The index of the split's entry.
        now_ms: Unix milliseconds.
    """
    child, position = split.child, before.feed_position
    lower_feed, upper_feed = divided(before.feed, group, position, now_ms)
    past_split = PastSplit(child, index, position, upper_feed.inherited)
    lower = msgspec.structs.replace(
        before,
        end=child.start,
        epoch=child.epoch,
        feed=lower_feed,
        past_splits=[*before.past_splits, past_split],
    )
    upper = msgspec.structs.replace(
        before,
        start=child.start,
        epoch=child.epoch,
        item_count=split.item_count,
        size_bytes=split.size_bytes,
        index_sizes=split.index_sizes,
        feed=upper_feed,
        transactions=transactions,
        past_splits=[],
    )
    return lower, upper


def still_fed(past_splits: list[PastSplit], feed: FeedState) -> list[PastSplit]:
    """Return a partition's splits under new rules, each with the indexes that must still be told of its child."""
    return [
        msgspec.structs.replace(
            each, global_indexes=still_inherited(each.global_indexes, feed.rules)
        )
        for each in past_splits
    ]


def members_of(child: Child) -> Configuration:
    """The members that a part begins with."""
    return Configuration(
        tuple(Member(ReplicaId(number), NodeId(node_id)) for number, node_id in child.replicas)
    )


def outside(request: Write, start: bytes, end: bytes) -> bytes | None:
    """A key that a write is meant for and that is not in [start, end); None if all are."""
    for action in request.actions:
        if not start <= action.key < end:
            return action.key
    if request.step is not None:
        for key in request.step.keys:
            if not start <= key < end:
                return key
    if request.batch is not None and request.batch.end > end:
        return end
    return None


class Tally:
    """Counts items and bytes from a key on, in an engine snapshot and in every write proposed since.

    Attributes:
        start: The first key that is counted.
        item_count: The number of items.
        size_bytes: Their size by DynamoDB's rule.
        index_sizes: Count and bytes of the entries of each local index.
    """

    __slots__ = ("_has_parts", "index_sizes", "item_count", "size_bytes", "start")

    def __init__(self, start: bytes, has_parts: bool) -> None:
        """Begin at nothing; `has_parts`: the partition has entries of local indexes beside its items."""
        self.start = start
        self.item_count = 0
        self.size_bytes = 0
        self.index_sizes: list[int] = []
        self._has_parts = has_parts

    def take(self, mutations: list[ItemMutation], stored: Reader) -> None:
        """Count a write's mutations; `stored` reads items as they are before it."""
        for key, body, size in mutations:
            if key >= self.start:
                old = stored(key)
                if old is not None:
                    self.count(key, -1, -old[1])
                if body is not None:
                    self.count(key, 1, size)

    def count(self, key: bytes, items: int, size_bytes: int) -> None:
        """Count a record that is stored under a key or, with -1, removed."""
        part = part_of(key) if self._has_parts else ITEMS_PART
        if part == ITEMS_PART:
            self.item_count += items
            self.size_bytes += size_bytes
        elif part != SIZE_PART:
            at = 2 * (part - 1)
            self.index_sizes = added(self.index_sizes, [*(0,) * at, items, size_bytes])


class CountChanges(Tally):
    """Keeps what writes from a key on would add to a tally, for a caller that learns later which of them count.

    Attributes:
        changes: The arguments of `Tally.count`.
        is_whole: False if an old record could not be read. Its write goes on without that.
    """

    __slots__ = ("changes", "is_whole")

    def __init__(self, start: bytes) -> None:
        super().__init__(start, has_parts=False)
        self.changes: list[tuple[bytes, int, int]] = []
        self.is_whole = True

    def take(self, mutations: list[ItemMutation], stored: Reader) -> None:
        """Note a write's mutations; `stored` reads items as they are before it."""
        try:
            super().take(mutations, stored)
        except UNREADABLE:
            self.is_whole = False

    def count(self, key: bytes, items: int, size_bytes: int) -> None:
        """Note a record that is stored under a key or, with -1, removed."""
        self.changes.append((key, items, size_bytes))


class Redirects:
    """Redirects requests for a part that was split off. Right after the split, they wait until it has a leader."""

    def __init__(
        self, group: GroupId, environment: Environment, is_led: Callable[[int], bool]
    ) -> None:
        """Create the redirects of one partition.

        Args:
            group: The partition's group.
            environment: Clock and scheduling.
            is_led: Whether a group that has a replica on this node has a leader.
        """
        self._group = group
        self._environment = environment
        self._is_led = is_led
        self._starts: list[bytes] = []
        self._children: list[Child] = []
        self._until: dict[int, float] = {}
        self._waiting: list[tuple[Child, Callable[[Child], None]]] = []

    def load(self, past_splits: list[PastSplit]) -> None:
        """Take over all children that the replica's state names; none of them is new."""
        # Each child took the upper end of the range, so in key order the newest comes first.
        self._children = [past_split.child for past_split in reversed(past_splits)]
        self._starts = [child.start for child in self._children]
        self._until.clear()

    def begin(self, child: Child) -> None:
        """Register a child that has just got its part."""
        self._children.insert(0, child)
        self._starts.insert(0, child.start)
        self._until[child.group] = self._environment.now() + HOLD_S

    def send(self, link: Link, request_id: int, key: bytes) -> None:
        """Answer a request for a key that is not in the partition."""
        self.tell(key, lambda child: link.send(WrongPartition(request_id, self._group, child)))

    def tell(self, key: bytes, then: Callable[[Child | None], None]) -> None:
        """Call `then` with the child that has the key, or knows who has; with None if the key never was here."""
        at = bisect_right(self._starts, key) - 1
        if at < 0 or key >= self._children[at].end:
            then(None)
            return
        child = self._children[at]
        if self._is_young(child) and not self._is_led(child.group):
            self._waiting.append((child, then))
            if len(self._waiting) == 1:
                self._environment.call_later(POLL_S, self._look)
        else:
            then(child)

    def _is_young(self, child: Child) -> bool:
        until = self._until.get(child.group)
        if until is None:
            return False
        if self._environment.now() < until:
            return True
        del self._until[child.group]
        return False

    def _look(self) -> None:
        waiting, self._waiting = self._waiting, []
        for child, then in waiting:
            if self._is_young(child) and not self._is_led(child.group):
                self._waiting.append((child, then))
            else:
                then(child)
        if self._waiting:
            self._environment.call_later(POLL_S, self._look)
