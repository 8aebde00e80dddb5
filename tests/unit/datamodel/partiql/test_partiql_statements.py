"""Statements made sense of: conditions, changes, values, and the expressions that they become."""

from itertools import pairwise

import pytest

from datamodel.errors import ValidationError
from datamodel.expressions import parse_condition, read_update
from datamodel.items.key_encoding import KeySchema
from datamodel.partiql import (
    Delete,
    ExpressionWriter,
    Insert,
    Select,
    Update,
    plan_keys,
    prepare_parameters,
    prepare_statement,
    split_key,
    whole_key,
)

SCHEMA = KeySchema("pk", "S", "sk", "N")


def prepare(text, *parameters):
    return prepare_statement(text, lambda: prepare_parameters(parameters))


def where(condition, *parameters):
    return prepare(f"SELECT * FROM Tab WHERE {condition}", *parameters).where


def rendered(tree):
    """An expression with its placeholders filled in."""
    writer = ExpressionWriter()
    text = writer.condition(tree)
    parse_condition(text, writer.names).check_values(writer.values)
    return filled(text, writer)


def filled(text, writer):
    for index in reversed(range(len(writer.values))):
        ((kind, content),) = writer.values[f":{index}"].items()
        text = text.replace(f":{index}", f"{kind}<{content}>")
    for index in reversed(range(len(writer.names))):
        text = text.replace(f"#{index}", writer.names[f"#{index}"])
    return text


@pytest.mark.parametrize(
    ("condition", "expression"),
    [
        ("a = 1", "a = N<1>"),
        ("a.b[0].\"c\" <> 'x'", "a.b[0].c <> S<x>"),
        ("1 < a", "N<1> < a"),
        ("a = b", "a = b"),
        ("a BETWEEN 1 AND b", "a BETWEEN N<1> AND b"),
        ("a IN (1, b)", "a IN (N<1>,b)"),
        ("a NOT IN (1)", "NOT a IN (N<1>)"),
        ("a IS NULL", "attribute_type(a, S<NULL>)"),
        ("a IS NOT NULL", "NOT attribute_type(a, S<NULL>)"),
        ("a IS MISSING", "attribute_not_exists(a)"),
        ("a IS NOT MISSING", "NOT attribute_not_exists(a)"),
        ("a IS STRING", "attribute_type(a, S<S>)"),
        ("a IS NUMERIC", "attribute_type(a, S<N>)"),
        ("a IS LIST", "attribute_type(a, S<L>)"),
        ("'x' IS STRING", "BOOL<True> = BOOL<True>"),
        ("size(a) > 3", "size(a) > N<3>"),
        ("a = 1 AND b = 2 AND c = 3", "a = N<1> AND b = N<2> AND c = N<3>"),
        ("a = 1 AND (b = 2 OR c = 3)", "a = N<1> AND (b = N<2> OR c = N<3>)"),
        ("a = 1 AND b = 2 OR c = 3", "a = N<1> AND b = N<2> OR c = N<3>"),
        ("a = 1 OR (b = 2 OR c = 3)", "a = N<1> OR b = N<2> OR c = N<3>"),
        ("NOT (a = 1 AND b = 2)", "NOT (a = N<1> AND b = N<2>)"),
        ("NOT NOT a = 1", "NOT NOT a = N<1>"),
        ("(((a = 1)))", "a = N<1>"),
        ("contains(a, 'x') = true", "contains(a, S<x>)"),
        ("false = contains(a, 'x')", "NOT contains(a, S<x>)"),
        ("begins_with(a, 'x') <> true", "NOT begins_with(a, S<x>)"),
    ],
)
def test_conditions_become_expressions(condition, expression):
    assert rendered(where(condition)) == expression


@pytest.mark.parametrize(
    ("changes", "expression"),
    [
        ("SET a = 1", "SET a = N<1>"),
        ("SET a = b", "SET a = b"),
        ("SET a = b + 1, c = 1 - d", "SET a = b + N<1>, c = N<1> - d"),
        ("SET a.b[1] = null REMOVE c SET d = 2", "SET a.b[1] = NULL<True>, d = N<2> REMOVE c"),
        ("SET a = list_append(a, b)", "SET a = list_append(a, b)"),
        ("SET a = b + 1 - c", "+SET a = plus(b, N<1>) - c"),
        ("SET a = b - (c - (1 + d)), e = f", "+SET a = b - minus(c, plus(N<1>, d)), e = f"),
        ("SET a = set_delete(a, <<'x'>>) REMOVE b", "REMOVE b DELETE a SS<['x']>"),
        ('SET a."b" = set_add(a.b, <<1>>)', "ADD a.b NS<['1']>"),
    ],
)
def test_changes_become_expressions(changes, expression):
    update = prepare(f"UPDATE Tab {changes} WHERE pk = 'x'")
    assert isinstance(update, Update)
    writer = ExpressionWriter()
    text = writer.update(update.actions)
    read_update(text, writer.names).check_values(writer.values)
    assert filled(text, writer) == expression


