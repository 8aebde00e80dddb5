"""Attribute values: the ten types of DynamoDB, their checks, equality, order and size.

An attribute value is a dict with one member, as in the service's JSON: `{"S": "x"}`, `{"N": "12"}`,
`{"B": "<base64>"}`, `{"M": {...}}`, `{"L": [...]}`, `{"SS": [...]}`, `{"NS": [...]}`, `{"BS": [...]}`,
`{"BOOL": True}`, `{"NULL": True}`. It is *normal* when its numbers are in normal form (`numbers.py`) and its
base64 is canonical; everything but `normalise_value` expects normal values.

What a client sent goes through `normalise_value` once, on the way in. It finds two kinds of fault: a member of
the wrong JSON type (`SerializationError`), which the service looks for in a whole request first, and a broken
rule (`ValidationError`). Nesting is bounded by `NESTING_DEPTH_MAX`, so recursion here is too.

Sources: DynamoDB developer guide, "Data types" and "Item sizes"; texts as observed on the service.
"""

from binascii import Error as Base64Error
from binascii import a2b_base64
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from typing import Any, Final, TypeAlias

from datamodel.errors import SerializationError, ValidationError
from datamodel.items.base64_text import canonical_base64
from datamodel.items.encoded_values import EncodedList, EncodedMap, EncodedMembers
from datamodel.items.numbers import measure_number, number_size, to_decimal
from datamodel.limits import ATTRIBUTE_NAME_SIZE_BYTES_MAX, NESTING_DEPTH_MAX

AttributeValue: TypeAlias = dict[str, Any]

TYPES: Final = frozenset(("S", "N", "B", "BOOL", "NULL", "M", "L", "SS", "NS", "BS"))
SET_TYPES: Final = frozenset(("SS", "NS", "BS"))

EMPTY_VALUE = (
    "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes"
)
NULL_VALUE = "The supplied Item contains a null AttributeValue"
SEVERAL_TYPES = (
    "Supplied AttributeValue has more than one datatypes set, "
    "must contain exactly one of the supported datatypes"
)
TOO_DEEP = (
    "Nesting Levels have exceeded supported limits: "
    "Attributes in the item have nested levels beyond supported limit"
)
EMPTY_NAME = "Empty attribute name"
NAME_TOO_LARGE = (
    f"Attribute name is too large, must be less than {ATTRIBUTE_NAME_SIZE_BYTES_MAX + 1} bytes"
)
_INVALID = "One or more parameter values were invalid: "

_MAP_NOT_EXPECTED = "Start of structure or map found where not expected"
_FIELD_TYPE = "Unexpected field type"
_VALUE_TYPE = "Unexpected value type in payload"

# The service reads these words, in any case, where it expects a JSON boolean.
_BOOLEAN_WORDS: Final = {
    "TRUE": True,
    "1": True,
    "YES": True,
    "T": True,
    "Y": True,
    "FALSE": False,
    "0": False,
    "NO": False,
    "F": False,
    "N": False,
}

# By the length of the padding, the characters that may precede it: those whose unused bits are zero.
_LAST_BEFORE_PADS: Final[tuple[frozenset[str], ...]] = (
    frozenset(),
    frozenset("AEIMQUYcgkosw048"),
    frozenset("AQgw"),
)


def normalise_value(raw: object, depth: int = 1) -> tuple[AttributeValue, int]:
    """Check what a client sent as an attribute value.

    Members that are unknown or null are ignored, as the service does.

    Args:
        raw: Decoded JSON.
        depth: Level of the value, 1 at the top of an item.

    Returns:
        The normal value (`raw` itself where it was normal already) and its size in bytes.

    Raises:
        SerializationError: A member has the wrong JSON type.
        ValidationError: A rule for values is broken.
    """
    if type(raw) is not dict:
        raise _not_a_value(raw)
    if len(raw) != 1:
        return _normalise_members(raw, depth)
    (kind,) = raw
    content = raw[kind]
    # The most frequent types first; text that is ASCII, as most is, has as many bytes as characters.
    if kind == "S":
        if type(content) is str:
            if content.isascii():
                return raw, len(content)
            return raw, len(content.encode())
    elif kind == "N":
        if type(content) is str:
            number, size = measure_number(content)
            return (raw if number is content else {"N": number}), size
    elif kind == "M" or kind == "L":
        if type(content) is not (dict if kind == "M" else list):
            return _normalise_encoded(raw, kind, content, depth)
        if depth >= NESTING_DEPTH_MAX and content:
            raise ValidationError(TOO_DEEP)
        members, size = normalise_nested(content, depth + 1)
        return (raw if members is content else {kind: members}), size + len(content) + 3
    elif kind == "BOOL":
        if type(content) is bool:
            return raw, 1
    elif kind == "B":
        text, size = _normal_base64(content)
        return (raw if text is content else {"B": text}), size
    return _normalise_other(raw, kind, content)


