"""Turns the items of a file into DynamoDB JSON. Pure.

A key is never a map. So a plain item has a string or a number at its top, and one in DynamoDB JSON has none.
NoSQL Workbench is an exception: it saves whatever JSON was typed into a map or a list.
"""

import base64
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, TypeAlias

from cli.templates.contents import Note
from cli.templates.errors import SeedError
from cli.templates.places import Place, Start
from cli.templates.values import ExactFloat, kind_of, text_of
from datamodel.errors import DynamoDBError
from datamodel.items.attribute_values import TYPES, normalise_value
from datamodel.items.items import normalise_item
from datamodel.plurals import counted

FoundItem: TypeAlias = tuple[Place, Any]
"""An item's place, and its decoded JSON."""

_TYPE_NAMES: Final = {name: name for name in TYPES} | {
    # As AWS Data Pipeline and Amazon EMR write them.
    **{name[0].lower() + name[1:]: name for name in TYPES},
    "nULLValue": "NULL",
}
_NEEDS_TYPE: Final = 'needs a type, as in {"S": "a"} or {"N": "1"}'


def is_typed(value: Any) -> bool:
    """Whether a value has the form of DynamoDB JSON."""
    return isinstance(value, dict) and bool(value) and value.keys() <= _TYPE_NAMES.keys()


def typed_items(items: Sequence[FoundItem], warn: Callable[[str], None]) -> Iterator[FoundItem]:
    """The items of one file in DynamoDB JSON. The first decides whether all are plain. Raises `SeedError`."""
    is_plain = bool(items) and _untyped_name(*items[0]) is not None
    dropped: dict[str, Place] = {}
    for place, item in items:
        untyped = _untyped_name(place, item)
        if untyped is not None and not is_plain:
            raise SeedError(
                place / untyped,
                f"{untyped!r} {_NEEDS_TYPE}, since the first item of the file is in DynamoDB JSON",
            )
        if untyped is None and is_plain and any(map(is_typed, item.values())):
            problem = "the item is in DynamoDB JSON, but the first item of the file is plain JSON"
            raise SeedError(place, problem)
        if is_plain and any(map(is_typed, item.values())):
            place = Place(place, (), f" (plain JSON, since {untyped!r} has no type)")
        try:
            if is_plain:
                item = {name: _from_plain(value) for name, value in item.items()}
            normal = _checked(item, place, is_plain=is_plain)
            if normal is not item and not is_plain:
                _find_dropped(item, normal, place, dropped)
        except (RecursionError, UnicodeError) as error:
            raise SeedError(place, error) from error
        yield place, normal
    for name, place in dropped.items():
        warn(f"{place}: {name!r} is no type, and is left out wherever it stands beside one")


def model_items(items: Sequence[FoundItem], warn: Callable[[str], None]) -> Iterator[FoundItem]:
    """A model's items in DynamoDB JSON, where each value may lack its type. Raises `SeedError`."""
    mended: list[Place] = []

    def typed(value: Any, place: Place, *, is_top: bool = False) -> Any:
        match value:
            case dict() if _is_valid(value):
                return value
            case {"M": {"M": dict()} as inner} | {"L": {"L": list()} as inner} if (
                len(value) == len(inner) == 1
            ):
                mended.append(place)
                return typed(inner, place.within(*value))
            case {"M": dict(members)} if len(value) == 1:
                return {"M": {k: typed(v, place.within("M") / k) for k, v in members.items()}}
            case {"L": list(listed)} if len(value) == 1:
                return {"L": [typed(v, place.within("L") / k) for k, v in enumerate(listed)]}
            # A mistake in a typed value is not taken for a map. `typed_items` names it.
            case dict() if (is_top or len(value) == 1) and not value.keys().isdisjoint(TYPES):
                return value
            case dict() if len(value) == 1 and (name := min(value)).upper() in TYPES:
                problem = (
                    f"{name!r} may be the type {name.upper()} or a member of a map: write the types"
                )
                raise SeedError(place, problem)
            case _:
                mended.append(place)
                if isinstance(value, dict):
                    return {"M": {k: typed(v, place / k) for k, v in value.items()}}
                if isinstance(value, list):
                    return {"L": [typed(v, place / k) for k, v in enumerate(value)]}
                return _from_plain(value)

    for place, item in items:
        if _untyped_name(place, item) is None or any(map(is_typed, item.values())):
            try:
                item = {
                    name: typed(value, place / name, is_top=True) for name, value in item.items()
                }
            except RecursionError as error:
                raise SeedError(place, error) from error
        yield from typed_items([(place, item)], warn)
    if mended:
        count = counted(len(mended), "value")
        how = "a value without a type is read as plain JSON, and a doubled M or L as one"
        warn(Note(f"{mended[0]}: this is no DynamoDB JSON: {how} ({count} in this table)"))


