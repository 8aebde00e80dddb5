"""The filters of event source mappings: EventBridge's pattern language.

An object matches if all of its fields do, and an array if one of its alternatives does. Only leaves of a record can
match or exist; where it has an array, each element counts.
"""

import operator
from collections.abc import Callable, Iterator, Sequence
from ipaddress import ip_address, ip_network
from typing import Any, Final, TypeAlias

import msgspec

from datamodel.catalog.triggers.errors import InvalidValue

Test: TypeAlias = Callable[[Any], bool]

DEPTH_MAX: Final = 80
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
        tests = [_object(msgspec.json.decode(text), 0) for text in patterns]
    except (ValueError, RecursionError):
        raise InvalidValue("Invalid filter pattern definition.") from None
    return _any_of(tests) if tests else lambda _: True


def _any_of(tests: Sequence[Test]) -> Test:
    return lambda value: any(test(value) for test in tests)


def _elements(value: Any) -> Iterator[Any]:
    if isinstance(value, list):
        for each in value or [_ABSENT]:
            yield from _elements(each)
    else:
        yield value


def _object(pattern: Any, depth: int) -> Test:
    if not isinstance(pattern, dict) or not pattern or depth > DEPTH_MAX:
        raise ValueError
    tests = [_field(name, inner, depth + 1) for name, inner in pattern.items()]
    return lambda value: all(test(value if isinstance(value, dict) else {}) for test in tests)


def _field(name: str, pattern: Any, depth: int) -> Test:
    if not isinstance(pattern, list) or not pattern:
        test = _object(pattern, depth)
    elif name == "$or":
        return _any_of([_object(each, depth) for each in pattern])
    else:
        test = _any_of([_alternative(each) for each in pattern])
    return lambda value: any(map(test, _elements(value.get(name, _ABSENT))))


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
    return lambda value: type(value) is type(wanted) and value == wanted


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
    """Match without backtracking: a regular expression with many stars would take a power of the text's length."""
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
