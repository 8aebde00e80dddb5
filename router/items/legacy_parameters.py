"""Parameters from before expressions: when they may be given, what may be in them, and what they become.

Conditions and updates become texts for the storage node (`datamodel.expressions.legacy`), KeyConditions a range
of keys here.

Source: rules and texts as observed on the service by the authors of dynalite and of ExtendDB.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from datamodel.api.requests.items import AttributeValueUpdate, ExpectedAttributeValue
from datamodel.api.requests.items import Condition as ConditionMember
from datamodel.errors import ValidationError
from datamodel.expressions import Condition, Projection, Update, read_condition, read_update
from datamodel.expressions.legacy import LegacyAction, LegacyTerm, condition_text, update_text
from datamodel.expressions.syntax_tree import Path
from datamodel.expressions.updates import TOO_LARGE
from datamodel.items.attribute_values import (
    EMPTY_NAME,
    TOO_DEEP,
    TYPES,
    AttributeValue,
    check_name_sizes,
    compare,
    normalise_operand,
    normalise_value,
    type_of,
)
from datamodel.items.key_encoding import SortCondition, SortOperator
from datamodel.limits import (
    EXPRESSION_PLACEHOLDERS_SIZE_BYTES_MAX,
    ITEM_SIZE_BYTES_MAX,
    LEGACY_COMPARISONS_MAX,
)

_INVALID: Final = "One or more parameter values were invalid: "

_ANY: Final = TYPES
_SCALARS: Final = frozenset(("S", "N", "B"))
_MEMBERS: Final = _SCALARS | {"BOOL", "NULL"}
# Operator: (fewest operands, most operands, types of operands).
_OPERATORS: Final[Mapping[str, tuple[int, int | None, frozenset[str]]]] = {
    "EQ": (1, 1, _ANY),
    "NE": (1, 1, _ANY),
    "LE": (1, 1, _SCALARS),
    "LT": (1, 1, _SCALARS),
    "GE": (1, 1, _SCALARS),
    "GT": (1, 1, _SCALARS),
    "NOT_NULL": (0, 0, _ANY),
    "NULL": (0, 0, _ANY),
    "CONTAINS": (1, 1, _MEMBERS),
    "NOT_CONTAINS": (1, 1, _MEMBERS),
    "BEGINS_WITH": (1, 1, frozenset(("S", "B"))),
    "IN": (1, None, _SCALARS),
    "BETWEEN": (2, 2, _SCALARS),
}
_SORT_OPERATORS: Final[Mapping[str, SortOperator]] = {
    "EQ": "=",
    "LE": "<=",
    "LT": "<",
    "GE": ">=",
    "GT": ">",
    "BEGINS_WITH": "begins_with",
    "BETWEEN": "BETWEEN",
}
_ADDABLE: Final = frozenset(("N", "SS", "NS", "BS", "L"))
_DELETABLE: Final = frozenset(("SS", "NS", "BS"))


# --- which parameters come together --------------------------------------------------------------------------


def check_mixing(expressions: Mapping[str, object], legacy: Mapping[str, object]) -> None:
    """Check that a request does not use both kinds of parameters, and what ConditionalOperator comes with.

    Args:
        expressions: The operation's expression members in the service's order, None for those not given.
        legacy: Its legacy members, in the same form.

    Raises:
        ValidationError: With the service's text.
    """
    given = [name for name, value in legacy.items() if value is not None]
    if not given:
        return
    new = [name for name, value in expressions.items() if value is not None]
    if new:
        # A key condition of the old kind may go with a filter or projection of the new kind.
        old = [
            name
            for name in given
            if name != "KeyConditions" or expressions.get("KeyConditionExpression") is not None
        ]
        if old:
            raise ValidationError(
                "Can not use both expression and non-expression parameters in the same request: "
                f"Non-expression parameters: {{{', '.join(old)}}} "
                f"Expression parameters: {{{', '.join(new)}}}"
            )
    if "ConditionalOperator" in given:
        _check_conditional_operator(legacy)


def _check_conditional_operator(legacy: Mapping[str, Any]) -> None:
    conditions = legacy.get("Expected") or legacy.get("QueryFilter") or legacy.get("ScanFilter")
    if not conditions:
        raise ValidationError("ConditionalOperator cannot be used without Filter or Expected")
    if len(conditions) == 1:
        # Most regions check the depth of Scan's one condition before that. Source: parity suite, October 2026.
        if "ScanFilter" in legacy:
            for member in conditions.values():
                _check_depth(member.AttributeValueList or ())
        raise ValidationError(
            "ConditionalOperator can only be used when Filter or Expected has two or more elements"
        )


def _check_depth(values: Collection[AttributeValue]) -> None:
    for value in values:
        try:
            normalise_operand(value)
        except ValidationError as error:
            if error.message == TOO_DEEP:
                raise


def _check_names(names: Collection[str]) -> None:
    """Check that each attribute name has 1 to 65,535 bytes."""
    if "" in names:
        raise ValidationError(EMPTY_NAME)
    check_name_sizes(names)


# --- AttributesToGet -----------------------------------------------------------------------------------------


def check_attributes_to_get(names: Sequence[str]) -> None:
    """Check `AttributesToGet`.

    Raises:
        ValidationError: An attribute is named twice, or not at all.
    """
    seen: set[str] = set()
    _check_names(names)
    for name in names:
        if name in seen:
            raise ValidationError(f"{_INVALID}Duplicate value in attribute name: {name}")
        seen.add(name)


def attributes_projection(names: Sequence[str]) -> Projection:
    """The projection that `AttributesToGet` asks for; its names are whole attributes, never paths."""
    return Projection([Path((name,)) for name in names])


# --- conditions ----------------------------------------------------------------------------------------------


@dataclass(slots=True)
class LegacyCondition:
    """A condition and its values.

    Attributes:
        condition: The checked condition.
        text: The condition as text for storage nodes.
        values: Normal values by placeholder.
    """

    condition: Condition
    text: str
    values: dict[str, AttributeValue]


def filter_condition(
    conditions: Mapping[str, ConditionMember] | None, operator: str | None
) -> LegacyCondition | None:
    """What QueryFilter or ScanFilter asks for; None if nothing.

    Args:
        conditions: By attribute.
        operator: `ConditionalOperator`.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    if not conditions:
        return None
    return _condition(
        [
            (name, member.ComparisonOperator, member.AttributeValueList)
            for name, member in conditions.items()
        ],
        operator,
    )


