"""Costs, and the limits within which advice is given."""

import shlex
from dataclasses import replace

import msgspec
import pytest

from catalog.tables.table_descriptions import TableDescription
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from services.advice import problems
from services.advice.commands import Commands
from services.advice.costs import INFREQUENT_ACCESS, STANDARD, table_costs
from services.advice.coverage import Coverage, coverage
from services.advice.findings import money
from services.advice.hot_keys import KeyLoad
from services.advice.nodes import headroom, node_findings
from services.advice.prices import read_prices, shipped_text
from services.advice.replay import USUAL_SCALING
from services.advice.savings import savings
from services.advice.usage import Span, TableUsage, part_usage

HOUR, DAY, GB = 3600, 86_400, 2**30
START = 20_000 * DAY
WEEK = Span(START, START + 7 * DAY)
PRICES = read_prices(shipped_text())
COMMANDS = Commands("us-east-1", "http://cluster")
SPARE = (80_000, 80_000)
TABLE = TableDescription(
    "items", 256, "", "ACTIVE", KeySchema("pk", "S"), (("pk", "S"),), "PAY_PER_REQUEST", 0
)
FIXED = replace(TABLE, billing_mode="PROVISIONED", read_units=1, write_units=10)


def usage_of(writes_s, table=TABLE, present=None, size=0):
    """Of a table and its indexes, which all get these writes a second in each minute, and no reads."""
    span = Span(START, START + 60 * len(writes_s))
    consumed = [0] * len(writes_s), [60 * each for each in writes_s]
    names = ("", *(index.name for index in table.global_indexes))
    parts = [part_usage(name, span, consumed, present) for name in names]
    return TableUsage(table, span, parts, size, 0)


def costs_of(usage, prices=PRICES):
    return {(cost.plan, cost.table_class): cost for cost in table_costs(usage, prices)}


def titles(usage, spare=SPARE):
    found = savings(usage, table_costs(usage, PRICES), PRICES, COMMANDS, spare)
    return [each.title.removeprefix("On AWS, table items is cheaper ") for each in found]


def test_a_week_of_a_hundred_writes_a_second():
    costs = costs_of(usage_of([100] * WEEK.minutes))
    assert {plan: round(c.writes, 2) for (plan, of), c in costs.items() if of == STANDARD} == {
        "present": 37.80,
        "on_demand": 37.80,
        "provisioned": 15.60,
        "auto_scaling": 15.62,
        "reserved_1_year": 7.19,
        "reserved_3_years": 3.59,
    }
    assert round(costs["on_demand", INFREQUENT_ACCESS].writes, 2) == 47.17
    assert {plan for (plan, _), cost in costs.items() if not cost.is_unsure} == {
        *("present", "on_demand", "provisioned", "auto_scaling")
    }
    assert costs["provisioned", INFREQUENT_ACCESS].is_unsure
    assert ("reserved_1_year", INFREQUENT_ACCESS) not in costs


def test_an_index_adds_its_units_but_a_throttled_minute_counts_once():
    indexed = replace(TABLE, global_indexes=(GlobalIndex("by", 1, ()),))
    alone, both = (
        costs_of(usage_of([7] * 30 + [100] * 30, table))["auto_scaling", STANDARD]
        for table in (TABLE, indexed)
    )
    assert both.total == pytest.approx(2 * alone.total)
    assert both.throttled_minutes == alone.throttled_minutes > 0


def test_only_what_nearly_all_hours_hold_is_reserved():
    writes = usage_of([70] * (20 * 60) + [140] * (4 * 60)).parts[0].writes
    assert writes.reserved_units == 100
    assert writes.unreserved_unit_hours == pytest.approx(400, rel=0.02)
    without = msgspec.structs.replace(PRICES, reserved_1_year=None)
    assert ("reserved_1_year", STANDARD) not in costs_of(usage_of([1]), without)


def test_which_savings_are_told():
    assert titles(usage_of([100] * 1440)) == ["with fixed capacity for its peak"]
    assert titles(usage_of([100] * 1439)) == []
    assert titles(usage_of([100] * 1440), spare=(80_000, 142)) == []
    assert titles(usage_of([0.9] * 1440)) == []  # cents
    assert titles(usage_of([0] * 1440, size=100 * GB)) == [f"in the class {INFREQUENT_ACCESS}"]
    assert titles(usage_of([100] * 1440, FIXED, (1, 160))) == []  # under 15 %
    assert titles(usage_of([100] * 1440, replace(TABLE, replication=object()))) == []
    assert titles(usage_of([100] * 1440, replace(TABLE, strong=object()))) == []
    assert titles(usage_of([100] * 1440, FIXED, (1, USUAL_SCALING))) == []


def test_a_saving_that_throttles_is_shown_and_not_advised():
    usage = usage_of([10] * 700 + [2000] * 240 + [10] * 500)
    costs = costs_of(usage)
    assert costs["auto_scaling", STANDARD].total < costs["on_demand", STANDARD].total / 2
    assert costs["auto_scaling", STANDARD].throttled_minutes > 5
    assert titles(usage) == []