def test_sums_of_as_many_terms_as_an_expression_has():
    update = prepare(f"UPDATE Tab SET a = 1{'+1' * 300} WHERE pk = 'x'")
    writer = ExpressionWriter()
    changed = read_update(writer.update(update.actions), writer.names).apply({}, writer.values)
    assert changed.item == {"a": {"N": "301"}}
    for terms in ("1" + "+1" * 301, "1+(" * 20 + "1" + "+1" * 300 + ")" * 20, "1" + "+1" * 3000):
        with pytest.raises(ValidationError, match="The expression contains too many operators"):
            prepare(f"UPDATE Tab SET a = {terms} WHERE pk = 'x'")


def test_statements_by_kind():
    assert isinstance(prepare("SELECT * FROM Tab"), Select)
    assert prepare('SELECT * FROM "Tab"."idx"').index == "idx"
    assert isinstance(prepare("INSERT INTO Tab VALUE {'pk': 'x'}"), Insert)
    assert isinstance(prepare("DELETE FROM Tab WHERE pk = 'x'"), Delete)
    insert = prepare("INSERT INTO Tab VALUE {'pk': 'x', 'n': ?}", {"N": "1.0"})
    assert (insert.item, insert.size) == ({"pk": {"S": "x"}, "n": {"N": "1"}}, 6)


# --- keys --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("condition", "partitions", "ranges", "rest"),
    [
        ("pk = 'a'", "a", 1, None),
        ("'a' = pk", "a", 1, None),
        ("pk = 'a' AND sk = 1", "a", 1, None),
        ("pk = 'a' AND 1 <= sk AND x = 2", "a", 1, "x = N<2>"),
        ("pk = 'a' AND sk <> 1", "a", 1, "sk <> N<1>"),
        ("pk = 'a' AND NOT sk = 1", "a", 1, "NOT sk = N<1>"),
        ("pk = 'a' AND sk IN (1, 2)", "a", 2, None),
        ("pk IN ('a', 'b', 'a') AND sk > 1 AND sk < 5", "a b", 2, None),
        ("pk IN ('a', 1) AND sk > 1 AND sk < 5", "a", 1, None),
        ("pk = 'a' AND sk > 1 AND sk < 'x'", "", 0, None),
        ("pk IN ('a', 'b') AND sk BETWEEN 1 AND 2", "a b", 2, None),
        ("pk = 'a' AND sk > 5 AND sk < 3", "a", 0, None),
        ("pk = 'a' AND pk = 'b'", "", 0, None),
        ("pk = 'a' AND pk = 'a'", "a", 1, None),
        ("pk = 'a' OR pk = 'b'", "a b", 2, "pk = S<a> OR pk = S<b>"),
        ("(pk = 'a' OR pk = 'b') AND sk = 1", "a b", 2, "(pk = S<a> OR pk = S<b>) AND sk = N<1>"),
        ("pk = 'a' AND (x = 1 OR y = 2)", "a", 1, "x = N<1> OR y = N<2>"),
        ("pk = 'a' AND sk = 1 OR pk = 'a' AND sk > 3", "a", 2,
         "pk = S<a> AND sk = N<1> OR pk = S<a> AND sk > N<3>"),
        ("pk = 'a' AND size(sk) = 1", "a", 1, "size(sk) = N<1>"),
        ("pk = 'a' AND pk.x = 1", "a", 1, "pk.x = N<1>"),
    ],
)  # fmt: skip
def test_queries(condition, partitions, ranges, rest):
    plan = plan_keys(where(condition), SCHEMA)
    assert not plan.is_scan
    assert " ".join(value["S"] for value in plan.partition_values) == partitions
    assert len(plan.ranges(300)) == ranges
    assert (None if plan.filter is None else rendered(plan.filter)) == rest
    plan.check_reads(300)
    for descending in (False, True):
        bounds = sorted(plan.ranges(300, descending=descending))
        assert all(start < end for start, end in bounds)
        assert all(one[1] <= two[0] for one, two in pairwise(bounds))