def expected_condition(
    expected: Mapping[str, ExpectedAttributeValue] | None, operator: str | None
) -> LegacyCondition | None:
    """Return the condition of Expected. Arguments and errors are those of `filter_condition`."""
    if not expected:
        return None
    return _condition(
        [(name, *_expected_term(name, member)) for name, member in expected.items()], operator
    )


def _condition(
    given: Sequence[tuple[str, str, Sequence[AttributeValue] | None]], operator: str | None
) -> LegacyCondition:
    parts = [(name, comparison, _operands(comparison, raw)) for name, comparison, raw in given]
    if sum(1 + len(operands) for _, _, operands in parts) > LEGACY_COMPARISONS_MAX:
        raise ValidationError(
            f"{_INVALID}More than {LEGACY_COMPARISONS_MAX} conditions and operands"
        )
    _check_names([name for name, _, _ in parts])
    values: dict[str, AttributeValue] = {}
    terms: list[LegacyTerm] = []
    for name, comparison, operands in parts:
        placeholders = [f":c{len(values) + index}" for index in range(len(operands))]
        values.update(zip(placeholders, operands, strict=True))
        terms.append((comparison, name, *placeholders))
    text = condition_text(terms, operator or "AND")
    return LegacyCondition(read_condition(text, None), text, values)


def _operands(operator: str, raw: Sequence[AttributeValue] | None) -> list[AttributeValue]:
    """Return an operator's normal operands, after checking their number, types and order."""
    operands = [normalise_operand(each)[0] for each in raw or ()]
    fewest, most, types = _OPERATORS[operator]
    if len(operands) < fewest or (most is not None and len(operands) > most):
        raise ValidationError(
            f"{_INVALID}Invalid number of argument(s) for the {operator} ComparisonOperator"
        )
    kinds = [type_of(operand) for operand in operands]
    if kinds and kinds[0] not in types:
        raise ValidationError(
            f"{_INVALID}ComparisonOperator {operator} is not valid for {kinds[0]} "
            "AttributeValue type"
        )
    if len(set(kinds)) > 1:
        raise ValidationError(
            f"{_INVALID}AttributeValues inside AttributeValueList must be of same type"
        )
    if operator == "BETWEEN":
        order = compare(operands[0], operands[1])
        if order is not None and order > 0:
            raise ValidationError(
                f"{_INVALID}The BETWEEN condition was provided a range where the lower bound is "
                "greater than the upper bound"
            )
    return operands