def test_throttles_are_forgotten_once_capacity_was_raised_enough():
    events = problems.Throttles("", "write", problems.PROVISIONED, {START: 600})

    def advised(table, spare=SPARE):
        usage = usage_of([11] * 10, table, (1, table.write_units))
        return [
            shlex.split(f.command)[4]
            for f in problems.throttling(usage, events, None, COMMANDS, spare)
        ]

    thirty = '--provisioned-throughput={"ReadCapacityUnits":1,"WriteCapacityUnits":30}'
    raised = replace(FIXED, increased_ms=(START + 120) * 1000)
    assert advised(FIXED) == advised(replace(raised, write_units=12)) == [thirty]
    assert advised(replace(raised, write_units=30)) == advised(TABLE) == []
    assert advised(FIXED, spare=(0, 29)) == ["--billing-mode=PAY_PER_REQUEST"]


@pytest.mark.parametrize(
    ("sample", "is_hot"),
    [
        (None, False),
        ((START, 600, 3000), True),
        ((START, 599, 3000), False),
        ((START, 1500, 30_000), True),
        ((START, 1499, 30_000), False),
        ((START + 180, 600, 3000), True),
        ((START + 240, 600, 3000), False),
        ((START - 180, 600, 3000), True),
        ((START - 240, 600, 3000), False),
    ],
)
def test_keys_are_blamed_only_if_a_sample_of_that_time_shows_a_hot_one(sample, is_hot):
    loads = [KeyLoad(("k",), sample[0], 60, *sample[1:])] if sample else []
    events = problems.Throttles("", "write", problems.KEY_RANGE, {START: 60}, 1, loads)
    usage = usage_of([100] * 10, replace(TABLE, warm_write_units=4000))
    (found,) = problems.throttling(usage, events, None, COMMANDS, SPARE)
    assert (found.kind, "Hot keys" in found.title) == (
        "hot_keys" if is_hot else "throttled",
        is_hot,
    )
    if not is_hot:
        assert "it has 1 partition." in found.reason
        assert shlex.split(found.command)[4] == '--warm-throughput={"WriteUnitsPerSecond":4000}'


def test_partitions_are_doubled_as_far_as_the_quota_allows():
    def advised(partitions):
        events = problems.Throttles("", "write", problems.KEY_RANGE, {START: 60}, partitions)
        (found,) = problems.throttling(usage_of([100] * 10), events, None, COMMANDS, SPARE)
        return found.command

    assert '"WriteUnitsPerSecond":8000' in advised(4)
    assert '"WriteUnitsPerSecond":40000' in advised(39)
    assert advised(40).startswith("quorate quota list")


def test_unused_needs_all_of_the_days():
    index = GlobalIndex("by", 1, (), status="ACTIVE", is_added=True)
    busy = usage_of([1] * 1440, replace(TABLE, global_indexes=(index,)))
    idle = usage_of([0] * 1440)

    def kinds(usage, asked=busy.span, **seen_s):
        return [each.kind for each in problems.unused(usage, asked, seen_s, COMMANDS)]

    assert kinds(idle) == ["unused_table"]
    assert kinds(idle, Span(START - DAY, START + DAY)) == []
    assert kinds(replace(idle, table=replace(TABLE, replication=object()))) == []
    assert kinds(replace(idle, table=replace(TABLE, strong=object()))) == []
    assert kinds(busy, by=START) == ["unused_index"]
    assert kinds(busy, by=START + DAY // 2) == kinds(busy) == []


def test_coverage():
    admins, routers = list(range(START - 600, WEEK.end_s, 600)), list(range(*WEEK, 5 * HOUR))
    assert coverage(WEEK, admins, routers) == Coverage(WEEK, "")
    assert "nothing of the last 7 days" in coverage(WEEK, [], []).reason
    late = coverage(WEEK, admins[1 + 4 * 144 :], routers[20:])
    assert (late.span.minutes, "only 3 days" in late.reason) == (3 * 1440, True)
    assert "has nothing from" in coverage(WEEK, admins[:100] + admins[106:], routers).reason
    assert "has nothing from" in coverage(WEEK, admins[:-10], routers).reason
    assert "No router has recorded" in coverage(WEEK, admins, routers[6:]).reason
    assert "No router has recorded" in coverage(WEEK, admins, []).reason


def test_a_disk_that_was_enlarged_keeps_its_rate():
    free = {at * HOUR: (50 - at / 24 * 10 + (20 if at > 30 else 0)) * GB for at in range(49)}
    node = headroom("a", {}, free, 0)
    assert (node.growth_bytes_day, node.full_in_s) == pytest.approx((10 * GB, 5 * DAY))
    (finding,) = node_findings(node, COMMANDS)
    assert (finding.kind, finding.is_urgent) == ("disk_full", True)


def test_what_is_not_known_of_a_node_is_not_claimed():
    young = headroom("a", {0: 0.99}, {0: 90 * GB, 60: 10 * GB}, None)
    assert (young.growth_bytes_day, young.full_in_s) == (None, None)
    spike = headroom("a", {60 * at: 0.1 if at else 1 for at in range(200)}, {}, None)
    assert (spike.busy, spike.free_bytes) == (0.1, None)
    still = headroom("a", {}, dict.fromkeys(range(0, DAY, HOUR), 9 * GB), 0)
    assert (still.growth_bytes_day, still.full_in_s) == (0, None)
    assert not [found for node in (young, spike, still) for found in node_findings(node, COMMANDS)]


def test_money():
    assert [money(each, "USD") for each in (0, 0.001, 1234.5)] == ["$0.00", "<$0.01", "$1,234.50"]
