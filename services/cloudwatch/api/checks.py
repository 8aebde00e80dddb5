"""Checks the types and constraints of a decoded request, whatever its protocol was.

The service has two ways to word a broken constraint. The operations on metrics name the parameter as a form would
(`The parameter MetricData.member.1.MetricName is required.`); all others list `validation errors`.
"""

import re
from enum import Enum, auto
from typing import Any, Final, NamedTuple, TypeAlias

from datamodel.api.shape_checks import failures_message
from datamodel.protocols.errors import MalformedInput
from datamodel.protocols.shapes import Numbered, Shape
from datamodel.protocols.steps import StepCounter, Steps
from services.cloudwatch.api.shapes import SHAPES, SIDES
from services.cloudwatch.errors import (
    CloudWatchError,
    InvalidParameterValue,
    MissingParameter,
    ValidationError,
)
from services.cloudwatch.names import DATA_OPERATIONS

FAULTS_MAX: Final = 10
"""The most broken constraints that one message lists."""
ECHO_LENGTH_MAX: Final = 2048
"""The most characters of a value that a message repeats."""
TIME_S_MAX: Final = 253_402_300_799
"""The last second of the year 9999. Times lie between its negative and it."""

_CONTAINERS: Final = ("structure", "list", "map")
_INTEGER_BITS: Final = {"integer": 31, "long": 63}
_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")

_Path: TypeAlias = tuple[str | int, ...]


class _Rule(Enum):
    REQUIRED = auto()
    ENUM = auto()
    PATTERN = auto()
    MIN = auto()
    MAX = auto()


class _Fault(NamedTuple):
    rule: _Rule
    path: _Path
    shape: Shape
    value: Any


def checked(operation: str, decoded: Any) -> Steps[dict[str, Any]]:
    """Return the members of a request, without unknown and null ones. Times are Unix seconds, doubles are floats.

    Raises:
        MalformedInput: A member has the wrong type.
        CloudWatchError: A constraint is broken.
    """
    walk = _Walk()
    members: dict[str, Any] = yield from walk.value(SHAPES[SIDES[operation]["input"]], decoded, ())
    if not walk.faults:
        return members
    if operation == "GetMetricData":
        raise ValidationError("".join(f"{_of_parameter(each).message}\n" for each in walk.faults))
    if operation in DATA_OPERATIONS:
        raise _of_parameter(walk.faults[0])
    raise ValidationError(failures_message([_of_member(each) for each in walk.faults]))


class _Walk:
    def __init__(self) -> None:
        self.faults: list[_Fault] = []
        self._step_counter = StepCounter()

    def value(self, shape: Shape, value: Any, path: _Path) -> Steps[Any]:
        if self._step_counter.is_due():
            yield
        match shape["type"]:
            case "structure":
                return (yield from self._structure(shape, value, path))
            case "list":
                return (yield from self._list(shape, value, path))
            case "map":
                return (yield from self._map(shape, value, path))
            case kind:
                value = _scalar(kind, value, path)
                self._constrain(shape, value, path)
                return value

    def _structure(self, shape: Shape, value: Any, path: _Path) -> Steps[dict[str, Any]]:
        if type(value) is not dict:
            raise _mistyped(path, "a structure")
        members = {}
        for name, inner in shape["members"].items():
            if value.get(name) is not None:
                members[name] = yield from self.value(SHAPES[inner], value[name], (*path, name))
            elif name in shape.get("required", ()):
                self._note(_Rule.REQUIRED, (*path, name), SHAPES[inner], None)
        return members

    def _list(self, shape: Shape, value: Any, path: _Path) -> Steps[list[Any]]:
        if type(value) is Numbered:
            value = [value[number] for number in sorted(value)]
        if type(value) is not list:
            raise _mistyped(path, "a list")
        elements: list[Any] = []
        if self._constrain(shape, value, path):
            inner = SHAPES[shape["member"]]
            for number, element in enumerate(value, 1):
                checked_element = yield from self.value(inner, element, (*path, number))
                elements.append(checked_element)
        return elements

    def _map(self, shape: Shape, value: Any, path: _Path) -> Steps[dict[str, Any]]:
        if type(value) is Numbered:
            value = {entry.get("key"): entry.get("value") for entry in value.values()}
        if type(value) is not dict:
            raise _mistyped(path, "a map")
        entries = {}
        if self._constrain(shape, value, path):
            for key, inner in value.items():
                name = yield from self.value(SHAPES[shape["key"]], key, path)
                entries[name] = yield from self.value(SHAPES[shape["value"]], inner, path)
        return entries

    def _constrain(self, shape: Shape, value: Any, path: _Path) -> bool:
        """Note the first constraint that a value breaks; return whether there is none."""
        if len(shape) == 1:
            return True
        size = value if isinstance(value, int | float) else len(value)
        if "enum" in shape and value not in shape["enum"]:
            rule = _Rule.ENUM
        elif size < shape.get("min", size):
            rule = _Rule.MIN
        elif size > shape.get("max", size):
            rule = _Rule.MAX
        elif "pattern" in shape and not re.fullmatch(shape["pattern"], value):
            rule = _Rule.PATTERN
        else:
            return True
        self._note(rule, path, shape, value)
        return False

    def _note(self, rule: _Rule, path: _Path, shape: Shape, value: Any) -> None:
        if len(self.faults) < FAULTS_MAX:
            self.faults.append(_Fault(rule, path, shape, value))