def _expected_term(name: str, member: ExpectedAttributeValue) -> tuple[str, Sequence[Any] | None]:
    """Comparison operator and unchecked operands of one attribute's expectation."""
    operator, listed = member.ComparisonOperator, member.AttributeValueList
    # A null value counts as absent.
    has_value = member.Value is not None
    if listed is not None and has_value:
        raise ValidationError(
            f"{_INVALID}Value and AttributeValueList cannot be used together for Attribute: {name}"
        )
    if operator is not None:
        if member.Exists is not None:
            raise ValidationError(
                f"{_INVALID}Exists and ComparisonOperator cannot be used together for "
                f"Attribute: {name}"
            )
        if listed is None and not has_value and operator not in ("NULL", "NOT_NULL"):
            raise ValidationError(
                f"{_INVALID}Value or AttributeValueList must be used with ComparisonOperator: "
                f"{operator} for Attribute: {name}"
            )
        return operator, [member.Value] if has_value else listed
    if listed is not None:
        raise ValidationError(
            f"{_INVALID}AttributeValueList can only be used with a ComparisonOperator for "
            f"Attribute: {name}"
        )
    if member.Exists is False:
        if has_value:
            raise ValidationError(
                f"{_INVALID}Value cannot be used when Exists is false for Attribute: {name}"
            )
        return "NULL", []
    if not has_value:
        exists = "null" if member.Exists is None else "true"
        raise ValidationError(
            f"{_INVALID}Value must be provided when Exists is {exists} for Attribute: {name}"
        )
    return "EQ", [member.Value]


# --- updates -------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class LegacyChange:
    """The update that AttributeUpdates describes, and its values.

    Attributes:
        update: The checked update.
        text: The update as text for storage nodes.
        values: Normal values by placeholder.
    """

    update: Update
    text: str
    values: dict[str, AttributeValue] = field(default_factory=dict)


def attribute_updates(updates: Mapping[str, AttributeValueUpdate] | None) -> LegacyChange | None:
    """What AttributeUpdates asks for; None if nothing: the item is only made to exist.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    if not updates:
        return None
    values: dict[str, AttributeValue] = {}
    actions: list[LegacyAction] = []
    size = 0
    _check_names(updates)
    for name, member in updates.items():
        action = member.Action or "PUT"
        if member.Value is None:
            if action != "DELETE":
                raise ValidationError(
                    f"{_INVALID}Only DELETE action is allowed when no attribute value is specified"
                )
            actions.append((action, name, None))
            continue
        value, value_size = normalise_value(member.Value)
        size += value_size
        kind = type_of(value)
        if action == "DELETE" and kind not in _DELETABLE:
            raise ValidationError(
                f"{_INVALID}DELETE action with value is not supported for the type {kind}"
            )
        if action == "ADD" and kind not in _ADDABLE:
            raise ValidationError(f"{_INVALID}ADD action is not supported for the type {kind}")
        placeholder = f":u{len(values)}"
        values[placeholder] = value
        actions.append((action, name, placeholder))
    if (
        sum(map(len, updates)) > ITEM_SIZE_BYTES_MAX
        or size > EXPRESSION_PLACEHOLDERS_SIZE_BYTES_MAX
    ):
        # Removals count for no other limit. More names than an item can have, or more values than an expression,
        # never become work for a leader.
        raise ValidationError(TOO_LARGE)
    text = update_text(actions)
    return LegacyChange(read_update(text, None), text, values)


# --- key conditions ------------------------------------------------------------------------------------------


def key_conditions(conditions: Mapping[str, ConditionMember]) -> dict[str, SortCondition]:
    """Check KeyConditions as far as possible without the table, and return the condition on each attribute.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    if not conditions:
        raise ValidationError("Conditions can be of length 1 or 2 only")
    terms: dict[str, SortCondition] = {}
    for name, member in conditions.items():
        operands = _operands(member.ComparisonOperator, member.AttributeValueList)
        operator = _SORT_OPERATORS.get(member.ComparisonOperator)
        if operator is None:
            raise ValidationError(
                f"{_INVALID}Attempted conditional constraint is not an indexable operation"
            )
        terms[name] = SortCondition(operator, tuple(operands))
    return terms