def normalise_operand(raw: object) -> tuple[AttributeValue, int]:
    """Check a value of an expression or a condition like `normalise_value`.

    It may have one level more than can be stored, unless a list or map stands there.
    """
    try:
        return normalise_value(raw)
    except ValidationError as error:
        if error.message != TOO_DEEP:
            raise
    value, size = normalise_value(raw, 0)
    if any("M" in each or "L" in each for each in _beyond_nesting_limit(value)):
        raise ValidationError(TOO_DEEP)
    return value, size


def _normalise_other(raw: AttributeValue, kind: str, content: object) -> tuple[AttributeValue, int]:
    """The rarer types, and what is no value at all."""
    if kind not in TYPES or content is None:
        raise ValidationError(EMPTY_VALUE)
    if type(content) is EncodedList:
        return raw, content.size
    if kind == "SS":
        size = _check_string_set(content)
        return _with_members_in_order(raw, kind, content), size
    if kind == "NS":
        return _normalise_number_set(raw, content)
    if kind == "BS":
        members, size = _normal_binary_set(content)
        members = in_order(kind, members)
        return (raw if members == content else {"BS": members}), size
    if kind == "NULL":
        if not read_boolean(content):
            raise ValidationError(
                _INVALID + "Null attribute value types must have the value of true"
            )
        return (raw if content is True else {"NULL": True}), 1
    if kind == "BOOL":
        return {"BOOL": read_boolean(content)}, 1
    raise _not_a_string(content)


def _normalise_members(raw: dict[Any, Any], depth: int) -> tuple[AttributeValue, int]:
    """A value with none or several members: fine when exactly one of them counts."""
    members = {
        kind: content for kind, content in raw.items() if kind in TYPES and content is not None
    }
    if not members:
        raise ValidationError(EMPTY_VALUE)
    if len(members) == 1:
        return normalise_value(members, depth)
    # The service reports a fault of a single member before the fault of having several.
    for kind, content in members.items():
        normalise_value({kind: content}, depth)
    raise ValidationError(SEVERAL_TYPES)


def normalise_nested(content: Any, depth: int) -> tuple[Any, int]:
    """Check the values of a list or dict, which stand at `depth`, and then its names. Raises as `normalise_value`.

    Returns:
        The normal list or dict (`content` itself if it was normal already), and the size of its values and names.
    """
    normal, size = content, 0
    is_map = type(content) is dict
    for place, member in content.items() if is_map else enumerate(content):
        # Most values are strings and numbers, and a call costs more than their check.
        if type(member) is dict and len(member) == 1:
            if "S" in member:
                text = member["S"]
                if type(text) is str and text.isascii():
                    size += len(text)
                    continue
            elif "N" in member and type(text := member["N"]) is str:
                number, value_bytes = measure_number(text)
                size += value_bytes
                if number is not text:
                    if normal is content:
                        normal = content.copy()
                    normal[place] = {"N": number}
                continue
        elif member is None and is_map:
            raise null_attribute(str(place))
        value, value_bytes = normalise_value(member, depth)
        size += value_bytes
        if value is not member:
            if normal is content:
                normal = content.copy()
            normal[place] = value
    if is_map:
        names = "".join(content)
        names_bytes = len(names) if names.isascii() else len(names.encode())
        if names_bytes > ATTRIBUTE_NAME_SIZE_BYTES_MAX:
            check_name_sizes(content)
        if "" in content:
            raise ValidationError(EMPTY_NAME)
        size += names_bytes
    return normal, size


