"""The service's checks of a request against its model: JSON types first, then member constraints.

Both walk a decoded JSON value along the shapes of `service_model.json`. The type walk goes in the order of the
document and stops at the first mismatch; the constraint walk collects up to ten failures in the service's
order. Texts are the service's: clients and their tests match on them.

Source of the texts: dynalite's, dynamodb-conformance's and dynoxide's recordings of the service.
"""

import re
import sys
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple, cast

import msgspec

from datamodel.api.operations import ITEM_REQUESTS, OLDER, Wording
from datamodel.api.shape_rules import (
    ENUM_ORDER,
    FAILURES_MAX,
    MEMBER_CONSTRAINTS,
    MEMBER_ORDER,
    NEWER_ENUM_ORDER,
    NEWER_ENUMS,
    NEWER_MEMBER_ORDER,
    REQUIRED_UNLESS,
    TABLE_NAME_LENGTH_MAX,
    TABLE_NAME_LENGTH_MIN,
    TABLE_NAME_PATTERN,
)
from datamodel.api.table_names import ARN_KEYS, is_arn, table_arn_fault
from datamodel.errors import SerializationError, ValidationError
from datamodel.items.attribute_values import read_boolean
from datamodel.items.base64_text import canonical_base64
from datamodel.items.encoded_items import encode_as_sent
from datamodel.items.encoded_values import EncodedMembers

ShapeDefinition = Mapping[str, Any]
Shapes = Mapping[str, ShapeDefinition]

_MAP_NOT_EXPECTED: Final = "Start of structure or map found where not expected"
_JAVA_CLASS: Final = {
    "blob": "ByteBuffer",
    "boolean": "Boolean",
    "double": "Double",
    "integer": "Integer",
    "long": "Long",
    "string": "String",
    "timestamp": "Date",
}
_decode_json: Final = msgspec.json.Decoder(float_hook=float).decode
_INTEGER_RANGE: Final = {"integer": (-(2**31), 2**31 - 1), "long": (-(2**63), 2**63 - 1)}
# Deeper attribute values are left as they are: no valid one nests that deep, and whoever checks values says so.
_ATTRIBUTE_VALUE_DEPTH_MAX: Final = 64
ECHO_LENGTH_MAX: Final = 100_000
"""Approximate maximum characters of a value in a message. 16 MB of a request can be 100 MB in Java's notation."""
_LEAST: Final = ("Member must have length greater", "Member must have value greater")
_BOUNDS: Final = ("Member must have length", "Member must have value")
_PATTERN_LENGTH_MAX: Final = 5_000
"""Maximum length of a value that is matched against a pattern, since some patterns are slow on long values.

A longer value is too long for any member that has a pattern.
"""
_ELEMENTS_CHECKED_MAX: Final = 1000
"""Maximum elements that are checked in a list or map that is too long anyway."""


def check_table_name(name: str) -> None:
    """Refuse a name that is too short for a table. This is no constraint of the model, but is checked first.

    Raises:
        ValidationError: The name has one or two characters.
    """
    if len(name) < TABLE_NAME_LENGTH_MIN:
        rule = f"Member must have length greater than or equal to {TABLE_NAME_LENGTH_MIN}"
        raise ValidationError(failures_message([failure_text(name, "tableName", rule)]))


def checked_members(shapes: Shapes, name: str, body: bytes) -> dict[str, Any]:
    """Return the members of a small JSON request, after both checks. Any bytes whatever are safe to pass.

    Raises:
        SerializationError: The body is not a JSON object, or a member has the wrong JSON type.
        ValidationError: Members break their constraints; the message lists up to ten.
    """
    try:
        members: dict[str, Any] = convert_types(shapes, name, decode_object(body))
    except (ValueError, RecursionError) as error:
        raise SerializationError from error
    if failures := constraint_failures(shapes, name, members):
        raise ValidationError(failures_message(failures))
    return members


# --- JSON types --------------------------------------------------------------------------------------------


def convert_types(shapes: Shapes, name: str, value: Any) -> Any:
    """The value with the types of its shape: unknown and null members dropped, numbers cut to integers.

    Raises:
        SerializationError: The first mismatch in the order of the document, in the service's words.
    """
    return Types(shapes).convert(name, value, is_element=False, depth=0)


