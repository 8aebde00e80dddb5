"""SPIN checks the model of the transaction protocol, whole and without each of its rules."""

import re
from pathlib import Path

import pytest

from tests.support.spin import assert_no_error, search

MODEL = Path(__file__).parents[2] / "docs/testing/transactions.pml"

pytestmark = pytest.mark.needs("spin", "gcc")


def test_no_order_of_events_leaves_a_transaction_in_part(tmp_path):
    report = search(MODEL, tmp_path)
    assert_no_error(report)
    unreached = set(re.findall(r'pml:\d+, state \d+, "(.*)"', report))
    assert unreached == {"-end-"}, report


@pytest.mark.parametrize("rule", ["FENCE", "REPORT", "SURVEY", "FLOOR", "RECEIPT", "DRAIN"])
def test_each_rule_is_needed(tmp_path, rule):
    assert "assertion violated" in search(MODEL, tmp_path, f"-DWITHOUT={rule}")
