"""Turns an item into a row of the columns that `columns.py` has chosen. Nothing of the item is lost. Pure.

A null in Parquet stands for an absent attribute and for NULL, and JSON has no sets, binaries or long numbers. So
`TYPES_COLUMN` has JSON in the shape of the item, with the type of each value that its cell does not tell:

    {"coupon": "NULL", "notes": {"photo": "B", "lines": {"2": "N"}}}

Its names are those of the item, and the places in a list, from 0. It is null if the cells tell everything.
"""

from binascii import a2b_base64
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final, TypeAlias

import msgspec

from cli.analytics.columns import EXTRA_COLUMN, TYPES_COLUMN, Column, Form, Layout
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item

JSON_DIGITS_MAX: Final = 15
"""A number with more digits is a string in JSON. DuckDB, as most readers, would round it to floating point."""

_Types: TypeAlias = dict[str, Any]
_SCALARS: Final[Mapping[Form, Callable[[Any], Any]]] = {
    Form.TEXT: str,
    Form.INTEGER: int,
    Form.DECIMAL: Decimal,
    Form.BINARY: a2b_base64,
    Form.BOOLEAN: bool,
}
_encode: Final = msgspec.json.Encoder().encode


def row_of(item: Item, layout: Layout) -> dict[str, Any]:
    """Return the cells of a normal item by the names of their columns. Null cells may be missing."""
    row: dict[str, Any] = {}
    extra: dict[str, Any] = {}
    types: _Types = {}
    columns = layout.columns
    for name, value in item.items():
        if (column := columns.get(name)) is not None:
            row[column.name] = _cell(value, column, types, name)
        else:
            extra[name] = _plain(value, types, name)
    if extra:
        row[EXTRA_COLUMN] = _encode(extra)
    if types:
        row[TYPES_COLUMN] = _encode(types)
    return row


def _cell(value: AttributeValue, column: Column, types: _Types, place: str) -> Any:
    """Return a value as its column stores it. What that does not tell is put into `types[place]`."""
    ((kind, content),) = value.items()
    if kind == "NULL":
        types[place] = kind
        return None
    if kind == "S" and column.form is Form.TEXT:
        return content
    if column.form is Form.JSON:
        return _encode(_plain(value, types, place))
    inner: _Types = {}
    cell: Any
    if kind == "M":
        fields = column.fields
        cell = {
            fields[name].name: _cell(each, fields[name], inner, name)
            for name, each in content.items()
        }
    elif (element := column.element) is None:
        return _SCALARS[column.form](content)
    elif kind == "L":
        cell = [_cell(each, element, inner, str(at)) for at, each in enumerate(content)]
    else:
        return list(map(_SCALARS[element.form], content))
    if inner:
        types[place] = inner
    return cell


def _plain(value: AttributeValue, types: _Types, place: str) -> Any:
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