def _is_valid(value: dict[str, Any]) -> bool:
    """Whether a value is DynamoDB JSON, with no member that DynamoDB would pass over."""
    dropped: dict[str, Place] = {}
    try:
        _find_dropped({"": value}, {"": normalise_value(value)[0]}, Start(""), dropped)
    except (DynamoDBError, UnicodeError):
        return False
    return not dropped


def _untyped_name(place: Place, item: Any) -> str | None:
    if not isinstance(item, dict):
        raise SeedError(place, f"an item must be a JSON object, not {kind_of(item)}")
    return next((name for name, value in item.items() if not isinstance(value, dict)), None)


def _from_plain(value: Any) -> dict[str, Any]:
    match value:
        case str():
            return {"S": value}
        case bool():
            return {"BOOL": value}
        case int():
            return {"N": str(value)}
        case ExactFloat():
            return {"N": value.text}
        case float():
            return {"N": value}  # NaN or Infinity, which `_fault` names
        case list():
            return {"L": [_from_plain(each) for each in value]}
        case dict():
            return {"M": {name: _from_plain(each) for name, each in value.items()}}
        case _:
            return {"NULL": True}


def _checked(item: dict[str, Any], place: Place, *, is_plain: bool) -> dict[str, Any]:
    try:
        return normalise_item(item)[0]
    except (DynamoDBError, UnicodeError):
        item = {name: _from_dialect(value) for name, value in item.items()}
    try:
        return normalise_item(item)[0]
    except (DynamoDBError, UnicodeError) as error:
        raise _fault(item, place, is_plain) or SeedError(place, _reason(error)) from None


def _members(content: Any) -> Iterator[tuple[Any, Any]]:
    """The steps and values of a map's or a list's content; none for anything else."""
    if isinstance(content, dict):
        return iter(content.items())
    return enumerate(content if isinstance(content, list) else ())


def _fault(content: Any, place: Place, is_plain: bool) -> SeedError | None:
    """The error for the innermost wrong value of an item, a map or a list; None if each is right by itself."""
    for step, value in _members(content):
        try:
            normalise_value(value)
        except (DynamoDBError, UnicodeError) as error:
            at = place / step
            match value:
                case {"M": dict(inner)} | {"L": list(inner)} if len(value) == 1:
                    found = _fault(inner, at if is_plain else at.within(*value), is_plain)
                    return found or SeedError(at, _reason(error))
                case {"N": float()}:
                    return SeedError(at, "DynamoDB has no NaN and no Infinity")
                case dict() if not value.keys().isdisjoint(TYPES):
                    return SeedError(at, _reason(error))
                case _:
                    return SeedError(at, f"{kind_of(value)} {_NEEDS_TYPE}")
    return None


def _reason(error: Exception) -> str:
    return str(error.message if isinstance(error, DynamoDBError) else error)


def _find_dropped(content: Any, normal: Any, place: Place, found: dict[str, Place]) -> None:
    """Note the first place of each member that stands beside a type. DynamoDB passes over those."""
    for step, value in _members(content):
        if value is (kept := normal[step]):
            continue
        for name, inner in value.items():
            if (kind := _TYPE_NAMES.get(name)) not in kept:
                if inner is not None:
                    found.setdefault(name, place / step)
            elif kind in ("M", "L"):
                _find_dropped(inner, kept[kind], (place / step).within(name), found)


def _from_dialect(value: Any) -> Any:
    """DynamoDB JSON as dump tools write it, in AWS's spelling. Anything else is left to be refused."""
    if not is_typed(value) or len(value) > 1:
        return value
    ((name, content),) = value.items()
    match kind := _TYPE_NAMES[name], content:
        case "M", dict():
            content = {key: _from_dialect(each) for key, each in content.items()}
        case "L", list():
            content = [_from_dialect(each) for each in content]
        case "BS", list():
            content = [_from_buffer(each) for each in content]
        case "NS", list():
            content = [_from_number(each) for each in content]
        case "N", _:
            content = _from_number(content)
        case "B", _:
            content = _from_buffer(content)
        case _:
            pass
    return {kind: content}


def _from_number(content: Any) -> Any:
    """The text of a number that lacks its quotes."""
    return text_of(content) if type(content) in (int, ExactFloat) else content


def _from_buffer(content: Any) -> Any:
    """Base64 for what JavaScript's `JSON.stringify` makes of a Buffer or a Uint8Array."""
    match content:
        case {"type": "Buffer", "data": list(numbers)}:
            pass
        case dict():
            numbers = [content.get(str(at)) for at in range(len(content))]
        case _:
            return content
    if all(type(each) is int and 0 <= each < 256 for each in numbers):
        return base64.b64encode(bytes(numbers)).decode()
    return content
