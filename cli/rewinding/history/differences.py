"""Finds what differs between two items. Pure. The console's `logic/differences.js` follows the same rules."""

import json
import re
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Final, Literal, NamedTuple

from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item, comparable_item

_SETS: Final = ("SS", "NS", "BS")
_PLAIN_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


class Difference(NamedTuple):
    """One place at which two items differ.

    Attributes:
        path: Such as `address.lines[0]`. A name with other characters than those of an identifier is quoted.
        change: What happened there. A set that has lost and gained members has two differences.
        old: The value that is gone, or the members that are; None if something was added.
        new: The new value or members; None if something was removed.
    """

    path: str
    change: Literal["added", "removed", "changed", "members_added", "members_removed"]
    old: AttributeValue | None
    new: AttributeValue | None


def differences(old: Item | None, new: Item | None) -> list[Difference]:
    """Return the differences of two normal items, in the order of names. An absent item has no attributes."""
    return list(_of_maps("", old or {}, new or {}))


def _of_maps(prefix: str, old: Item, new: Item) -> Iterator[Difference]:
    for name in sorted(old.keys() | new.keys()):
        step = name if _PLAIN_NAME.fullmatch(name) else json.dumps(name, ensure_ascii=False)
        yield from _of_values(prefix + step, old.get(name), new.get(name))


def _of_values(
    path: str, old: AttributeValue | None, new: AttributeValue | None
) -> Iterator[Difference]:
    if old is None or new is None:
        yield Difference(path, "added" if old is None else "removed", old, new)
        return
    (kind,) = old
    if kind not in new or kind not in ("M", "L", *_SETS):
        if old != new:
            yield Difference(path, "changed", old, new)
    elif kind == "M":
        yield from _of_maps(f"{path}.", old[kind], new[kind])
    elif kind == "L":
        yield from _of_lists(path, old[kind], new[kind])
    else:
        if gone := sorted(set(old[kind]) - set(new[kind])):
            yield Difference(path, "members_removed", {kind: gone}, None)
        if added := sorted(set(new[kind]) - set(old[kind])):
            yield Difference(path, "members_added", None, {kind: added})


def _of_lists(
    path: str, old: Sequence[AttributeValue], new: Sequence[AttributeValue]
) -> Iterator[Difference]:
    """Compare by position, without what both begin and end with. So one inserted element is one difference."""
    shorter, first, last = min(len(old), len(new)), 0, 0
    while first < shorter and _are_equal(old[first], new[first]):
        first += 1
    while first + last < shorter and _are_equal(old[-1 - last], new[-1 - last]):
        last += 1
    pairs = zip_longest(old[first : len(old) - last], new[first : len(new) - last])
    for place, pair in enumerate(pairs, first):
        yield from _of_values(f"{path}[{place}]", *pair)


def _are_equal(one: AttributeValue, other: AttributeValue) -> bool:
    return one == other or comparable_item({"": one}) == comparable_item({"": other})
