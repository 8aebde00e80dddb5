"""Reads records of Ion: `{Item: {...}}`, one after another or all in one list."""

from collections.abc import Iterator
from typing import Any

from datamodel.files.encodings import not_utf8
from datamodel.files.ion.binary import VERSION_MARK, BinaryIon
from datamodel.files.ion.text import TextIon
from datamodel.files.ion.values import IS_JSON, NotIon, NoValue, Symbols, is_dynamodb_json
from datamodel.files.records import (
    EXPECTED_ITEM,
    TOO_LONG,
    UNEXPECTED_TOKEN,
    Entry,
    Fault,
    Parser,
    Unreadable,
    entry_of,
    shown,
)
from datamodel.items.attribute_values import AttributeValue


class IonParser(Parser):
    """A `Parser` of Ion. The first bytes tell text from binary."""

    def __init__(self, is_bulk_put: bool) -> None:
        self._is_bulk_put = is_bulk_put
        self._symbols = Symbols()
        self._encoding: TextIon | BinaryIon | None = None
        self._index = 0

    def feed(self, data: bytes, is_last: bool) -> Iterator[Entry]:
        """See `Parser`."""
        if self._encoding is None:
            self._encoding = (BinaryIon if data.startswith(VERSION_MARK) else TextIon)(
                self._symbols
            )
        line = 0
        try:
            for line, span in self._encoding.spans(data, is_last):
                if span is None:
                    entry: Entry | None = Fault(self._index, line, TOO_LONG)
                else:
                    entry = self._entry(self._encoding, span, line)
                if entry is not None:
                    yield entry
                    self._index += 1
        except NotIon as error:
            raise Unreadable(
                f"{UNEXPECTED_TOKEN} The record is not valid Ion: {error}.", line
            ) from None
        except UnicodeDecodeError as error:
            raise Unreadable(not_utf8(error.object[error.start]), line) from None

    def _entry(self, encoding: TextIon | BinaryIon, span: bytes, line: int) -> Entry | None:
        """Convert a span to an entry, or None if it is a symbol table."""
        try:
            value, is_table = encoding.decode(span)
        except NoValue as error:
            if len(error.path) < 2:
                raise Unreadable(f"{EXPECTED_ITEM} {error}.", line) from None
            return Fault(self._index, line, f"{error} (attribute {shown(error.path[-2])})")
        fields = value.get("M")
        if fields is None:
            raise Unreadable(EXPECTED_ITEM, line)
        if is_table:
            self._symbols.define(fields)
            return None
        if is_dynamodb_json(fields.get("Item", {}).get("M", {})):
            advice = "give InputFormat DYNAMODB_JSON, or name a seed's file .json"
            return Fault(self._index, line, f"{IS_JSON}: {advice}.")
        members = {name: _member(name, member) for name, member in fields.items()}
        return entry_of(members, self._index, line, self._is_bulk_put)


def _member(name: str, value: AttributeValue) -> Any:
    """A member of a record as DynamoDB JSON has it."""
    ((kind, content),) = value.items()
    if kind == "M" and name == "ExpressionAttributeNames":
        return {placeholder: each.get("S", each) for placeholder, each in content.items()}
    return content if kind in ("M", "S") else [value]