@pytest.mark.parametrize(
    "condition",
    ["x = 1", "pk <> 'a'", "pk > 'a'", "NOT pk = 'a'", "pk = 'a' OR x = 1", "sk = 1", "pk = x",
     "begins_with(pk, 'a')", "x IN (1, 2)", "pk IN ('a', x)"],
)  # fmt: skip
def test_scans(condition):
    tree = where(condition)
    plan = plan_keys(tree, SCHEMA)
    assert plan.is_scan
    assert plan.filter is tree


@pytest.mark.parametrize("condition", ["pk = 'a' AND sk IN (1, 2, 2)", "pk IN ('a', 'b', 'a')"])
def test_a_key_that_is_listed_twice_overlaps(condition):
    with pytest.raises(ValidationError, match="Overlapping conditions"):
        plan_keys(where(condition), SCHEMA).check_reads(300)


@pytest.mark.parametrize(("keys", "sorts", "is_found"), [(51, 5, True), (64, 4, False)])
def test_a_reason_to_scan_is_looked_for_in_256_disjuncts(keys, sorts, is_found):
    listed = f"pk IN {[str(n) for n in range(keys)]} AND sk IN {list(range(sorts))}"
    plan = plan_keys(where(f"{listed} OR pk = 'a' AND sk <> 1"), SCHEMA)
    assert plan.is_scan == is_found
    if not is_found:
        with pytest.raises(ValidationError, match="Too many decomposed read operations"):
            plan.check_reads(300)


def test_too_many_reads():
    many = ",".join(f"'{n}'" for n in range(50))
    assert len(plan_keys(where(f"pk IN ({many})"), SCHEMA).ranges(300)) == 50
    for condition in (
        f"pk IN ({many}, 'x')",
        "pk IN ('a', 'b') AND sk IN (" + ",".join(map(str, range(26))) + ")",
    ):
        with pytest.raises(ValidationError, match="Too many decomposed read operations"):
            plan_keys(where(condition), SCHEMA).check_reads(300)
    with pytest.raises(ValidationError, match="Overlapping conditions"):
        plan_keys(where("pk = 'a'" + " AND (sk = x OR x = 2)" * 60), SCHEMA).check_reads(300)
    # Where the service scans, so many branches are no fault.
    assert not plan_keys(where(f"pk IN ({many}) AND sk <> 1"), SCHEMA).is_scan
    for condition in (
        f"pk IN ({many}, 'x') AND sk <> 1",
        f"pk IN ({many}, 'x') OR flag = 1",
        "pk = 'a'" + " AND (sk = 1 OR sk = 2)" * 60,
        f"pk IN ({many}) AND sk IN (1, 2, 3, 4, 5, 6) OR flag = 1",
    ):
        plan = plan_keys(tree := where(condition), SCHEMA)
        plan.check_reads(300)
        assert (plan.is_scan, plan.filter, plan.partition_values) == (True, tree, ())
    assert plan_keys(
        where("x = 1 AND sk IN (" + ",".join(map(str, range(99))) + ")"), SCHEMA
    ).is_scan


@pytest.mark.parametrize(
    ("condition", "key", "rest"),
    [
        ("pk = 'a' AND sk = 1", {"pk": {"S": "a"}, "sk": {"N": "1"}}, None),
        ("1 = sk AND x = 2 AND pk = 'a'", {"sk": {"N": "1"}, "pk": {"S": "a"}}, "x = N<2>"),
        ("pk = 'a' AND sk = 1 AND sk = 1.0", {"pk": {"S": "a"}, "sk": {"N": "1"}}, None),
        ("pk = 'a' AND sk = 1 AND sk > 0", {"pk": {"S": "a"}, "sk": {"N": "1"}}, "sk > N<0>"),
        ("(pk = 'a' AND sk = 1)", {"pk": {"S": "a"}, "sk": {"N": "1"}}, None),
    ],
)
def test_keys_of_writes(condition, key, rest):
    found, left = split_key(where(condition), SCHEMA)
    assert found == key
    assert (None if left is None else rendered(left)) == rest


@pytest.mark.parametrize(
    ("condition", "whole"),
    [
        ("pk = 'a' AND sk = 1", True),
        ("pk IN ['a'] AND sk = 1", True),
        ("pk = 'a'", False),
        ("pk = 'a' AND sk >= 1", False),
        ("pk = 'a' AND sk = 1 AND x = 1", False),
        ("pk = 'a' AND sk = 1 OR pk = 'b' AND sk = 1", False),
    ],
)
def test_whole_keys(condition, whole):
    assert (whole_key(where(condition), SCHEMA) is not None) == whole
    assert whole_key(None, SCHEMA) is None
