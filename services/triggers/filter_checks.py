"""Refuses the patterns that AWS refuses, by the rules of its matcher, github.com/aws/event-ruler.

Only a pattern that a client adds is checked. A stored one may break these rules, and `filters.py` goes on
matching it.
"""

import re
from typing import Any, Final

import msgspec

from services.triggers.errors import InvalidValue
from services.triggers.filters import INVALID_PATTERN, compile_filters

WILDCARDS_MAX: Final = 5
"""The most stars in a `wildcard`. AWS does not publish its limit of complexity, and was seen to refuse six."""

_RESERVED_IN_OR: Final = frozenset(
    (
        *("exactly", "equals-ignore-case", "prefix", "suffix", "anything-but", "exists"),
        *("wildcard", "numeric", "cidr", "=", "<", "<=", ">", ">=", "regex", "not-wildcard"),
        *("not-equals-ignore-case", "date-after", "date-on-or-after", "date-before"),
        *("date-on-or-before", "in-date-range", "ip-address-in-range", "ip-address-not-in-range"),
    )
)
_ESCAPED: Final = re.compile(r"\\[*\\]")
_NETWORK: Final = re.compile(r"([^/]+)/([0-9]+)")


def check_pattern(text: str) -> None:
    """Raise `InvalidValue` unless AWS would accept a pattern."""
    compile_filters([text])  # this settles the shape, on which the rest relies
    _check_object(msgspec.json.decode(text), is_in_or=False)


def _require(holds: object, rule: str) -> None:
    if not holds:
        raise InvalidValue(f"{INVALID_PATTERN} {rule}")


def _check_object(pattern: dict[str, Any], *, is_in_or: bool) -> None:
    for name, inner in pattern.items():
        _require(
            not (is_in_or and name in _RESERVED_IN_OR), f"No field in $or may be named {name}."
        )
        if name == "$or":
            _require(isinstance(inner, list) and len(inner) > 1, "$or needs at least two objects.")
            for each in inner:
                _check_object(each, is_in_or=True)
        elif isinstance(inner, dict):
            _check_object(inner, is_in_or=is_in_or)
        else:
            for each in inner:
                _check_alternative(each)


def _check_alternative(pattern: Any) -> None:
    match pattern:
        case {"anything-but": dict(excluded)}:
            _check_excluded_texts(*next(iter(excluded.items())))
        case {"anything-but": excluded}:
            kinds = set(map(type, excluded if isinstance(excluded, list) else [excluded]))
            _require(
                kinds == {str} or kinds <= {int, float},
                "anything-but takes either strings or numbers.",
            )
        case {"numeric": [low_sign, low, high_sign, high]}:
            _require(
                low_sign in (">", ">=") and high_sign in ("<", "<=") and low < high,
                "A numeric range has its lower bound first, and then a greater upper bound.",
            )
        case {"wildcard": text}:
            _check_wildcard(text)
        case {"cidr": text}:
            found = _NETWORK.fullmatch(text)
            _require(
                found and int(found[2]) < (128 if ":" in found[1] else 32),
                "cidr takes an address, a slash, and fewer bits than the address has.",
            )
        case _:
            pass


def _check_excluded_texts(kind: str, operand: Any) -> None:
    _require(kind != "cidr", "anything-but does not take cidr.")
    for text in operand if isinstance(operand, list) else [operand]:
        _require(isinstance(text, str), f"{kind} in anything-but takes only strings.")
        _require(text or kind not in ("prefix", "suffix"), f"{kind} in anything-but is empty.")
        if kind == "wildcard":
            _check_wildcard(text)


def _check_wildcard(text: str) -> None:
    plain = _ESCAPED.sub("x", text)
    _require("\\" not in plain, "A backslash in a wildcard escapes only a star or a backslash.")
    _require("**" not in plain, "A wildcard has two stars in a row.")
    _require(plain.count("*") <= WILDCARDS_MAX, f"A wildcard has more than {WILDCARDS_MAX} stars.")