def _scalar(kind: str, value: Any, path: _Path) -> Any:
    is_number = type(value) is float or (type(value) is int and abs(value) < 1 << 1000)
    match kind:
        case "string":
            if type(value) is str and (value.isascii() or _is_unicode(value)):
                return value
        case "boolean":
            if type(value) is bool:
                return value
        case "double":
            if is_number or value in _NOT_FINITE:
                return float(value)
        case "timestamp":
            if is_number and abs(value) <= TIME_S_MAX:
                return round(float(value), 3)
        case _:
            bound = 1 << _INTEGER_BITS[kind]
            if is_number and -bound <= value < bound and value == int(value):
                return int(value)
    raise _mistyped(path, f"of the type {kind}")


def _is_unicode(text: str) -> bool:
    """Whether a text is valid Unicode. JSON can spell half of a surrogate pair."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def _mistyped(path: _Path, wanted: str) -> MalformedInput:
    subject = f"The parameter {_parameter(path)}" if path else "The request"
    return MalformedInput(f"{subject} must be {wanted}.")


def _parameter(path: _Path) -> str:
    return ".".join(step if isinstance(step, str) else f"member.{step}" for step in path)


def _of_parameter(fault: _Fault) -> CloudWatchError:
    rule, path, shape, value = fault
    name = _parameter(path)
    if rule is _Rule.REQUIRED or value == "":
        return MissingParameter(f"The parameter {name} is required.")
    if rule is _Rule.ENUM:
        text = f"The parameter {name} must be a value in the set [ {', '.join(shape['enum'])} ]."
    elif rule is _Rule.PATTERN:
        text = f"The value for parameter {name} is not matching the expected pattern {shape['pattern']}."
    elif shape["type"] in _CONTAINERS:
        bound = f"less than {shape['min']}" if rule is _Rule.MIN else f"greater than {shape['max']}"
        text = f"The collection {name} must not have a size {bound}."
    elif shape["type"] == "string":
        text = f"The parameter {name} must be shorter than {shape['max'] + 1} characters."
    elif rule is _Rule.MIN:
        text = f"The parameter {name} must be greater than {shape['min'] - 1}."
    else:
        text = f"The parameter {name} must be less than {shape['max'] + 1}."
    return InvalidParameterValue(text)


def _of_member(fault: _Fault) -> str:
    rule, path, shape, value = fault
    place = ".".join(
        step[0].lower() + step[1:] if isinstance(step, str) else f"{step}.member" for step in path
    )
    measure = "value" if isinstance(value, int | float) else "length"
    match rule:
        case _Rule.REQUIRED:
            must = "not be null"
        case _Rule.ENUM:
            must = f"satisfy enum value set: [{', '.join(shape['enum'])}]"
        case _Rule.PATTERN:
            must = f"satisfy regular expression pattern: {shape['pattern']}"
        case _Rule.MIN:
            must = f"have {measure} greater than or equal to {shape['min']}"
        case _:
            must = f"have {measure} less than or equal to {shape['max']}"
    shown = "null" if value is None else f"'{_echo(value)}'"
    return f"Value {shown} at '{place}' failed to satisfy constraint: Member must {must}"


def _echo(value: Any) -> str:
    """Format a value for a message. Only texts are repeated: an overlong list's elements are unchecked."""
    if isinstance(value, list | dict):
        texts = (each if isinstance(each, str) else "..." for each in list(value)[:200])
        value = f"[{', '.join(texts)}]"
    return str(value)[:ECHO_LENGTH_MAX].encode(errors="replace").decode()