class Types:
    """Converts JSON types along the model's shapes, for callers that have only a part of a request.

    Attributes:
        shapes: The model's shapes.
    """

    def __init__(self, shapes: Shapes) -> None:
        self.shapes = shapes
        self._has_cut_number = False

    def wording(self, of_operation: Wording) -> Wording:
        """How to word the faults of what was converted. The newer layer reads only integers that fit their type."""
        return OLDER if self._has_cut_number and of_operation.members else of_operation

    def convert(self, name: str, value: Any, *, is_element: bool, depth: int) -> Any:
        """Convert a value at `depth` in its request like `convert_types`. It may be an element of a list or map."""
        shape = self.shapes[name]
        kind = shape["type"]
        if kind in _JAVA_CLASS:
            converted = _convert_scalar(kind, value)
            if kind in _INTEGER_RANGE and (type(value) is not int or converted != value):
                self._has_cut_number = True
            # The checks of values get base64 as it was sent, however the request was decoded.
            return value if name == "BinaryAttributeValue" else converted
        if depth > _ATTRIBUTE_VALUE_DEPTH_MAX:
            return value
        if name == "AttributeValue" and _is_plain_value(value):
            return value
        match kind:
            case "structure":
                _expect_map(value, is_element=is_element)
                members = shape.get("members", {})
                return {
                    member: self.convert(members[member], inner, is_element=False, depth=depth + 1)
                    for member, inner in value.items()
                    if inner is not None and member in members
                }
            case "map":
                if is_element and not isinstance(value, dict):
                    raise SerializationError
                _expect_map(value, is_element=False)
                return {
                    key: self._element(shape["value"], inner, depth) for key, inner in value.items()
                }
            case _:
                if isinstance(value, dict):
                    raise SerializationError(_MAP_NOT_EXPECTED)
                if not isinstance(value, list):
                    raise SerializationError(None if is_element else "Unexpected field type")
                return [self._element(shape["member"], inner, depth) for inner in value]

    def _element(self, name: str, value: Any, depth: int) -> Any:
        if value is None:
            return None
        return self.convert(name, value, is_element=True, depth=depth + 1)


def _expect_map(value: Any, *, is_element: bool) -> None:
    if isinstance(value, list):
        raise SerializationError
    if not isinstance(value, dict):
        raise SerializationError(
            "Unexpected value type in payload" if is_element else "Unexpected field type"
        )


def decode_object(body: bytes) -> dict[str, Any]:
    """The JSON object that is the body of a request. A number too large for a double is read as infinity.

    Raises:
        SerializationError: The body is no JSON, or no object.
    """
    try:
        raw = _decode_json(body)
    except (ValueError, RecursionError) as error:
        raise SerializationError from error
    if raw is None:
        raise SerializationError("Request payload does not contain the input model")
    _expect_map(raw, is_element=True)
    return cast("dict[str, Any]", raw)


def _is_plain_value(value: Any) -> bool:
    """Whether this is one of the attribute values that nearly all are: they need no conversion."""
    if type(value) is not dict or len(value) != 1:
        return False
    ((kind, content),) = value.items()
    if kind in ("S", "N"):
        return type(content) is str
    return kind in ("BOOL", "NULL") and type(content) is bool


_DOUBLE_MAX: Final = sys.float_info.max


def _convert_scalar(kind: str, value: Any) -> Any:
    if isinstance(value, dict):
        raise SerializationError(_MAP_NOT_EXPECTED)
    if isinstance(value, list):
        raise SerializationError
    match kind:
        case "string":
            if isinstance(value, str):
                return value
        case "boolean":
            return read_boolean(value)
        case "blob":
            return _convert_blob(value)
        case "integer" | "long":
            if isinstance(value, int | float) and not isinstance(value, bool):
                lowest, highest = _INTEGER_RANGE[kind]
                return int(max(lowest, min(highest, value)))
        case _:
            if isinstance(value, int | float) and not isinstance(value, bool):
                return float(max(-_DOUBLE_MAX, min(_DOUBLE_MAX, value)))
    raise SerializationError(f"{_token(value)} cannot be converted to {_JAVA_CLASS[kind]}")


def _token(value: Any) -> str:
    if value is True:
        return "TRUE_VALUE"
    if value is False:
        return "FALSE_VALUE"
    if isinstance(value, str):
        return "STRING_VALUE"
    return "DECIMAL_VALUE" if isinstance(value, float) else "NUMBER_VALUE"


def _convert_blob(value: Any) -> str:
    if not isinstance(value, str):
        raise SerializationError("only base-64-encoded strings are convertible to bytes")
    return canonical_base64(value)


# --- constraints -------------------------------------------------------------------------------------------


