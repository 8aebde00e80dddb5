"""The checker of serialisable histories: what it must find, and what it must not."""

import pytest

from tests.cluster.serializability import Transaction, check, part_of_key


def t(name, began=0.0, ended=100.0, appended=None, seen=None, is_known=True):
    return Transaction(name, began, ended, appended or {}, seen or {}, is_known)


def test_one_after_the_other():
    history = [
        t("a", 0, 1, {"x": 1, "y": 1}),
        t("b", 2, 3, {"x": 2}, {"x": [1], "y": [1]}),
        t("c", 4, 5, seen={"x": [1, 2], "y": [1]}),
    ]
    assert check(history, {"x": [1, 2], "y": [1]}) == ""


@pytest.mark.parametrize(
    ("history", "lists", "finding"),
    [
        ([t("a", appended={"x": 1, "y": 1})], {"x": [1]}, "half of a"),
        ([t("a", appended={"x": 1})], {}, "a is lost"),
        ([t("a", appended={"x": 1})], {"x": [1, 1]}, "twice"),
        ([], {"x": [1]}, "nobody"),
        ([t("a", appended={"x": 1}), t("b", seen={"x": [2]})], {"x": [1]}, "never so"),
        # A reader that saw one half of another transaction.
        (
            [t("a", appended={"x": 1, "y": 1}), t("b", seen={"x": [1], "y": []})],
            {"x": [1], "y": [1]},
            "no order",
        ),
        # Write skew: each saw the other's item as it was before.
        (
            [
                t("a", appended={"x": 1}, seen={"y": []}),
                t("b", appended={"y": 1}, seen={"x": []}),
            ],
            {"x": [1], "y": [1]},
            "no order",
        ),
        # Lost update: the second appended to what it had not seen.
        (
            [t("a", appended={"x": 1}, seen={"x": []}), t("b", appended={"x": 2}, seen={"x": []})],
            {"x": [1, 2]},
            "no order",
        ),
        # What was answered is not seen by who begins afterwards.
        (
            [t("a", 0, 1, {"x": 1}), t("b", 2, 3, seen={"x": []})],
            {"x": [1]},
            "no order",
        ),
        # Three, each after the one before.
        (
            [
                t("a", appended={"x": 1}, seen={"z": []}),
                t("b", appended={"y": 1}, seen={"x": []}),
                t("c", appended={"z": 1}, seen={"y": []}),
            ],
            {"x": [1], "y": [1], "z": [1]},
            "no order",
        ),
    ],
)
def test_what_no_order_explains(history, lists, finding):
    assert finding in check(history, lists)


def test_an_unknown_outcome_may_be_either():
    unknown = t("u", 0, float("inf"), {"x": 1, "y": 1}, is_known=False)
    assert check([unknown], {}) == ""
    assert check([unknown], {"x": [1], "y": [1]}) == ""
    assert "half" in check([unknown], {"x": [1], "y": []})
    reader = t("r", 5, 6, seen={"x": [1], "y": [1]})
    assert check([unknown, reader], {"x": [1], "y": [1]}) == ""


def test_those_at_the_same_time_may_come_in_either_order():
    history = [t("a", 0, 5, {"x": 1}), t("b", 1, 4, {"x": 2}), t("r", 2, 3, seen={"x": [2]})]
    assert check(history, {"x": [2, 1]}) == ""


def test_each_list_by_itself():
    """A read between the two parts of a transaction: no order explains it, but each list by itself is right."""
    history = [
        t("a", 0, 5, {"x": 1, "y": 1}),
        t("r", 1, 2, seen={"x": [1]}),
        t("s", 3, 4, seen={"y": []}),
    ]
    lists = {"x": [1], "y": [1]}
    assert "no order" in check(history, lists)
    for key, values in lists.items():
        parts = [part for each in history if (part := part_of_key(each, key))]
        assert len(parts) == 2
        assert check(parts, {key: values}) == ""
