"""The SearchConditionExpression of SearchVectors: equalities joined by AND.

Source: texts as observed on the service, but for that of other operands, which is not on record.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from datamodel.errors import ValidationError
from datamodel.expressions.checker import Usage, Values, check_condition
from datamodel.expressions.parse_cache import ParseCache
from datamodel.expressions.parser import parse_condition_text
from datamodel.expressions.syntax_tree import And, Comparison, ConditionTree, Path, Value
from datamodel.items.attribute_values import AttributeValue

_KIND: Final = "SearchConditionExpression"


def _parse(kind: str, text: str, names: Mapping[str, str]) -> tuple[ConditionTree | None, Usage]:
    return check_condition(kind, parse_condition_text(kind, text), names)


_cache = ParseCache(_parse)


def parse_search_condition(
    text: str, names: Mapping[str, str] | None, values: Values
) -> tuple[dict[str, AttributeValue], Usage]:
    """Return the value that each named attribute must have, and the placeholders used. Raises `ValidationError`."""
    tree, usage = _cache.get(_KIND, text, names)
    for check in usage.checks:
        check(values)
    assert tree is not None, "else a check has failed"
    wanted: dict[str, AttributeValue] = {}
    for name, placeholder in _equalities(tree):
        if name in wanted:
            raise ValidationError(
                f"Invalid {_KIND}: {_KIND} must only contain one condition per attribute"
            )
        wanted[name] = values[placeholder]
    return wanted, usage


def _equalities(tree: ConditionTree) -> Iterator[tuple[str, str]]:
    match tree:
        case And(terms):
            for term in terms:
                yield from _equalities(term)
        case Comparison("=", Path([str(name)]), Value(value)) | Comparison(
            "=", Value(value), Path([str(name)])
        ):
            yield name, value
        case Comparison("=", Path([_, _, *_]), _) | Comparison("=", _, Path([_, _, *_])):
            raise ValidationError(
                f"Invalid {_KIND}: {_KIND} cannot have conditions on nested attributes"
            )
        case Comparison("="):
            raise ValidationError(
                f"Invalid {_KIND}: A condition must compare a top-level attribute with a value"
            )
        case _:
            raise ValidationError(f"Invalid {_KIND}: Invalid comparator used in {_KIND}")