def constraint_failures(
    shapes: Shapes,
    name: str,
    value: Mapping[str, Any],
    *,
    names_a_new_table: bool = False,
    wording: Wording = OLDER,
) -> list[str]:
    """The first ten constraints that a request breaks, each as the service words it.

    Args:
        shapes: The model's shapes, as the service enforces them (`shape_rules.enforced_shapes`).
        name: The request's shape.
        value: The request after `convert_types`.
        names_a_new_table: Table names must then have their full minimum length.
        wording: How the operation words its errors.
    """
    checks = _Constraints(shapes, wording, names_a_new_table=names_a_new_table)
    return list(islice(checks.structure(name, value, _Place("", "")), FAILURES_MAX))


def _table_name_rules(value: str, length_min: int) -> ShapeDefinition:
    """A table is named by its ARN or by its name; the pattern is not tried on an empty one."""
    if is_arn(value):
        return {}
    rules: dict[str, Any] = {"min": length_min, "max": TABLE_NAME_LENGTH_MAX}
    if value or length_min > 1:
        rules["pattern"] = TABLE_NAME_PATTERN
    return rules


def failures_message(failures: list[str]) -> str:
    """The message that lists the failures."""
    plural = "" if len(failures) == 1 else "s"
    return f"{len(failures)} validation error{plural} detected: {'; '.join(failures)}"


class _Place(NamedTuple):
    """The path of a value in a request, as the older layer shows it and as the newer one does."""

    older: str
    newer: str

    def member(self, name: str) -> "_Place":
        return _Place(f"{self.older}{name[0].lower()}{name[1:]}", self.newer + name)

    def inside(self, step: str = "") -> "_Place":
        return _Place(f"{self.older}.{step}", f"{self.newer}.{step}")


