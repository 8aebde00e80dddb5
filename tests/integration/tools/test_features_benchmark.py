"""The benchmark of features: every row runs, a wrong answer is noticed, and its errors are right."""

import json
import math
import subprocess
from types import SimpleNamespace

import pytest

from datamodel.items.items import item_size
from tests.bench.__main__ import commands_of
from tests.bench.capacity.on_postgresql import PROGRAMS
from tests.bench.features.items import SHAPES, Items, Table, View
from tests.bench.features.meters import ALL, NODE, ROUTER, Meter, ratio_of
from tests.bench.features.rows import ROWS
from tests.bench.features.store import Store
from tests.cluster.harness import ROOT


@pytest.mark.needs(str(PROGRAMS / "postgres"), "node-with-dax")
@pytest.mark.timeout(900)
def test_the_small_suite_has_figures_for_every_row_and_peer(tmp_path):
    commands = commands_of("standard", "small", {"FEATURES_ARGS": f"--output {tmp_path}/figures"})
    (command,) = (each for each in commands if "tests.bench.features" in each)
    subprocess.run(command, cwd=ROOT, check=True)
    lines = json.loads((tmp_path / "figures").read_text())
    found = {each["row"]: each["microseconds"] for each in lines if each["counted"] == ALL}
    assert {name: set(each) for name, each in found.items()} == {
        row.name: {"today", "before", *row.peers} for row in ROWS
    }
    zeros = {
        (each["row"], name)
        for each in lines
        for name, figure in each["microseconds"].items()
        if figure <= 0
    }
    assert zeros <= {("http.idle", "PostgreSQL")}, "only a sleeping peer spends nothing"


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("size", [1000, 100_000])
def test_items_have_their_size_as_dynamodb_counts_it(shape, size):
    assert item_size(Items(shape, size).item(1, is_typed=True)) == pytest.approx(size, rel=0.05)


@pytest.mark.parametrize(
    ("numbers", "view", "complaint"),
    [
        ([2, 0, 3], View.WHOLE, "1 items of t are missing"),
        ([0, 1, 2, 3, 3], View.WHOLE, "comes twice"),
        ([0, 1, 2, 3], View.FILTER, "is not due"),
        ([0, 1, 2, 3], View.PROJECTION, "is wrong"),
    ],
)
def test_a_wrong_answer_is_noticed(numbers, view, complaint):
    table = Table("t", Items("text", 1000), 4)
    found = [table.item(each, is_typed=True) for each in numbers]
    with pytest.raises(AssertionError, match=complaint):
        Store.check(SimpleNamespace(is_typed=True), table, found, range(4), view)


def test_a_lost_write_is_noticed():
    table, store = Table("t", Items("text", 1000), 4), SimpleNamespace(is_typed=False)
    found = [table.item(each, is_typed=False) for each in range(4)]
    Store.check(store, table, found, range(4))
    table.advance(1)
    with pytest.raises(AssertionError, match="is wrong"):
        Store.check(store, table, found, range(4))


def test_a_turn_that_is_left_open_counts_until_the_next():
    reading = dict.fromkeys((ALL, ROUTER, "node1", "node2"), 0)
    meter = Meter(reading.copy)
    meter.begin(10**6)
    reading |= {ALL: 9, ROUTER: 4, "node1": 2, "node2": 3}
    meter.begin(10**6)
    assert [meter.turns[0].microseconds(each) for each in (ALL, ROUTER, NODE)] == [9, 4, 3]


def test_changes_of_speed_that_both_meet_add_no_error():
    assert ratio_of([1, 2, 4], [2, 4, 8]) == (0.5, 0)
    assert ratio_of([1, 3], [2, 2]) == (1, 0.5)
    assert math.isnan(ratio_of([1], [2])[1])
