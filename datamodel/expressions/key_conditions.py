"""Key conditions: KeyConditionExpression, the partition key and sort range of a Query.

The grammar is that of conditions; what is left of it after the checks here is one equality on the partition
key and at most one range on the sort key, joined by AND in any order, each with the attribute on either side.

Source: order and texts as observed on the service by the authors of dynalite and, newer, of the parity suite for
DynamoDB and of ExtendDB.
"""

from collections.abc import Mapping
from typing import Final, cast

import msgspec

from datamodel.errors import ValidationError
from datamodel.expressions.checker import Usage, Values, check_condition
from datamodel.expressions.index_conditions import check_count, partition_value, typed_term
from datamodel.expressions.parse_cache import ParseCache
from datamodel.expressions.parser import parse_condition_text
from datamodel.expressions.syntax_tree import (
    And,
    Between,
    Comparison,
    ConditionTree,
    Function,
    In,
    Not,
    Operand,
    Or,
    Path,
    Value,
)
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.key_encoding import (
    KeySchema,
    SortCondition,
    SortOperator,
    check_partition_value,
    check_sort_value,
)

_KIND: Final = "KeyConditionExpression"
_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


class KeyCondition(msgspec.Struct, frozen=True):
    """A Query's key condition, bound to the key of a table or a local index.

    Attributes:
        partition_value: The value of the partition key, one that it can have.
        sort: The condition on the sort key, if any; its operands are values that the key can have.
    """

    partition_value: AttributeValue
    sort: SortCondition | None


class _Term(msgspec.Struct, frozen=True):
    operator: SortOperator
    placeholders: tuple[str, ...]


class KeyExpression:
    """A parsed key condition, before the table is known. Immutable; shared by requests alike.

    The service's order is: the filter, parse (`parse_key_expression`), `check_values`, the projection,
    unused placeholders, `check_shape`, whether the table exists, `bind_to_key`.

    Attributes:
        names_used: Placeholders for names in it, `#` included.
        values_used: Placeholders for values in it, `:` included.
        attributes: The attributes that it has conditions on; complete once `check_shape` has passed.
    """

    __slots__ = ("_checks", "_shape_texts", "_terms", "attributes", "names_used", "values_used")

    def __init__(self, tree: ConditionTree | None, usage: Usage) -> None:
        self._checks = usage.checks
        # The error's older and newer text. The exception is not kept: raised for many requests, it would collect
        # their tracebacks.
        self._shape_texts: tuple[str, str | None] | None = None
        self._terms: dict[str, _Term] = {}
        self.names_used = usage.names_used
        self.values_used = usage.values_used
        if tree is not None:
            try:
                _collect(tree, self._terms)
            except ValidationError as error:
                self._shape_texts = error.message, error.newer
        self.attributes = frozenset(self._terms)

    def placeholder_of(self, attribute: str) -> str:
        """Return the placeholder of the first value that one of `attributes` is compared with."""
        return self._terms[attribute].placeholders[0]

    def check_values(self, values: Values) -> None:
        """Check the request's values against the expression.

        Raises:
            ValidationError: A value is not defined, or has a type that an operator or function refuses.
        """
        for check in self._checks:
            check(values)

    def check_shape(self) -> None:
        """Check that the expression has the form of a key condition, whatever the key.

        Raises:
            ValidationError: It has another form.
        """
        if self._shape_texts is not None:
            message, newer = self._shape_texts
            raise ValidationError(message, newer=newer)

    def placeholders_of(self, attribute: str) -> tuple[str, ...]:
        """The placeholders of the values that an attribute is compared with."""
        term = self._terms.get(attribute)
        return () if term is None else term.placeholders

    def terms(self, values: Values) -> dict[str, SortCondition]:
        """The condition on each attribute, for `bind_to_key` or `bind_to_index`. The checks must have passed."""
        return {
            name: SortCondition(term.operator, tuple([values[each] for each in term.placeholders]))
            for name, term in self._terms.items()
        }