def _normalise_encoded(
    raw: AttributeValue, kind: str, content: object, depth: int
) -> tuple[AttributeValue, int]:
    """Return a list or map that was checked already, and refuse anything else in its place."""
    if content is None:
        raise ValidationError(EMPTY_VALUE)
    if kind == "M" and type(content) is not EncodedMap:
        raise json_map_error(content)
    if kind == "L" and type(content) is not EncodedList:
        raise _not_a_list(content)
    assert isinstance(content, EncodedMembers)
    if depth <= 1:
        return raw, content.size
    return normalise_value(
        {kind: content.decoded}, depth
    )  # inside another value it might nest too deep


def is_name_too_large(name: str) -> bool:
    """Whether an attribute's name has more than 65,535 bytes."""
    # No character is more than 4 bytes.
    return (
        len(name) * 4 > ATTRIBUTE_NAME_SIZE_BYTES_MAX
        and len(name.encode()) > ATTRIBUTE_NAME_SIZE_BYTES_MAX
    )


def check_name_sizes(names: Iterable[str]) -> None:
    """Check the sizes of names of attributes that are not keys, and of members of maps.

    Raises:
        ValidationError: One is longer than 65,535 bytes.
    """
    if any(map(is_name_too_large, names)):
        raise ValidationError(NAME_TOO_LARGE)


ORDER_KEYS: Final[dict[str, Callable[[str], Any] | None]] = {
    "SS": None,  # code points, whose order is that of their UTF-8
    "NS": to_decimal,
    "BS": a2b_base64,
}
"""The sort key of a set's members, by the type of the set."""


def in_order(kind: str, members: Iterable[str]) -> list[str]:
    """Members of a set as the service returns them: strings and binaries by bytes, numbers by value.

    Args:
        kind: SS, NS or BS.
        members: Normal, each once.
    """
    return sorted(members, key=ORDER_KEYS[kind])


def _with_members_in_order(raw: AttributeValue, kind: str, content: Any) -> AttributeValue:
    ordered = in_order(kind, content)
    return raw if ordered == content else {kind: ordered}


def _check_string_set(content: object) -> int:
    if type(content) is not list:
        raise _not_a_list(content)
    if not content:
        raise ValidationError(_INVALID + "An string set  may not be empty")
    size = 0
    for member in content:
        if type(member) is not str:
            if member is None:
                raise ValidationError(
                    _INVALID + "An string set may not have a null string as a member"
                )
            raise _not_a_string(member)
        size += len(member) if member.isascii() else len(member.encode())
    if len(set(content)) != len(content):
        quoted = ", ".join(f'"{member}"' for member in _up_to_repeat_in_order("SS", content))
        raise ValidationError(
            f"{_INVALID}Input collection [{', '.join(content)}] contains duplicates.",
            newer=f"{_INVALID}Input collection [{quoted}] contains duplicates.",
        )
    return size


def _normalise_number_set(raw: AttributeValue, content: object) -> tuple[AttributeValue, int]:
    if type(content) is not list:
        raise _not_a_list(content)
    if not content:
        raise ValidationError(_INVALID + "An number set  may not be empty")
    size = 0
    numbers = []
    for member in content:
        if type(member) is not str:
            if member is None:
                raise ValidationError(_INVALID + "Numeric sets may not contain null")
            raise _not_a_string(member)
        number, number_bytes = measure_number(member)
        size += number_bytes
        numbers.append(number)
    if len(set(numbers)) != len(numbers):
        raise ValidationError(
            "Input collection contains duplicates",
            newer=f"{_INVALID}Input collection contains duplicates.",
        )
    numbers.sort(key=to_decimal)
    return (raw if numbers == content else {"NS": numbers}), size


def _normal_binary_set(content: object) -> tuple[list[str], int]:
    if type(content) is not list:
        raise _not_a_list(content)
    if not content:
        raise ValidationError(_INVALID + "Binary sets should not be empty")
    members: list[str] = []
    size = 0
    for member in content:
        if member is None:
            raise ValidationError(_INVALID + "Binary sets may not contain null or empty values")
        text, member_size = _normal_base64(member)
        members.append(text)
        size += member_size
    if len(set(members)) != len(members):
        quoted = ",".join(f'"{member}"' for member in _up_to_repeat_in_order("BS", members))
        raise ValidationError(
            f"{_INVALID}Input collection [{', '.join(members)}]of type BS contains duplicates.",
            newer=f"{_INVALID}Input collection [{quoted}]of type BS contains duplicates.",
        )
    return members, size