class _Constraints:
    def __init__(self, shapes: Shapes, wording: Wording, *, names_a_new_table: bool) -> None:
        self._shapes = shapes
        self._is_newer = wording.members
        self._hides_values = wording.hides_values
        self._table_name_length_min = TABLE_NAME_LENGTH_MIN if names_a_new_table else 1

    def structure(self, name: str, value: Mapping[str, Any], path: _Place) -> Iterator[str]:
        shape = self._shapes[name]
        members: Mapping[str, str] = shape.get("members", {})
        first = MEMBER_ORDER.get(name, ())
        if self._is_newer:
            first = NEWER_MEMBER_ORDER.get(name, first)
        order = (*first, *(member for member in members if member not in first))
        required = shape.get("required", ())
        more, unless = REQUIRED_UNLESS.get(name, ((), ""))
        if unless not in value:
            required = (*required, *more)
        for member in order:
            inner = value.get(member)
            where = path.member(member)
            if inner is None:
                if member in required:
                    rule = "Member must not be null"
                    if self._hides_values:
                        yield _hidden_failure(where.older, rule)
                    else:
                        yield failure_text(None, where.older, rule)
                continue
            extra: ShapeDefinition = MEMBER_CONSTRAINTS.get((name, member), {})
            if member == "TableName" and members[member] == "TableArn":
                is_nested = bool(path.older)
                extra = _table_name_rules(
                    inner,
                    TABLE_NAME_LENGTH_MIN if is_nested and inner else self._table_name_length_min,
                )
                if (is_nested or name in ITEM_REQUESTS) and is_arn(inner):
                    fault = table_arn_fault(inner)
                    if fault is not None:
                        yield self._failure(members[member], inner, where, fault)
            yield from self._member(members[member], inner, where, extra)

    def _member(
        self, name: str, value: Any, where: _Place, extra: ShapeDefinition
    ) -> Iterator[str]:
        if name == "AttributeValue":
            return
        shape: ShapeDefinition = {**self._shapes[name], **extra}
        order = (NEWER_ENUM_ORDER if self._is_newer else ENUM_ORDER).get(name)
        for rule in _broken_rules(shape, order, value):
            yield self._failure(name, value, where, rule)
        match shape["type"]:
            case "structure":
                yield from self.structure(name, value, where.inside())
            case "list":
                yield from self._elements(
                    shape["member"],
                    [
                        (where.inside(f"{number}.member"), inner)
                        for number, inner in enumerate(value[: _checked_count(shape, value)], 1)
                    ],
                    "Member must satisfy constraint",
                    (name, value, where),
                )
            case "map" if shape["value"] != "AttributeValue":
                if shape["key"] == "TableArn":
                    yield from self._table_names(name, value, where)
                yield from self._elements(
                    shape["value"],
                    [
                        (where.inside(f"{key}.member"), inner)
                        for key, inner in islice(value.items(), _checked_count(shape, value))
                    ],
                    "Map value must satisfy constraint",
                    (name, value, where),
                )
            case _:
                pass

    def _elements(
        self,
        name: str,
        elements: list[tuple[_Place, Any]],
        title: str,
        whole: tuple[str, Any, _Place],
    ) -> Iterator[str]:
        """Failures in elements: structures report each member, plain elements one failure of the whole."""
        if name == "AttributeValue":
            return
        shape = self._shapes[name]
        if shape["type"] == "structure":
            for where, inner in elements:
                if inner is None:
                    yield failure_text(None, where.older, "Member must not be null")
                else:
                    yield from self.structure(name, inner, where.inside())
            return
        enum_order = ENUM_ORDER.get(name)
        if any(
            inner is None or any(True for _ in _broken_rules(shape, enum_order, inner))
            for _, inner in elements
        ):
            container, value, where = whole
            rules = ", ".join(_all_rules(shape, enum_order)) or "Member must not be null"
            if self._hides_values:
                yield _hidden_failure(where.older, f"{title}: [{rules}]")
            else:
                yield failure_text(self._echo(container, value), where.older, f"{title}: [{rules}]")
        if shape["type"] == "list":
            for where, inner in elements:
                yield from self._elements(
                    shape["member"],
                    [
                        (where.inside(f"{number}.member"), v)
                        for number, v in enumerate((inner or ())[: _checked_count(shape, inner)], 1)
                    ],
                    "Member must satisfy constraint",
                    (name, inner, where),
                )

    def _failure(self, name: str, value: Any, where: _Place, rule: str) -> str:
        """A member's failure. The newer layer shows few values, and names some enums in a way of its own."""
        if self._hides_values:
            return _hidden_failure(where.older, rule)
        if self._is_newer:
            enum = NEWER_ENUMS.get(name)
            if enum is not None:
                return f"Failed to satisfy constraint: Member must satisfy enum value set: [{', '.join(enum)}]"
            is_bound = rule.startswith(_BOUNDS)
            if is_bound and (rule.startswith(_LEAST) or not isinstance(value, str)):
                return f"Value at '{where.newer}' failed to satisfy constraint: {rule}"
        return failure_text(self._echo(name, value), where.older, rule)

    def _table_names(self, name: str, value: Mapping[str, Any], where: _Place) -> Iterator[str]:
        """One failure of a whole map that has tables' names as its keys."""
        for key in value:
            rules = _table_name_rules(key, TABLE_NAME_LENGTH_MIN)
            is_wrong_arn = is_arn(key) and table_arn_fault(key) is not None
            if is_wrong_arn or any(
                True for _ in _broken_rules({"type": "string", **rules}, None, key)
            ):
                shown = ", ".join(_all_rules({"type": "string", **rules}, None))
                shown = ARN_KEYS if is_wrong_arn else shown
                rule = f"Map keys must satisfy constraint: [{shown}]"
                echo = _json_echo(value) if self._is_newer else self._echo(name, value)
                yield failure_text(echo, where.older, rule)
                return

    def _echo(self, name: str, value: Any) -> str:
        """A value as Java prints it, its end left out if it is very long."""
        parts: list[str] = []
        length = 0
        for part in self._parts_of_echo(name, value, 0):
            parts.append(part)
            length += len(part)
            if length > ECHO_LENGTH_MAX:
                parts.append("...")
                break
        return "".join(parts)

    def _parts_of_echo(self, name: str, value: Any, depth: int) -> Iterator[str]:
        """What is nested deeper than any attribute value may be is left out."""
        if value is None:
            yield "null"
            return
        if depth > _ATTRIBUTE_VALUE_DEPTH_MAX:
            yield "..."
            return
        if isinstance(value, EncodedMembers):
            value = value.as_sent()
        depth += 1
        shape = self._shapes[name]
        separator = ""
        match shape["type"]:
            case "structure":
                yield f"{name}("
                for member, inner in shape.get("members", {}).items():
                    yield f"{separator}{member[0].lower()}{member[1:]}="
                    yield from self._parts_of_echo(inner, value.get(member), depth)
                    separator = ", "
                yield ")"
            case "list":
                yield "["
                for item in value:
                    yield separator
                    yield from self._parts_of_echo(shape["member"], item, depth)
                    separator = ", "
                yield "]"
            case "map":
                yield "{"
                for key, item in value.items():
                    yield f"{separator}{key}="
                    yield from self._parts_of_echo(shape["value"], item, depth)
                    separator = ", "
                yield "}"
            case "boolean":
                yield "true" if read_boolean(value) else "false"
            case _:
                yield str(value)[: ECHO_LENGTH_MAX + 1]


