"""How notes and refusals name times and lists of things."""

from collections.abc import Iterable
from typing import Final

from datamodel.formatting import iso_time_ms

NAMES_SHOWN_MAX: Final = 10
"""Maximum names that one sentence lists. The others are only counted."""


def some(names: Iterable[str]) -> str:
    """Return the first names in order, with commas, and how many more there are."""
    ordered = sorted(set(names))
    more = len(ordered) - NAMES_SHOWN_MAX
    return ", ".join(ordered[:NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")


def time_text(at_ms: int) -> str:
    """Return a time as ISO 8601 in UTC, with milliseconds if it has any. Commands take this form."""
    return iso_time_ms(at_ms).replace(".000Z", "Z")
