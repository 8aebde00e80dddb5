"""What the records of erasures take out of a table's past. `erasure_records.py` keeps them in the store.

An erasure's time is that of its last deletion. So a moment up to that time loses all items with its partition keys,
and a later moment is read as it is: the archive has the deletions, and what else it has under those keys is new.

Between the first end of an erasure and the end of its repetition, an item with its keys may be either. A base copy
has no times to tell which. So readers leave it out, and report that as a loss (`Erased.why_unknown`).
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from catalog.erasures.rows import ErasureRow, combined
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.erased_keys import Matcher
from datamodel.items.items import decode_item, encode_item
from datamodel.items.key_encoding import KeySchema, key_of
from datamodel.items.partial_items import open_item
from runtime.archive.chains import Chain
from runtime.archive.formats import (
    ArchivedItem,
    Piece,
)
from runtime.archive.losses import shown_time
from runtime.archive.reading import Difference
from runtime.objects.store import ObjectStore


def merged(rows: Iterable[ErasureRow]) -> tuple[ErasureRow, ...]:
    """Return each erasure once, with its latest time and its first end."""
    last: dict[str, ErasureRow] = {}
    for row in sorted(rows, key=lambda row: (row.at_us, row.erasure_id)):
        last[row.erasure_id] = combined(row, last.get(row.erasure_id, row))
    return tuple(last.values())


async def first_change_us(store: ObjectStore, piece: Piece, at_us: int) -> int:
    """Return the time of the first change in the segments of a moment's piece; a later time if there is none.

    The piece's objects hold nothing that was deleted before then: its base copy is later, or else the same as at
    that time. Raises `StoreError`.
    """
    chains = (Chain(run, piece.start, piece.end, at_us, lambda _: None) for run in piece.runs)
    times = [each.name.first_us for chain in chains async for each in chain.slices(store)]
    return min(times, default=at_us + 1)


class Unknown(Exception):
    """Items cannot be told from erased ones. The text names them, as `Erased.why_unknown` does."""


def is_unsure(row: ErasureRow, at_us: int) -> bool:
    """Whether a moment lies between the first end of an erasure and the end of its repetition."""
    return 0 < row.ended_us < at_us <= row.at_us


def _repeated(row: ErasureRow) -> str:
    return (
        f"the items under the keys of the erasure {row.erasure_id} from {shown_time(row.ended_us)} to "
        f"{shown_time(row.at_us)}, where later writes cannot be told from erased items that had come back"
    )


@dataclass(frozen=True)
class Erased:
    """The erasures that a reader of one table obeys. Pure.

    Attributes:
        rows: Their records.
        schema: The table's key schema; None only without any records.
        unfinished: Records whose items may also be in moments after their time.
    """

    rows: tuple[ErasureRow, ...] = ()
    schema: KeySchema | None = None
    unfinished: tuple[ErasureRow, ...] = ()

    @cached_property
    def _matcher(self) -> Matcher[ErasureRow]:
        return Matcher((row.keys, row) for row in self.rows)

    @cached_property
    def _unfinished(self) -> Matcher[ErasureRow]:
        return Matcher((row.keys, row) for row in self.unfinished)

    @cached_property
    def last_us(self) -> int:
        """The time of the last of them; 0 if there is none."""
        return max((row.at_us for row in self.rows), default=0)

    def count(self, at_us: int) -> int:
        """Return how many of them apply to a moment."""
        return sum(at_us <= row.at_us for row in self.rows)

    def until_us(self, key: Mapping[str, AttributeValue]) -> int:
        """Return the time up to which an item with these key attributes is erased; 0 if it never was."""
        return max((row.at_us for row in self._matching(key)), default=0)

    def _matching(self, key: Mapping[str, AttributeValue]) -> list[ErasureRow]:
        if self.schema is None:
            return []
        return self._matcher.matching(key[self.schema.partition_name])

    def why_unknown(self, key: Mapping[str, AttributeValue], at_us: int) -> str:
        """Return why a moment's item with this key may be erased or a later write; empty if that is known."""
        rows = [row for row in self._matching(key) if at_us <= row.at_us]
        if rows or self.schema is None:
            return _repeated(rows[0]) if rows and all(is_unsure(row, at_us) for row in rows) else ""
        if rows := self._unfinished.matching(key[self.schema.partition_name]):
            return f"the items under the keys of the erasure {rows[0].erasure_id}, until that has ended"
        return ""

    def unknown(self, items: Iterable[ArchivedItem], at_us: int) -> list[str]:
        """Return each `why_unknown` of a moment's items once."""
        if self.schema is None or not any(is_unsure(row, at_us) for row in self.rows):
            return []
        keys = (open_item(item.body, (self.schema.partition_name,)) for item in items)
        return sorted({self.why_unknown(key, at_us) for key in keys} - {""})

    def sort_out(
        self, items: Sequence[ArchivedItem], at_us: int
    ) -> tuple[list[ArchivedItem], list[ArchivedItem]]:
        """Return those of a moment's items that are kept, and those that are erased."""
        if self.schema is None:
            return list(items), []
        name = self.schema.partition_name
        kept: list[ArchivedItem] = []
        erased: list[ArchivedItem] = []
        last, chosen = None, kept
        for item in items:
            # The items of one partition key come together.
            if (value := open_item(item.body, (name,))[name]) != last:
                is_erased = any(at_us <= row.at_us for row in self._matcher.matching(value))
                last, chosen = value, erased if is_erased else kept
            chosen.append(item)
        return kept, erased

    def differences(
        self, found: Iterable[Difference], since_us: int, until_us: int, *, tells_deletions: bool
    ) -> list[Difference]:
        """Return a period's differences as if the erased items had never been there.

        With `tells_deletions`, an erased item that the period has deleted remains, with only its key attributes as
        the old item. Whoever keeps a copy of the table by such differences would otherwise keep the item.

        An old item from while an erasure ran may be a later write. It is left out too, but as `unproven`, so that a
        rewind does not delete what has taken its place.

        Raises:
            Unknown: An old or a new item may be an erased one or a later write.
        """
        kept = []
        for each in found:
            body = each.new or each.old or each.any_body
            if body is None or self.schema is None:
                kept.append(each)
                continue
            attributes = open_item(body, (self.schema.partition_name,))
            rows = self._matching(attributes)
            erased_us = max((row.at_us for row in rows), default=0)
            had_item = each.old is not None or each.unproven is not None
            if had_item and (reason := self.why_unknown(attributes, since_us)):
                raise Unknown(reason)
            is_left_out = each.new is not None and until_us <= erased_us
            if is_left_out and (reason := self.why_unknown(attributes, until_us)):
                raise Unknown(reason)
            if since_us > erased_us:
                kept.append(each)
            elif each.new is not None and until_us > erased_us:
                added = Difference(each.key, None, each.new, each.time_us)
                was_asked = all(0 < row.asked_us < since_us for row in rows)
                if was_asked and had_item:
                    added = added._replace(unproven=each.unproven or "", any_body=each.new)
                kept.append(added)
            elif each.new is None and tells_deletions:
                key = encode_item(key_of(self.schema, decode_item(body)))
                kept.append(Difference(each.key, key, None, each.time_us))
        return kept


NOTHING_ERASED: Final = Erased()