def _up_to_repeat_in_order(kind: str, members: list[str]) -> list[str]:
    """Order a set as the newer error texts show it: sorted up to the first repeated member, the rest as sent."""
    seen: set[str] = set()
    for position, member in enumerate(members):
        if member in seen:
            return in_order(kind, members[:position]) + members[position:]
        seen.add(member)
    return members


def _normal_base64(content: object) -> tuple[str, int]:
    """Canonical base64 of what a client sent, and the number of bytes that it stands for."""
    if type(content) is not str:
        if content is None:
            raise ValidationError(EMPTY_VALUE)
        raise _not_base64_text(content)
    try:
        size = len(a2b_base64(content, strict_mode=True))
    except (Base64Error, ValueError):
        size = -1
    pads = len(content) // 4 * 3 - size
    # (Python passes over padding that follows a whole group.)
    if (
        size < 0
        or len(content) % 4
        or (pads and (pads > 2 or content[-1 - pads] not in _LAST_BEFORE_PADS[pads]))
    ):
        content = canonical_base64(content)
        size = _base64_size(content)
    return content, size


# --- wrong JSON types --------------------------------------------------------------------------------------


def check_json_types(raw: object) -> None:
    """Look for the first member of the wrong JSON type in an attribute value, ignoring every other rule.

    Bounded for any nesting: it does not recurse.

    Raises:
        SerializationError: With the service's text.
    """
    # Children are pushed in reverse, so that faults are met in the order in which they were sent.
    pending: list[object] = [raw]
    while pending:
        value = pending.pop()
        if value is None:
            continue
        if type(value) is not dict:
            raise _not_a_value(value)
        children: list[object] = []
        for kind, content in value.items():
            if content is not None and not isinstance(content, EncodedMembers):
                children.extend(_check_member(kind, content))
        pending.extend(reversed(children))


def _check_member(kind: Any, content: object) -> Sequence[object]:
    """Check the JSON type of one member; returns the attribute values inside it."""
    if kind in ("S", "N"):
        if type(content) is not str:
            raise _not_a_string(content)
    elif kind == "B":
        _normal_base64(content)
    elif kind in ("BOOL", "NULL"):
        read_boolean(content)
    elif kind == "M":
        if type(content) is not dict:
            raise json_map_error(content)
        return list(content.values())
    elif kind in ("L", "SS", "NS", "BS"):
        if type(content) is not list:
            raise _not_a_list(content)
        if kind == "L":
            return content
        for member in content:
            if member is not None:
                _check_member("B" if kind == "BS" else "S", member)
    return ()


def _token(content: object) -> str:
    if content is True:
        return "TRUE_VALUE"
    if content is False:
        return "FALSE_VALUE"
    return "DECIMAL_VALUE" if type(content) is float else "NUMBER_VALUE"


def _not_a(content: object, otherwise: str) -> SerializationError:
    """Return the error for a map, a list, or another value where a scalar is expected."""
    if type(content) is dict:
        return SerializationError(_MAP_NOT_EXPECTED)
    if type(content) is list:
        return SerializationError()
    return SerializationError(otherwise)


def _not_a_string(content: object) -> SerializationError:
    return _not_a(content, _token(content) + " cannot be converted to String")


def read_boolean(content: object) -> bool:
    """What the service reads where it expects a boolean: JSON's own, and some words for them.

    Raises:
        SerializationError: Neither.
    """
    if type(content) is bool:
        return content
    if type(content) is str:
        word = _BOOLEAN_WORDS.get(content.upper())
        if word is None:
            raise SerializationError("Unexpected token received from parser")
        return word
    raise _not_a(content, _token(content) + " cannot be converted to Boolean")


def _not_base64_text(content: object) -> SerializationError:
    return _not_a(content, "only base-64-encoded strings are convertible to bytes")


def _not_a_list(content: object) -> SerializationError:
    return SerializationError(_MAP_NOT_EXPECTED if type(content) is dict else _FIELD_TYPE)


def json_map_error(content: object) -> SerializationError:
    """The error for JSON that is no map of attribute values where one is expected."""
    return SerializationError(None if type(content) is list else _FIELD_TYPE)


