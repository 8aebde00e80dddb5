"""The longest and deepest statements, through all that routers and storage nodes do with them."""

import inspect
import sys

import pytest

from datamodel.errors import ValidationError
from datamodel.expressions import parse_condition, parse_update, read_condition, read_update
from datamodel.items.key_encoding import KeySchema
from datamodel.partiql import ExpressionWriter, plan_keys, prepare_statement

ITEM = {"pk": {"S": "k"}, "n": {"N": "1"}, "s": {"S": "x"}, "b": {"BOOL": True}}
TOO_MANY = "The expression contains too many operators; operator count: 301"
FRAMES_MAX = 750
"""Python allows 1,000 frames. The rest is left to the callers."""


@pytest.fixture(autouse=True)
def _short_stack():
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(len(inspect.stack(0)) + FRAMES_MAX)
    yield
    sys.setrecursionlimit(limit)


def nested(shape, levels):
    before, inner, after = shape.split("|")
    return before * levels + inner + after * levels


def holds(condition):
    where = prepare_statement(f"SELECT * FROM Tab WHERE {condition}", tuple).where
    plan_keys(where, KeySchema("pk", "S", "sk", "N"))
    writer = ExpressionWriter()
    parsed = read_condition(writer.condition(where), writer.names)
    return parsed.evaluate(ITEM, writer.values)


def updated(assignments):
    statement = prepare_statement(f"UPDATE Tab SET {assignments} WHERE pk = 'k'", tuple)
    writer = ExpressionWriter()
    return (
        read_update(writer.update(statement.actions), writer.names).apply(ITEM, writer.values).item
    )


@pytest.mark.parametrize(
    ("shape", "levels"),
    [
        ("NOT |n = 2|", 299),
        ("|n = 1| = true", 299),
        ("|n = 2| <> true", 299),
        ("(n = 1 AND |n = 1|)", 149),
        ("NOT (n = 2 OR |n = 2|)", 99),
        ("n = 1 AND (n = 2 OR (|n = 1|))", 74),
        ("(n = 2 OR |n = 1|) = true", 74),
        ("(pk = 'k' AND |n = 1|)", 149),
        ("(pk = 'j' OR NOT |pk = 'j'|)", 99),
    ],
)
def test_a_condition_nests_as_deep_as_its_operators_allow(shape, levels):
    assert holds(nested(shape, levels))
    with pytest.raises(ValidationError, match=TOO_MANY):
        holds(nested(shape, levels + 1))


@pytest.mark.parametrize(
    ("shape", "result"),
    [
        ("|n| + 1", 301),
        ("1 + (|n|)", 301),
        ("if_not_exists(z, |n|)", 1),
    ],
)
def test_an_assigned_value_nests_as_deep_as_its_operators_allow(shape, result):
    assert updated("r = " + nested(shape, 300))["r"] == {"N": str(result)}
    with pytest.raises(ValidationError, match=TOO_MANY):
        updated("r = " + nested(shape, 301))


@pytest.mark.parametrize("levels", [299, 300, 301, 302, 2000])
@pytest.mark.parametrize(
    "shape",
    ["size(|s|)", "contains(l, |1|)", "attribute_type(|s|, 'BOOL')", "-(|n|)", "[|1|]", "m[|k|]"],
)
def test_deep_operands_are_evaluated_or_refused(shape, levels):
    operand = nested(shape, levels)
    with pytest.raises(ValidationError):
        updated(f"r = {operand}")
    if shape.startswith("attribute_type") and levels == 299:
        assert holds(f"b = {operand}")
    else:
        with pytest.raises(ValidationError):
            holds(f"b = {operand}")


def test_parentheses_are_no_operators():
    assert holds(nested("(|n = 1|)", 2000))
    assert updated("r = " + nested("(|n|)", 2000))["r"] == {"N": "1"}


def test_a_statement_may_be_longer_than_an_expression():
    item = updated(", ".join(f"a{number} = {number}" for number in range(500)))
    assert [item[f"a{number}"]["N"] for number in range(500)] == [str(n) for n in range(500)]
    twos = f"n IN [{','.join('2' * 100)}] OR " * 30
    assert holds(twos + "n = 1")
    assert not holds(twos + "n = 3")


@pytest.mark.parametrize(
    ("read", "parse", "text"),
    [(read_condition, parse_condition, "a = :v"), (read_update, parse_update, "SET a = :v")],
)
def test_a_client_cannot_send_a_long_text_that_a_statement_has_cached(read, parse, text):
    parse(text.ljust(4096), None)
    read(text.ljust(4097), None)
    with pytest.raises(ValidationError, match="Expression size has exceeded"):
        parse(text.ljust(4097), None)
