"""Stores a dataclass as the attributes of an item, by the types of its fields.

A field is an attribute of the same name, so a field is never renamed, and its default never changes. A new field
needs only a default, and is left out while it has that, so an older release reads the row as it was. Readers ignore
attributes that they do not know. `tests/unit/catalog/test_frozen_rows.py` holds each layout to its stored bytes.
"""

from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields, is_dataclass
from types import NoneType, UnionType
from typing import (
    Any,
    Final,
    Generic,
    Literal,
    NamedTuple,
    TypeAlias,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec

Item: TypeAlias = dict[str, dict[str, Any]]
StoredItem: TypeAlias = Mapping[str, Mapping[str, Any]]
_T = TypeVar("_T")


def text(value: str) -> dict[str, Any]:
    """The attribute value of a text."""
    return {"S": value}


def number(value: int) -> dict[str, Any]:
    """The attribute value of a whole number."""
    return {"N": str(value)}


def integer(item: StoredItem, name: str) -> int:
    """A whole number that an item has under a name."""
    return int(item[name]["N"])


def row_version(item: StoredItem) -> int:
    """The version of the row that an item stores."""
    return integer(item, "version")


class Codec(NamedTuple):
    """Turns a field's value into an attribute value, and back."""

    write: Callable[[Any], dict[str, Any]]
    read: Callable[[Any], Any]


TEXT: Final = Codec(text, lambda value: value["S"])
NUMBER: Final = Codec(number, lambda value: int(value["N"]))
_BY_TYPE: Final = {
    str: TEXT,
    int: NUMBER,
    bool: Codec(lambda flag: {"BOOL": flag}, lambda value: value["BOOL"]),
    bytes: Codec(lambda data: {"B": b64encode(data).decode()}, lambda value: b64decode(value["B"])),
}


def as_text(write: Callable[[Any], str], read: Callable[[str], Any]) -> Codec:
    """Return the codec of a value that is stored as a text."""
    return Codec(lambda value: text(write(value)), lambda value: read(value["S"]))


def as_json(kind: Any) -> Codec:
    """Return the codec of a value that is stored as a text of JSON."""

    def read(stored: str) -> Any:
        try:
            return msgspec.json.decode(stored, type=kind)
        except msgspec.MsgspecError as error:
            raise ValueError(str(error)) from error

    return as_text(lambda value: msgspec.json.encode(value).decode(), read)


def list_of(each: Codec) -> Codec:
    """Return the codec of a tuple."""
    return Codec(
        lambda values: {"L": list(map(each.write, values))},
        lambda value: tuple(map(each.read, value["L"])),
    )


def map_of(each: Codec) -> Codec:
    """Return the codec of pairs of names and values, which are read in the order of the names."""
    return Codec(
        lambda pairs: {"M": {name: each.write(value) for name, value in pairs}},
        lambda value: tuple((name, each.read(value["M"][name])) for name in sorted(value["M"])),
    )


def codec_of(hint: Any) -> Codec:
    """Return the codec that follows from a type. It fails for a type that does not say how it is stored."""
    origin, members = get_origin(hint), set(get_args(hint)) - {NoneType, ...}
    if origin is Literal:
        (hint,) = set(map(type, members))
    elif origin in (Union, UnionType):
        (member,) = members
        return codec_of(member)
    elif origin is tuple:
        (member,) = members
        each = list_of(codec_of(member))
        return each if ... in get_args(hint) else _of_length(each, len(get_args(hint)))
    elif isinstance(hint, type) and is_dataclass(hint):
        return Layout(hint).codec
    return _BY_TYPE[hint]


def _of_length(codec: Codec, length: int) -> Codec:
    def read(value: Any) -> Any:
        if len(value["L"]) != length:
            raise ValueError(f"a list lacks its {length} members")
        return codec.read(value)

    return Codec(codec.write, read)


_Run: TypeAlias = list[tuple[str, str | None]]
"""Fields in their stored order. Each has the field that must be set for it to be stored, or None."""


def always(names: str) -> _Run:
    """Name fields that are stored even at their defaults. An item without one of them is damaged."""
    return [(name, None) for name in names.split()]


def if_set(names: str) -> _Run:
    """Name fields that are left out while they have their defaults."""
    return [(name, name) for name in names.split()]


def together(names: str) -> _Run:
    """Name fields that are all left out while the first has its default."""
    return [(name, names.split()[0]) for name in names.split()]


class Layout(Generic[_T]):
    """The attributes of one dataclass.

    Attributes:
        codec: Stores the dataclass inside another, as a map.
    """

    def __init__(
        self,
        kind: type[_T],
        *parts: _Run | Callable[[_T], Item],
        **special: Codec | Callable[[StoredItem], Any],
    ) -> None:
        """Create it.

        Args:
            kind: The dataclass.
            parts: The attributes in their stored order: fields, or a function that returns further attributes. All
                other fields follow as they are declared, `if_set` if they have a default and else `always`.
            special: The codec of a field whose type does not say how it is stored. Or, for a field that is no
                attribute of this layout, the function that finds it in the item.
        """
        hints = get_type_hints(kind)
        defaults = {each.name: each.default for each in fields(kind)}  # type: ignore[arg-type]
        codecs = {name: each for name, each in special.items() if isinstance(each, Codec)}
        self._finders = {n: each for n, each in special.items() if not isinstance(each, Codec)}
        named = {name for part in parts if not callable(part) for name, _ in part}
        rest = [
            (name, None if default is MISSING else name)
            for name, default in defaults.items()
            if name not in named and name not in self._finders
        ]
        self._kind = kind
        self._writers: list[Callable[[_T], Item]] = []
        self._readers: list[tuple[str, Callable[[Any], Any], bool]] = []
        for part in (*parts, rest):
            if callable(part):
                self._writers.append(part)
                continue
            codecs |= {name: codec_of(hints[name]) for name, _ in part if name not in codecs}
            self._writers.append(_writer(part, codecs, defaults))
            self._readers += [(name, codecs[name].read, needs is None) for name, needs in part]
        self.codec = Codec(lambda row: {"M": self.attributes(row)}, lambda m: self.parse(m["M"]))

    def attributes(self, row: _T) -> Item:
        """Return the attributes of a value."""
        item: Item = {}
        for write in self._writers:
            item |= write(row)
        return item

    def parse(self, item: StoredItem) -> _T:
        """Return the value that has these attributes. Damage raises `KeyError`, `TypeError` or `ValueError`."""
        values = {
            name: read(item[name])
            for name, read, is_required in self._readers
            if is_required or name in item
        }
        return self._kind(**values, **{name: find(item) for name, find in self._finders.items()})


def _writer(
    run: _Run, codecs: Mapping[str, Codec], defaults: Mapping[str, Any]
) -> Callable[[Any], Item]:
    return lambda row: {
        name: codecs[name].write(getattr(row, name))
        for name, needs in run
        if needs is None or getattr(row, needs) != defaults[needs]
    }