def _not_a_value(content: object) -> SerializationError | ValidationError:
    if content is None:
        return ValidationError(NULL_VALUE)
    return SerializationError(None if type(content) is list else _VALUE_TYPE)


def null_attribute(name: str) -> ValidationError:
    """The error for JSON's null as the value of an attribute, in an item or a map."""
    return ValidationError(f"{NULL_VALUE}: {name} is null")


def type_of(value: AttributeValue) -> str:
    """The type of a normal value: its one member's name."""
    return next(iter(value))


def binary(value: AttributeValue) -> bytes:
    """The bytes of a normal B value."""
    return a2b_base64(value["B"])


def equal(a: AttributeValue, b: AttributeValue) -> bool:
    """Whether two normal values are equal: same type, numbers by value, sets as sets, at every level."""
    if a == b:
        return True
    ((kind, left),) = a.items()
    # Only a set, somewhere, can be equal without being written the same.
    if kind not in ("L", "M") and kind not in SET_TYPES:
        return False
    return _equal_inside(kind, left, b)


def _equal_inside(kind: str, left: Any, b: AttributeValue) -> bool:
    """Whether a value of this type and content equals `b`. Each part is visited once."""
    right = b.get(kind)
    if right is None:
        return False
    if kind == "L":
        if len(left) != len(right):
            return False
        for element, other in zip(left, right, strict=True):
            ((inner, content),) = element.items()
            if not _equal_inside(inner, content, other):
                return False
        return True
    if kind == "M":
        if left.keys() != right.keys():
            return False
        for name, member in left.items():
            ((inner, content),) = member.items()
            if not _equal_inside(inner, content, right[name]):
                return False
        return True
    if kind in SET_TYPES:
        return len(left) == len(right) and set(left) == set(right)
    return bool(left == right)


def compare(a: AttributeValue, b: AttributeValue) -> int | None:
    """Order of two normal values: negative, zero or positive as `a` is less, equal or greater.

    Strings and binaries are ordered by their (UTF-8) bytes, numbers by value.

    Returns:
        None when they are not comparable: different types, or neither S, N nor B.
    """
    ((kind, left),) = a.items()
    right = b.get(kind)
    if right is None:
        return None
    if kind == "S":
        # Code points order as their UTF-8 bytes do.
        pass
    elif kind == "N":
        if left == right:
            return 0
        left, right = Decimal(left), Decimal(right)
    elif kind == "B":
        left, right = a2b_base64(left), a2b_base64(right)
    else:
        return None
    return -1 if left < right else int(left > right)


def value_size(value: AttributeValue) -> int:
    """Bytes that a normal value counts for in its item's size."""
    ((kind, content),) = value.items()
    if kind == "S":
        return len(content) if content.isascii() else len(content.encode())
    if kind == "N":
        return number_size(content)
    if kind == "B":
        return _base64_size(content)
    if isinstance(content, EncodedMembers):
        return content.size
    if kind == "M":
        size = 3 + len(content)
        for name, member in content.items():
            size += value_size(member) + (len(name) if name.isascii() else len(name.encode()))
        return size
    if kind == "L":
        return 3 + len(content) + sum(map(value_size, content))
    if kind == "SS":
        return sum(len(member.encode()) for member in content)
    if kind == "NS":
        return sum(map(number_size, content))
    if kind == "BS":
        return sum(map(_base64_size, content))
    return 1


def check_nesting(value: AttributeValue) -> None:
    """Check a value that was put together from normal ones (an update does that), however deep it is.

    Raises:
        ValidationError: More than `NESTING_DEPTH_MAX` levels.
    """
    if _beyond_nesting_limit(value):
        raise ValidationError(TOO_DEEP)


def _beyond_nesting_limit(value: AttributeValue) -> list[AttributeValue]:
    """The values inside it at the first level that cannot be stored."""
    level: list[AttributeValue] = [value]
    for _ in range(NESTING_DEPTH_MAX):
        below: list[AttributeValue] = []
        for member in level:
            if "M" in member:
                below.extend(member["M"].values())
            elif "L" in member:
                below.extend(member["L"])
        if not below:
            return below
        level = below
    return level


def _base64_size(text: str) -> int:
    return len(text) // 4 * 3 - text.count("=", -2)
