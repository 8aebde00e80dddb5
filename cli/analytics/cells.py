"""Turns items into the cells of the columns that `columns.py` has chosen. Nothing of an item is lost. Pure.

A null in Parquet stands for an absent attribute and for NULL, and JSON has no sets, binaries or long numbers. So
`TYPES_COLUMN` has JSON in the shape of the item, with the type of each value that its cell does not tell:

    {"coupon": "NULL", "notes": {"photo": "B", "lines": {"2": "N"}}}

Its names are those of the item, and the places in a list, from 0. It is null if the cells tell everything.
"""

from binascii import a2b_base64
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Container, Mapping, Sequence
from itertools import accumulate, chain
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from cli.analytics.columns import EXTRA_COLUMN, TYPES_COLUMN, Column, Form, Layout
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item

JSON_DIGITS_MAX: Final = 15
"""A number with more digits is a string in JSON. DuckDB, as most readers, would round it to floating point."""

_Types: TypeAlias = dict[str, Any]
_encode: Final = msgspec.json.Encoder().encode


class Cells(NamedTuple):
    """The cells of a column, of a field or of the elements of lists.

    Attributes:
        values: None for null. Numbers are text. For a struct or list, only whether it is None counts.
        fields: Those of structs by their names in Parquet: the places of the structs that have one, and its cells.
        elements: Those of all lists, one after another.
        offsets: Where each list begins among them, and where the last ends.
    """

    values: Sequence[Any]
    fields: Mapping[str, tuple[Sequence[int], "Cells"]] = {}
    elements: "Cells | None" = None
    offsets: Sequence[int] = ()


def cells_of(items: Sequence[Item], layout: Layout, only: Container[str] | None = None) -> Cells:
    """Return normal items as structs. With `only`, they have just the columns of those attributes."""
    columns = {name: each for name, each in layout.columns.items() if only is None or name in only}
    types: dict[int, _Types] = {}
    fields = _fields(items, columns, types)
    if only is None:
        if layout.extra:
            extras = [_extra(item, columns, types, row) for row, item in enumerate(items)]
            fields[EXTRA_COLUMN] = range(len(items)), Cells(extras)
        told = _in_order(types, items)
        rows = sorted(told)
        fields[TYPES_COLUMN] = rows, Cells([_encode(told[row]) for row in rows])
    return Cells(items, fields)


def _extra(item: Item, columns: Container[str], types: dict[int, _Types], row: int) -> bytes | None:
    told = types.setdefault(row, {})
    extra = {name: _plain(each, told, name) for name, each in item.items() if name not in columns}
    return _encode(extra) if extra else None


def _cells(values: Sequence[AttributeValue], column: Column) -> tuple[Cells, dict[int, Any]]:
    """Return values as their column stores them, and by their places what that does not tell."""
    types: dict[int, Any] = {at: "NULL" for at, each in enumerate(values) if "NULL" in each}
    if column.form is Form.JSON:
        texts = [
            None if at in types else _encode(_plain(each, types, at))
            for at, each in enumerate(values)
        ]
        return Cells(texts), types
    kind = column.kinds[0] if column.kinds else ""
    contents: list[Any] = [each.get(kind) for each in values]
    if kind == "M":
        inner: dict[int, _Types] = {}
        fields = _fields(contents, column.fields, inner)
        return Cells(contents, fields), types | _in_order(inner, contents)
    if column.element is None:
        return _scalars(contents, column), types
    offsets = [0, *accumulate([len(each or ()) for each in contents])]
    members = list(chain.from_iterable(filter(None, contents)))
    if kind != "L":
        return Cells(contents, {}, _scalars(members, column.element), offsets), types
    elements, of_elements = _cells(members, column.element)
    for place in sorted(of_elements):
        at = bisect_right(offsets, place) - 1
        types.setdefault(at, {})[str(place - offsets[at])] = of_elements[place]
    return Cells(contents, {}, elements, offsets), types


def _scalars(contents: list[Any], column: Column) -> Cells:
    if column.form is Form.BINARY:
        return Cells([None if each is None else a2b_base64(each) for each in contents])
    return Cells(contents)


def _fields(
    maps: Sequence[Any], columns: Mapping[str, Column], types: dict[int, _Types]
) -> dict[str, tuple[Sequence[int], Cells]]:
    """Return the members of maps, which may be None. What the cells do not tell is put into `types`."""
    places_of = defaultdict(list)
    for at, members in enumerate(maps):
        for name in members or ():
            places_of[name].append(at)
    fields: dict[str, tuple[Sequence[int], Cells]] = {}
    for name in columns.keys() & places_of.keys():
        column, places = columns[name], places_of[name]
        cells, told = _cells([maps[at][name] for at in places], column)
        fields[column.name] = places, cells
        for at, kind in told.items():
            types.setdefault(places[at], {})[name] = kind
    return fields


def _in_order(types: Mapping[int, _Types], maps: Sequence[Item]) -> dict[int, _Types]:
    """Return the types of those maps that have any, each in the order of its own members."""
    return {
        at: {name: told[name] for name in maps[at] if name in told}
        for at, told in types.items()
        if told
    }


def _plain(value: AttributeValue, types: dict[Any, Any], place: str | int) -> Any:
    """Return a value for JSON, without DynamoDB's wrappers. What that does not tell is put into `types[place]`."""
    ((kind, content),) = value.items()
    if kind in ("S", "BOOL"):
        return content
    if kind == "N" and _is_short(content):
        return msgspec.Raw(content)
    inner: _Types = {}
    plain: Any
    if kind == "M":
        plain = {name: _plain(each, inner, name) for name, each in content.items()}
    elif kind == "L":
        plain = [_plain(each, inner, str(at)) for at, each in enumerate(content)]
    else:
        types[place] = kind
        if kind == "NS":
            return [msgspec.Raw(each) if _is_short(each) else each for each in content]
        return None if kind == "NULL" else content
    if inner:
        types[place] = inner
    return plain


def _is_short(number: str) -> bool:
    """Whether floating point gives a normal number back. The zeros at the end of an integer count as digits."""
    return len(number.lstrip("-0.").replace(".", "")) <= JSON_DIGITS_MAX
