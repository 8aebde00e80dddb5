"""The last change of each item, in the order of keys, however many there are.

Changes come in the order of time, and are needed in the order of keys. They are sorted in memory up to `RUN_BYTES`,
and beyond that in an encrypted file (`sorted_runs.py`). Calls block, and come one at a time from any thread. They
raise `OSError` if the file fails.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Final

import msgspec

from runtime.archive.attribute_changes import AttributeChanges
from runtime.archive.dating import SuspectKey
from runtime.archive.formats import Change
from runtime.archive.sorted_runs import RECORD_OVERHEAD_BYTES, SortedRuns, key_of

RUN_BYTES: Final = 16 << 20
PAGE_ROWS_MAX: Final = 5_000
PAGE_BYTES_MAX: Final = 2 << 20
HASHES_MAX: Final = 200_000
"""Maximum changed keys whose hashes are kept, in 15 MB. They spare the sort the earlier changes of all others."""


class Changed(msgspec.Struct, array_like=True, gc=False):
    """What happened to an item since the base copy.

    Attributes:
        key: The item's key.
        new: Its body in the end.
        time_us: The time of its last change in the period; 0 if there is none.
        is_undone: Whether `new` is the body before a change after the period.
        has_old: Whether it was changed before the period too; if not, it began the period as the base copy has it.
        old: Its body at the start of the period then.
        complete_us: The lowest of its `SuspectKey` records; None if it is not suspect.
        region: The first region that those name, or empty.
        gone: Without `old` and `new`, another body that it has had, if any. Only a body has the key attributes.
        attribute: What the period's changes did to an attribute, if that is asked for.
    """

    key: bytes
    new: bytes | None = None
    time_us: int = 0
    is_undone: bool = False
    has_old: bool = False
    old: bytes | None = None
    complete_us: int | None = None
    region: str = ""
    gone: bytes | None = None
    attribute: AttributeChanges | None = None

    def take(self, later: "Changed") -> None:
        """Add what has come later about the same item."""
        body = self.new or self.old or self.gone or later.gone
        if later.time_us and not (later.is_undone and self.time_us):
            self.new, self.time_us, self.is_undone = later.new, later.time_us, later.is_undone
        if later.has_old:
            self.has_old, self.old = True, later.old
        if later.complete_us is not None:
            if self.complete_us is None or later.complete_us < self.complete_us:
                self.complete_us = later.complete_us
            self.region = self.region or later.region
        if (changes := later.attribute) is not None:
            self.attribute = changes if self.attribute is None else self.attribute.then(changes)
        self.gone = None if self.new or self.old else body


class Overlay:
    """Changes over a base copy. Its memory and its file go with the object.

    Attributes:
        is_empty: Whether no item was changed in the period.
    """

    def __init__(self, since_us: int) -> None:
        """Create an overlay for a period that begins after `since_us`."""
        self._since_us = since_us
        self.is_empty = True
        self._hashes: set[int] = set()
        self._rows: dict[bytes, Changed] = {}
        self._size_bytes = 0
        self._runs = SortedRuns(list[Changed], _size, _combined)
        self._needed_us: int | None = None
        self._sorted: Iterator[Changed] | None = None
        self._ahead: Changed | None = None

    def add(self, changes: Sequence[Change]) -> None:
        """Add those of the next changes that lie in the period. The times of one item's changes never decrease."""
        changes = [change for change in changes if change[2] > self._since_us]
        self.is_empty &= not changes
        if self._since_us and len(self._hashes) < HASHES_MAX:
            self._hashes.update(hash(change[0]) for change in changes)
        self._add(Changed(*change) for change in changes)

    def add_suspects(self, suspects: Sequence[SuspectKey]) -> None:
        """Note the suspect keys of changes that were added."""
        self._add(Changed(key, complete_us=at_us, region=region) for key, at_us, region in suspects)

    def add_attributes(self, versions: Iterable[tuple[bytes, AttributeChanges]]) -> None:
        """Note, by key and in order, what changes that were added have of an attribute."""
        self._add(Changed(key, attribute=each) for key, each in versions)

    def drop_suspects(self, needed_us: int) -> None:
        """Clear the items whose `SuspectKey` records all have at least this `complete_us`."""
        self._needed_us = needed_us

    def add_undone(self, changes: Sequence[Change]) -> None:
        """Add the next changes after the period, each with the body before it. An item's first one counts."""
        self._add(Changed(*change, is_undone=True) for change in changes)

    def add_earlier(self, changes: Sequence[Change]) -> None:
        """After the period's changes, add the next ones from before it. Only those of changed items count."""
        hashes = self._hashes
        if len(hashes) < HASHES_MAX:
            changes = [change for change in changes if hash(change[0]) in hashes]
        self._add(Changed(key, has_old=True, old=body) for key, body, _ in changes)

    def page(self, after: bytes, upto: bytes) -> tuple[list[Changed], bytes]:
        """The first items in (after, upto] that were changed in the period, and the key up to which that is all.

        Pages are asked for in the order of keys, and nothing is added after the first.
        """
        if self._sorted is None:
            held, self._rows = self._rows.values(), {}
            self._sorted = chain.from_iterable(self._runs.pages(held))
            self._ahead = next(self._sorted, None)
        rows: list[Changed] = []
        size = 0
        while (row := self._ahead) is not None and row.key <= upto:
            self._ahead = next(self._sorted, None)
            if row.key <= after or not row.time_us:
                continue
            if self._needed_us is not None and (row.complete_us or 0) >= self._needed_us:
                row.complete_us = None
            rows.append(row)
            size += len(row.old or b"") + len(row.new or b"")
            size += 0 if row.attribute is None else row.attribute.size_bytes
            if len(rows) >= PAGE_ROWS_MAX or size >= PAGE_BYTES_MAX:
                return rows, row.key
        return rows, upto

    def _add(self, rows: Iterable[Changed]) -> None:
        for row in rows:
            known = self._rows.setdefault(row.key, row)
            if known is not row:
                self._size_bytes -= _size(known)
                known.take(row)
            self._size_bytes += _size(known)
            if self._size_bytes >= RUN_BYTES:
                self._runs.add(self._rows.values())
                self._rows, self._size_bytes = {}, 0


def _size(row: Changed) -> int:
    bodies = len(row.new or row.gone or b"") + len(row.old or b"")
    bodies += 0 if row.attribute is None else row.attribute.size_bytes + RECORD_OVERHEAD_BYTES
    return len(row.key) + bodies + 2 * RECORD_OVERHEAD_BYTES


def _combined(rows: Iterable[Changed]) -> list[Changed]:
    by_key: dict[bytes, Changed] = {}
    for row in rows:
        if (known := by_key.setdefault(row.key, row)) is not row:
            known.take(row)
    return sorted(by_key.values(), key=key_of)
