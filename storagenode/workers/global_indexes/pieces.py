"""The pieces in which a partition is compared with its indexes, how one is divided, and what comes of it. Pure.

Each piece has snapshots of its own. So a comparison that outlasts them ends all the same, in smaller pieces.
"""

from bisect import bisect_right
from collections.abc import Mapping
from dataclasses import dataclass, replace

from datamodel.items.global_indexes import index_range
from datamodel.items.items import Item
from storagenode.engines.engine import SnapshotExpired
from storagenode.workers.global_indexes.entry_digests import DigestTally, expected_entry
from storagenode.workers.global_indexes.feeder import Target
from storagenode.workers.global_indexes.index_batches import is_unfit


class NotComparable(Exception):
    """Table and indexes were not compared, or not to the end. Asking again may help."""


@dataclass(frozen=True, slots=True)
class ComparedPart:
    """What was found between a table's partition and one partition of an index.

    Attributes:
        index: Number of the index.
        group: The index's partition.
        position: The feed position at which both were compared; None: not compared, because a backfill is not done.
        entries: That there should be.
        missing, surplus, wrong: Entries that were put right.
        settled: Differences that writes had put right before they were compared one by one.
        is_cut: There are more differences than are looked at in one go.
        unfit: The items that cannot be in the index. Only its first partition counts them.
    """

    index: int
    group: int
    position: int | None = None
    entries: int = 0
    missing: int = 0
    surplus: int = 0
    wrong: int = 0
    settled: int = 0
    is_cut: bool = False
    unfit: int = 0

    @property
    def differences(self) -> int:
        """The total of differences found."""
        return self.missing + self.surplus + self.wrong + self.settled


class PieceExpired(NotComparable):
    """A snapshot has expired: the table's, which sufficed up to `item_key`, or an index's, up to `entry_key`."""

    def __init__(self, *, item_key: bytes = b"", entry_key: bytes = b"") -> None:
        super().__init__(str(SnapshotExpired()))
        self.item_key, self.entry_key = item_key, entry_key


@dataclass(frozen=True, slots=True)
class Piece:
    """Those entries of the items in [start, end) that lie in [entries_start, entries_end).

    An empty `entries_end` is no bound.
    """

    start: bytes
    end: bytes
    entries_start: bytes = b""
    entries_end: bytes = b""

    def has_entry(self, key: bytes) -> bool:
        """Whether an entry of one of the items belongs to the piece."""
        return self.entries_start <= key and (not self.entries_end or key < self.entries_end)


class ExpectedEntries:
    """Adds the entries that a piece's items require to the tallies of the indexes' partitions.

    Attributes:
        indexes: The rule of each index, its partitions in order, and their first keys.
    """

    def __init__(self, table_id: int, piece: Piece, tallies: Mapping[Target, DigestTally]) -> None:
        self._table_id, self._piece, self._tallies = table_id, piece, tallies
        in_order = sorted(tallies, key=lambda target: target.start)
        self.indexes = []
        for rule in {target.rule.number: target.rule for target in in_order}.values():
            targets = [target for target in in_order if target.rule.number == rule.number]
            self.indexes.append((rule, targets, [target.start for target in targets]))

    def add(self, key: bytes, item: Item) -> None:
        """Take an item."""
        for rule, targets, starts in self.indexes:
            entry = expected_entry(self._table_id, rule, key, item)
            if entry is None:
                # Several pieces read one item, and only the one at the index's start counts it.
                start = max(starts[0], self._piece.entries_start)
                if is_unfit(item, rule) and start == index_range(self._table_id, rule.number)[0]:
                    self._tallies[targets[0]].unfit += 1
            elif self._piece.has_entry(entry[0]):
                place = bisect_right(starts, entry[0]) - 1
                if place >= 0 and entry[0] < targets[place].end:
                    self._tallies[targets[place]].add(*entry, key)


def divided(
    piece: Piece, targets: list[Target], item_key: bytes, entry_key: bytes = b""
) -> list[tuple[Piece, list[Target]]]:
    """Divide a piece at an item, else at an entry, else by its targets. Empty if none of that can be done."""
    if piece.start < item_key:
        return [(replace(piece, end=item_key), targets), (replace(piece, start=item_key), targets)]
    if piece.entries_start < entry_key:
        return [
            (replace(piece, entries_end=entry_key), [t for t in targets if t.start < entry_key]),
            (replace(piece, entries_start=entry_key), [t for t in targets if entry_key < t.end]),
        ]
    half = len(targets) // 2
    return [(piece, targets[:half]), (piece, targets[half:])] if half else []
