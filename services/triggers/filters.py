"""The filters of event source mappings: EventBridge's pattern language.

An object matches if all of its fields do, and an array if one of its alternatives does. Only leaves of a record can
match or exist; where it has an array, each element counts. A dot in a name means the same as nesting, in a
pattern and in a record alike.
"""

import operator
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from typing import Any, Final, TypeAlias

import msgspec

from services.triggers.errors import InvalidValue

Test: TypeAlias = Callable[[Any], bool]

INVALID_PATTERN: Final = "Invalid filter pattern definition."
DEPTH_MAX: Final = 80
"""The deepest nesting of a pattern. An item has up to 32 levels, and each takes two in a record."""
_ABSENT: Final = object()
_COMPARISONS: Final = {
    "=": operator.eq,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def compile_filters(patterns: Sequence[str]) -> Test:
    """Return whether a record passes one of these patterns; without any, all do. Raises `InvalidValue`."""
    try:
        tests = [_Node.of(msgspec.json.decode(text)).has_fields for text in patterns]
    except (ValueError, RecursionError):
        raise InvalidValue(INVALID_PATTERN) from None
    return _any_of(tests) if tests else lambda _: True


def _any_of(tests: Sequence[Test]) -> Test:
    return lambda value: any(test(value) for test in tests)


def _elements(value: Any) -> Iterator[Any]:
    if isinstance(value, list):
        for each in value or [_ABSENT]:
            yield from _elements(each)
    else:
        yield value


@dataclass(slots=True)
class _Node:
    """What a pattern demands at one path of a record.

    All names that begin with the same path lead to the same node, whether they are dotted or nested. So where a
    record has an array at that path, one element must meet all their demands.

    Attributes:
        alternatives: Tests the value itself; None if the pattern only demands something below it.
        fields: What it demands of the value's fields, by names without dots.
        choices: The branches of each `$or`.
    """

    alternatives: Test | None = None
    fields: dict[str, "_Node"] = field(default_factory=dict)
    choices: list[list["_Node"]] = field(default_factory=list)

    @classmethod
    def of(cls, pattern: Any, depth: int = 0, path_length: int = 0) -> "_Node":
        """Return the node of a whole pattern, or of a branch of `$or`. Raises `ValueError`."""
        node = cls()
        node._add(pattern, depth, path_length)
        return node

    def _add(self, pattern: Any, depth: int, path_length: int) -> None:
        if not isinstance(pattern, dict) or not pattern or depth > DEPTH_MAX:
            raise ValueError
        for name, inner in pattern.items():
            is_array = isinstance(inner, list) and bool(inner)
            if name == "$or" and is_array:
                self.choices.append([_Node.of(each, depth + 1, path_length) for each in inner])
                continue
            # No record is deeper than this, and a name with a thousand dots would exhaust the stack.
            node, steps = self, name.split(".", max(DEPTH_MAX - path_length, 0))
            for step in steps:
                node = node.fields.setdefault(step, _Node())
            if is_array:
                node.alternatives = _any_of([_alternative(each) for each in inner])
            else:
                node._add(inner, depth + 1, path_length + len(steps))

    def has_fields(self, value: dict[str, Any]) -> bool:
        """Whether an object of a record meets the demands on its fields."""
        for name, node in self.fields.items():
            if not node._matches(value, name):
                return False
        return all(any(each.has_fields(value) for each in choice) for choice in self.choices)

    def _matches(self, parent: dict[str, Any], name: str) -> bool:
        start = f"{name}."
        dotted = {key[len(start) :]: each for key, each in parent.items() if key.startswith(start)}
        for value in _elements(parent.get(name, _ABSENT)):
            below = value if isinstance(value, dict) else {}
            if (self.alternatives is None or self.alternatives(value)) and self.has_fields(
                below | dotted
            ):
                return True
        return False


def _is_leaf(value: Any) -> bool:
    return value is not _ABSENT and not isinstance(value, dict)


def _alternative(pattern: Any) -> Test:
    if not isinstance(pattern, dict):
        return _equal(pattern)
    ((kind, operand),) = pattern.items()
    if kind == "exists" and isinstance(operand, bool):
        return lambda value: _is_leaf(value) == operand
    if kind == "numeric":
        return _numeric(operand)
    if kind != "anything-but":
        return _on_text(kind, operand)
    if isinstance(operand, dict):
        ((kind, texts),) = operand.items()
        excluded = _any_of([_on_text(kind, each) for each in _elements(texts)])
    else:
        excluded = _any_of([_equal(each) for each in _elements(operand)])
    return lambda value: _is_leaf(value) and not excluded(value)


def _equal(wanted: Any) -> Test:
    if not isinstance(wanted, str | int | float | None):
        raise ValueError  # noqa: TRY004 - a fault of the pattern
    # 300 equals 300.0. In Python `True` also equals 1, which it must not here.
    return lambda value: value == wanted and isinstance(value, bool) == isinstance(wanted, bool)


def _numeric(operand: Any) -> Test:
    if not isinstance(operand, list) or len(operand) not in (2, 4):
        raise ValueError
    bounds = list(zip(map(str, operand[::2]), operand[1::2], strict=True))
    if any(sign not in _COMPARISONS or type(bound) not in (int, float) for sign, bound in bounds):
        raise ValueError
    return lambda value: (
        type(value) in (int, float)
        and all(_COMPARISONS[sign](value, bound) for sign, bound in bounds)
    )


def _on_text(kind: str, operand: Any) -> Test:
    test = _text_test(kind, operand)
    return lambda value: isinstance(value, str) and test(value)


def _text_test(kind: str, operand: Any) -> Callable[[str], bool]:
    match kind, operand:
        case "prefix" | "suffix", {"equals-ignore-case": str(part)}:
            test = _text_test(kind, part.lower())
            return lambda text: test(text.lower())
        case "prefix", str(part):
            return lambda text: text.startswith(part)
        case "suffix", str(part):
            return lambda text: text.endswith(part)
        case "equals-ignore-case", str(part):
            return lambda text: text.lower() == part.lower()
        case "wildcard", str(part):
            pieces = _between_stars(part)
            return lambda text: _has_pieces(text, pieces)
        case "cidr", str(part):
            network = ip_network(part, strict=False)
            return lambda text: _is_in(text, network)
        case _:
            raise ValueError


def _between_stars(pattern: str) -> list[str]:
    pieces, characters = [""], iter(pattern)
    for each in characters:
        if each == "*":
            pieces.append("")
        else:
            pieces[-1] += next(characters, each) if each == "\\" else each
    return pieces


def _has_pieces(text: str, pieces: Sequence[str]) -> bool:
    """Return whether a text matches a wildcard, given as the pieces between its stars.

    This needs no backtracking. A regular expression with many stars could take time polynomial in the text's
    length.
    """
    if len(pieces) == 1:
        return text == pieces[0]
    at = len(pieces[0])
    for piece in pieces[1:-1]:
        if (at := text.find(piece, at)) < 0:
            return False
        at += len(piece)
    return text.startswith(pieces[0]) and text.endswith(pieces[-1], at)


def _is_in(text: str, network: Any) -> bool:
    try:
        return ip_address(text) in network
    except ValueError:
        return False