def bind_to_key(terms: Mapping[str, SortCondition], schema: KeySchema) -> KeyCondition:
    """The condition on the key of a table or a local index, from the conditions by attribute.

    Raises:
        ValidationError: They do not fit the key.
    """
    check_count(terms, 1 if schema.sort_name is None else 2)
    value = partition_value(terms, schema.partition_name, schema.partition_type)
    if len(terms) == 1:
        check_partition_value(schema.partition_name, value)
        return KeyCondition(value, None)
    assert schema.sort_name is not None
    assert schema.sort_type is not None
    sort = typed_term(terms, schema.sort_name, schema.sort_type)
    check_partition_value(schema.partition_name, value)
    for operand in sort.operands:
        check_sort_value(schema.sort_name, operand)
    return KeyCondition(value, sort)


# --- the form of a key condition ---------------------------------------------------------------------------


def _collect(tree: ConditionTree, terms: dict[str, _Term]) -> None:
    """Fills in the terms by attribute, in the order of the text."""
    if isinstance(tree, And):
        for term in tree.terms:
            _collect(term, terms)
        return
    operator, operands = _parts(tree)
    name = ""
    position = 0
    placeholders = []
    for index, operand in enumerate(operands):
        if isinstance(operand, Function):
            message = "KeyConditionExpressions cannot contain nested operations"
            raise ValidationError(message, newer=f"Invalid {_KIND}: {message}")
        if isinstance(operand, Path):
            if name:
                raise ValidationError(
                    "Invalid condition in KeyConditionExpression: "
                    "Multiple attribute names used in one condition"
                )
            if len(operand.elements) > 1:
                raise ValidationError(
                    "Invalid KeyConditionExpression: "
                    "KeyConditionExpressions cannot have conditions on nested attributes"
                )
            name, position = str(operand.elements[0]), index
        else:
            assert isinstance(operand, Value), "key conditions are made from text"
            placeholders.append(operand.name)
    if not name:
        raise ValidationError(
            "Invalid condition in KeyConditionExpression: No key attribute specified"
        )
    if name in terms:
        raise ValidationError(
            f"Invalid {_KIND}: KeyConditionExpressions must only contain one condition per key"
        )
    if position == 1:
        operator = _MIRRORED[operator]
    terms[name] = _Term(cast("SortOperator", operator), tuple(placeholders))


def _parts(
    tree: Comparison | Between | In | Function | Or | Not,
) -> tuple[str, tuple[Operand, ...]]:
    """Operator and operands of one comparison."""
    operator: str
    operands: tuple[Operand, ...]
    match tree:
        case Comparison():
            operator, operands = tree.operator, (tree.left, tree.right)
        case Between():
            operator, operands = "BETWEEN", (tree.operand, tree.low, tree.high)
        case Function():
            operator, operands = tree.name, tree.arguments
        case In():
            operator, operands = "IN", ()
        case Or():
            operator, operands = "OR", ()
        case Not():
            operator, operands = "NOT", ()
    if operator not in _MIRRORED and operator not in ("BETWEEN", "begins_with"):
        message = f"Invalid operator used in {_KIND}"
        raise ValidationError(f"{message}: {operator}", newer=f"Invalid {_KIND}: {message}")
    if operator not in _MIRRORED and not isinstance(operands[0], Path):
        raise ValidationError(
            f"Invalid condition in KeyConditionExpression: {operator} operator must have the key "
            "attribute as its first operand"
        )
    return operator, operands


# --- parsing -----------------------------------------------------------------------------------------------


def _parse(kind: str, text: str, names: Mapping[str, str]) -> KeyExpression:
    return KeyExpression(*check_condition(kind, parse_condition_text(kind, text), names))


_cache = ParseCache(_parse)


def parse_key_expression(text: str, names: Mapping[str, str] | None) -> KeyExpression:
    """Parse a key condition whose table is not known yet.

    Raises:
        ValidationError: With the service's text; see also `KeyExpression.check_values`.
    """
    return _cache.get(_KIND, text, names)


def parse_key_condition(
    text: str, names: Mapping[str, str] | None, values: Values, schema: KeySchema
) -> KeyCondition:
    """Parse and check a key condition in one go.

    Args:
        text: The expression.
        names: `ExpressionAttributeNames`.
        values: Normal values.
        schema: Key schema of the table or index that is queried.

    Raises:
        ValidationError: With the service's text.
    """
    expression = parse_key_expression(text, names)
    expression.check_values(values)
    expression.check_shape()
    return bind_to_key(expression.terms(values), schema)
