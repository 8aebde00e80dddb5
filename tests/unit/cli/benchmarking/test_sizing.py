"""The arithmetic from a load to machines, and that the manual has the same figures and results."""

import re

import pytest

from cli.benchmarking import sizing
from cli.benchmarking.sizing import Cost, measured_cost, published_cost, size_zone
from tests.docs.examples import ROOT
from tests.unit.cli.benchmarking.plans import plan_of

PAGE = (ROOT / "docs/run/sizing.md").read_text()


def row(beginning: str, page: str = PAGE) -> list[str]:
    """The cells of the first row of a table that begins so."""
    line = next(each for each in page.splitlines() if each.startswith(f"| {beginning}"))
    return [cell.strip() for cell in line.split("|")[1:-1]]


def number(pattern: str) -> int:
    return int(re.search(pattern, PAGE)[1].replace(",", ""))


def test_the_published_figures_are_the_manuals():
    assert row("CPU of a strong GetItem")[1].startswith(f"{sizing.GET_US} µs")
    assert row("CPU of a PutItem")[1].startswith(f"{sizing.PUT_US} µs")
    performance = (ROOT / "docs/run/performance.md").read_text()
    cpu = performance.partition("## CPU of a request")[2]
    requests = ("strong get", "put |", f"Query of {sizing.QUERY_ITEMS} items")
    assert [row(each, cpu)[-1] for each in requests] == [
        f"{each} µs" for each in (sizing.GET_US, sizing.PUT_US, sizing.QUERY_US)
    ]
    assert f"items of {sizing.PUBLISHED_ITEM_BYTES / 1000:g} KB" in performance


def test_the_example_of_the_sizing_page():
    rate, data_gb = number(r"## From .* and ([\d,]+) writes"), number(r"## From (\d+) TB") * 1000
    zone = size_zone(rate, Cost(0, sizing.PUT_US), data_gb)
    machines = f"machines with {sizing.MACHINE_CORES} cores and {sizing.MACHINE_GB // 1000} TB"
    results = {
        "cores, at the cost of a write with three nodes": zone.cores_with_three_nodes,
        "cores, at its cost with many nodes": zone.cores,
        "storage nodes, for the writes": zone.cores,
        "storage nodes, for the data": zone.nodes_for_data,
        "disk": f"{zone.disk_gb / 1000:g} TB",
        machines: zone.machines,
        "nodes per host": zone.nodes_per_host,
    }
    assert {name: row(name)[-1] for name in results} == {n: str(r) for n, r in results.items()}
    assert number(r"\*\*(\d+) machines\*\*") == zone.machines * sizing.ZONES
    indexed = size_zone(rate, Cost(0, number(r"recovery \| ([\d,]+) µs")), data_gb)
    assert number(r"writes need (\d+) machines") == indexed.machines * sizing.ZONES


def test_the_reads_of_the_sizing_page():
    zone = size_zone(number(r"([\d,]+) strong reads a second need"), Cost(sizing.GET_US, 0), 0)
    assert zone.cores == number(r"need (\d+) more cores")


def test_a_small_load_needs_one_node_in_each_zone_and_pays_no_factor():
    assert size_zone(1500, Cost(0, 1000), 0.01) == (1, 1, 1, 0.015, 1, 1)


def test_data_alone_can_decide():
    zone = size_zone(10, Cost(100, 0), 20_000)
    assert (zone.machines, zone.nodes_for_data, zone.nodes_per_host) == (8, 40, 5)


def test_a_cost_that_was_measured_on_many_nodes_gets_no_factor():
    few, many = (measured_cost(plan_of("a"), 600, nodes) for nodes in (3, 12))
    assert few.total_us == pytest.approx(600)
    assert size_zone(100_000, many, 1).cores == 40 < size_zone(100_000, few, 1).cores


def test_each_operation_is_priced():
    assert published_cost(plan_of("c")).total_us == sizing.GET_US
    assert published_cost(plan_of("f"))[:2] == (sizing.GET_US, sizing.PUT_US / 2)
    assert published_cost(plan_of("e")).read_us > sizing.QUERY_US
