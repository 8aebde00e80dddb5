"""Converts between plain Python values and DynamoDB's typed JSON.

The descriptors of the generated messages say where a request or an answer holds attribute values.
"""

import json
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping, Set
from datetime import datetime
from decimal import Decimal
from functools import cache
from typing import Any, Final, TypeAlias

# `GetOptions` would import this during the first request. If another thread forked then, the child would wait for
# that import for good.
import google.protobuf.descriptor_pb2  # noqa: F401

from quorate import dynamodb_pb2, errors

_Convert: TypeAlias = Callable[[Any], Any]
_MESSAGES: Final = dynamodb_pb2.DESCRIPTOR.message_types_by_name


def typed(value: Any) -> dict[str, Any]:
    """Return the attribute value for a plain one. Raises `TypeError` if DynamoDB cannot hold it exactly."""
    match value:
        case str():
            return {"S": value}
        case bool():
            return {"BOOL": value}
        case int() | Decimal():
            return {"N": str(Decimal(value))}
        case None:
            return {"NULL": True}
        case bytes() | bytearray() | memoryview():
            return {"B": b64encode(value).decode()}
        case list() | tuple():
            return {"L": [typed(each) for each in value]}
        case Mapping():
            return {"M": _each_value(typed, value)}
        case Set():
            members = [typed(each).popitem() for each in value]
            if {kind for kind, _ in members} not in ({"S"}, {"N"}, {"B"}):
                raise TypeError(
                    "a set needs at least one member, and only strings, numbers or bytes"
                )
            return {f"{members[0][0]}S": [content for _, content in members]}
        case float():
            raise TypeError("a float is not exact: pass Decimal(str(value))")
        case _:
            raise TypeError(f"DynamoDB has no type for {type(value).__name__}")


def plain(value: Mapping[str, Any]) -> Any:
    """Return the plain value for an attribute value. Every number is a `Decimal`."""
    ((kind, content),) = value.items()
    return _FROM_JSON[kind](content)


_FROM_JSON: Final[dict[str, _Convert]] = {
    "S": lambda content: content,
    "N": Decimal,
    "B": lambda content: content if isinstance(content, bytes) else b64decode(content),
    "BOOL": bool,
    "NULL": lambda _: None,
    "L": lambda values: [plain(each) for each in values],
    "M": lambda values: _each_value(plain, values),
    "SS": set,
    "NS": lambda values: set(map(Decimal, values)),
    "BS": lambda values: set(map(_FROM_JSON["B"], values)),
}


def _each_value(convert: _Convert, values: Mapping[str, Any]) -> dict[str, Any]:
    converted = {name: convert(each) for name, each in values.items() if isinstance(name, str)}
    if len(converted) < len(values):  # JSON would turn them into strings without a word
        raise TypeError("the names of attributes, and the keys of maps, must be strings")
    return converted


def _is_map(field: Any) -> bool:
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def _wrapped(message: Any) -> Any:
    """Return the only field of a message that just stands for a list or map, or else None."""
    is_wrapper = [each.json_name for each in message.fields] in (
        ["values"],
        ["entries"],
        ["attributes"],
    )
    return message.fields[0] if is_wrapper else None


@cache
def converter(message: str, convert: _Convert) -> _Convert:
    """Return a function that copies the JSON of a message, with `convert` applied to each attribute value."""
    if message == "AttributeValue":
        return convert
    if (field := _wrapped(_MESSAGES[message])) is not None:
        return _field_converter(field, convert)
    inner = {
        each.json_name: _field_converter(each, convert)
        for each in _MESSAGES[message].fields
        if each.message_type is not None
    }
    known = {each.json_name for each in _MESSAGES[message].fields}

    def convert_members(members: Mapping[str, Any]) -> dict[str, Any]:
        # DynamoDB ignores unknown members, so a mistyped condition would make a write unconditional.
        if convert is typed and not known.issuperset(members):
            raise TypeError(f"{message} has no member {min(members.keys() - known)}")
        return {
            name: inner[name](value) if name in inner and value is not None else value
            for name, value in members.items()
        }

    return convert_members


def _field_converter(field: Any, convert: _Convert) -> _Convert:
    if _is_map(field):
        element = _field_converter(field.message_type.fields_by_name["value"], convert)
        return lambda values: _each_value(element, values)
    if field.message_type is None:
        return lambda value: value
    element = converter(field.message_type.name, convert)
    return (lambda values: [element(each) for each in values]) if field.is_repeated else element


def _beyond_json(value: object) -> float:
    if isinstance(value, datetime):
        return value.timestamp()
    raise TypeError(f"a member of a request cannot be a {type(value).__name__}")


to_json: Final = json.JSONEncoder(
    ensure_ascii=False, separators=(",", ":"), default=_beyond_json
).encode
"""Every value leaves through `typed` and then this. It writes an enum's value, where `str` gives its name."""


def encode_request(operation: str, members: Mapping[str, Any]) -> str:
    """Return the JSON of a request with plain values. Raises `TypeError`."""
    return to_json(converter(f"{operation}Request", typed)(members))


def decode_answer(operation: str, answer: dynamodb_pb2.PipelineAnswer) -> Any:
    """Return an answer with plain values, or raise its `ServiceError`."""
    members = json.loads(answer.json or "{}")
    if not answer.HasField("error"):
        return converter(f"{operation}Response", plain)(members)
    for name in ("__type", "message", "Message"):
        members.pop(name, None)
    for holder in (members, *members.get("CancellationReasons", ())):
        if "Item" in holder:
            holder["Item"] = _each_value(plain, holder["Item"])
    raise service_error(answer.error, members)


def service_error(
    detail: dynamodb_pb2.ErrorDetail, members: Mapping[str, Any] | None = None
) -> errors.ServiceError:
    """Return the exception for an error of the service."""
    kind: type[errors.ServiceError] = getattr(errors, detail.code, errors.ServiceError)
    return kind(detail.code, detail.message, detail.request_id, members)


def members_of(message: Any) -> Any:
    """Return the JSON of a generated message, but with binary values as they are."""

    def value_of(field: Any, value: Any) -> Any:
        if _is_map(field):
            return {name: members_of(value[name]) for name in value}
        if field.message_type is None:
            return value
        return [members_of(each) for each in value] if field.is_repeated else members_of(value)

    if (only := _wrapped(message.DESCRIPTOR)) is not None:
        return value_of(only, getattr(message, only.name))
    return {field.json_name: value_of(field, value) for field, value in message.ListFields()}
