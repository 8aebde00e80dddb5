"""The mark of a staging table: which table it is a copy of, and whether its items are masked.

It is the tag `TAG`, whose value has four words: `VERSION`, `masked` or `unmasked`, the source's id and the
table's own. A fifth is `Mark.masked_ms`, unless that is 0. Tags travel with copies and restores, so a mark with
another table's id counts for nothing. Only commands look at it, never the API.
"""

from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple

TAG: Final = "quorate:copy-of"
VERSION: Final = "1"
NOT_YET_MS: Final = 1 << 62
"""The `Mark.masked_ms` of a table whose unmasked items are still being replaced."""


class Mark(NamedTuple):
    """What a table remembers. It counts as masked once a function has filled it, whatever that function does.

    A masked copy may have had unmasked items before the time `masked_ms`.
    """

    source_id: str
    is_masked: bool
    masked_ms: int = 0


class NewerMark(Exception):
    """A mark has another version, which is the text."""


def mark_in(value: str, own_ids: AbstractSet[str]) -> Mark | None:
    """Return the mark in a tag's value, if it is that of the table that has had these ids. Raises `NewerMark`."""
    words = value.split()
    if own_ids.isdisjoint(words[3:]):
        return None
    if words[0] != VERSION:
        raise NewerMark(words[0])
    masked_ms = words[4] if words[4:] else "0"
    return Mark(
        words[2], words[1] != "unmasked", int(masked_ms) if masked_ms.isdecimal() else NOT_YET_MS
    )


def tag_value(mark: Mark, own_id: str) -> str:
    """Return the value of the tag that gives a table a mark."""
    kind = "masked" if mark.is_masked else "unmasked"
    return f"{VERSION} {kind} {mark.source_id} {own_id} {mark.masked_ms or ''}".rstrip()
