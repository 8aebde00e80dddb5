"""Keeps a partition's newest changes decoded, since each partition of its indexes reads them in turn."""

from collections.abc import Iterator

from storagenode.engines.engine import View
from storagenode.feed.records import read_feed
from storagenode.workers.global_indexes.index_batches import EntryChange, decoded

CHANGES_KEPT = 2_000
CHANGE_BYTES_KEPT = 4 << 20
"""The cache begins anew at either limit."""


class ChangeCache:
    """Reads one partition's change feed."""

    def __init__(self, engine: View, group: int) -> None:
        self._engine, self._group = engine, group
        self._changes: dict[int, EntryChange] = {}  # by position
        self._change_bytes = 0  # of their images

    def read(self, after: int, upto: int) -> Iterator[EntryChange]:
        """The changes in (after, upto].

        Raises:
            EngineFailure, Corruption: They cannot be read.
        """
        known = self._changes
        position = after
        while position < upto:
            change = known.get(position + 1)
            if change is None:
                break
            position += 1
            yield change
        if position == upto:
            return
        for record in read_feed(self._engine, self._group, position, upto):
            change = decoded(record)
            size = len(record.old or b"") + len(record.new or b"")
            if len(known) >= CHANGES_KEPT or self._change_bytes + size > CHANGE_BYTES_KEPT:
                self.clear()
            known[record.position] = change
            self._change_bytes += size
            yield change

    def clear(self) -> None:
        """Drop all changes. The feeder does so at each tick, so that an idle partition keeps none."""
        self._changes.clear()
        self._change_bytes = 0