def _json_echo(value: Any) -> str:
    """A value as JSON, its end left out if it is very long, all of it if it is too deep to be written."""
    try:
        return encode_as_sent(value).decode()[:ECHO_LENGTH_MAX]
    except RecursionError:
        return "..."


def _checked_count(shape: ShapeDefinition, value: Any) -> int:
    """Return how many elements of a list or map to check."""
    count = 0 if value is None else len(value)
    return _ELEMENTS_CHECKED_MAX if count > shape.get("max", count) else count


def failure_text(echo: str | None, where: str, rule: str) -> str:
    """The failure of a member that breaks a rule, shown with its value; None is that of a missing one."""
    value = "null" if echo is None else f"'{echo}'"
    return f"Value {value} at '{where}' failed to satisfy constraint: {rule}"


def _hidden_failure(where: str, rule: str) -> str:
    return f"Value at '{where}' failed to satisfy constraint: {rule}"


def _enum_rule(shape: ShapeDefinition, order: tuple[str, ...] | None) -> str:
    return f"Member must satisfy enum value set: [{', '.join(order or shape['enum'])}]"


def _broken_rules(
    shape: ShapeDefinition, enum_order: tuple[str, ...] | None, value: Any
) -> Iterator[str]:
    if "enum" in shape:
        if value not in shape["enum"]:
            yield _enum_rule(shape, enum_order)
        return
    if (
        "pattern" in shape
        and len(value) <= _PATTERN_LENGTH_MAX
        and _pattern(shape["pattern"])(value) is None
    ):
        yield f"Member must satisfy regular expression pattern: {shape['pattern']}"
    is_number = shape["type"] in ("integer", "long", "double")
    # Only names with a pattern are known to be counted as in Java. Others count as in the decoder of requests.
    count = _length if "pattern" in shape else len
    size = value if is_number else count(value) if "min" in shape or "max" in shape else 0
    what = "value" if is_number else "length"
    if "min" in shape and size < shape["min"]:
        yield f"Member must have {what} greater than or equal to {shape['min']}"
    if "max" in shape and size > shape["max"]:
        yield f"Member must have {what} less than or equal to {shape['max']}"


def _length(value: Any) -> int:
    """Elements, or characters as Java counts them: one beyond the first 65,536 is two."""
    if not isinstance(value, str) or value.isascii():
        return len(value)
    return len(value) + sum(character > "\uffff" for character in value)


def _all_rules(shape: ShapeDefinition, enum_order: tuple[str, ...] | None) -> Iterator[str]:
    """Every rule of a shape, as the service lists them for the elements of a plain list or map."""
    if "enum" in shape:
        yield _enum_rule(shape, enum_order)
    is_number = shape["type"] in ("integer", "long", "double")
    what = "value" if is_number else "length"
    if "max" in shape:
        yield f"Member must have {what} less than or equal to {shape['max']}"
        yield f"Member must have {what} greater than or equal to {shape.get('min', 0)}"
    elif "min" in shape:
        yield f"Member must have {what} greater than or equal to {shape['min']}"
    if "pattern" in shape:
        yield f"Member must satisfy regular expression pattern: {shape['pattern']}"


_PATTERNS: Final[dict[str, re.Pattern[str]]] = {}
_JAVA_CHARACTERS: Final = (
    (r"\uD800\uDC00-\uDBFF\uDFFF", r"\U00010000-\U0010FFFF"),
    (r"\p{Print}", r"[\x20-\x7E]"),
    # An equivalent pattern for bucket names, without the cubic time that Python takes to refuse a long one.
    (r"[a-z0-9A-Z]+[\.\-\w]*[a-z0-9A-Z]+", r"[a-z0-9A-Z][\.\-\w]*[a-z0-9A-Z]"),
    # These occur only inside brackets. Python's `\w` takes all letters and numbers, Java's only those of ASCII.
    (r"\w", "a-zA-Z0-9_"),
    (r"\p{L}\p{Z}\p{N}", r"\w \xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000"),
)
"""Sets of characters that Java spells in a way of its own."""


def _pattern(text: str) -> Any:
    """The matcher of a whole value; patterns come from the model, so there are few."""
    pattern = _PATTERNS.get(text)
    if pattern is None:
        spelled = text
        for java, python in _JAVA_CHARACTERS:
            spelled = spelled.replace(java, python)
        pattern = _PATTERNS[text] = re.compile(spelled)
    return pattern.fullmatch
