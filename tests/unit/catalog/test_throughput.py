"""Limits second by second, on a simulated clock: what tables, indexes and partitions take, alone and shared."""

import itertools
import random
import sys
from dataclasses import replace

import pytest

from catalog.throughput.allowances import BURST_S, Allowance, allowances, grown
from catalog.throughput.ledger import SILENCE_S, Ledger
from catalog.throughput.marks import Mark
from catalog.throughput.meters import Meter, Meters, Use
from catalog.throughput.refusals import refusal
from datamodel.items.global_indexes import GlobalIndex
from tests.unit.router.throughput_harness import Load, Simulation

ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/T"


def provisioned(units: float) -> Allowance:
    return Allowance(units, units, BURST_S)


def on_demand(units: float, ceiling: float = 40_000.0) -> Allowance:
    return Allowance(units, ceiling, 1.0, is_on_demand=True)


def accepted(simulation: Simulation, name: str = "") -> list[int]:
    return [round(units) for units in simulation.accepted[name]]


# --- a table by itself ---


def test_a_new_table_takes_what_it_was_given():
    table = Simulation({"t": provisioned(100)})
    table.run(120, Load(300, [("t", 1)]))
    # (A second's worth is there at the beginning.)
    assert accepted(table) == [198] + [100] * 119
    assert table.refused[""] == 300 * 120 - 198 - 119 * 100


def test_what_was_left_unused_for_300_s_is_used_up_and_comes_back():
    table = Simulation({"t": provisioned(100)}, age_s=3600, ledger_age_s=3600)
    load = Load(300, [("t", 1)])
    table.run(200, load)
    # 30,000 units were left, and 200 more a second go than come.
    assert accepted(table) == [300] * 149 + [298] + [100] * 50
    table.accepted.clear()
    table.run(60)
    table.run(60, load)
    assert accepted(table) == [300] * 30 + [100] * 30


def test_what_a_table_is_given_anew_counts_at_once():
    table = Simulation({"t": provisioned(100)})
    table.run(10, Load(300, [("t", 1)]))
    (meter,) = table.routers[0].known.values()
    for version, units in ((2, 250), (3, 50)):
        meter.allow(provisioned(units), 1, version, 0.0)
        meter.allow(provisioned(1), 1, version - 1, 0.0)  # old news
        table.accepted.clear()
        table.run(10, Load(300, [("t", 1)]))
        assert accepted(table)[1:] == [units] * 9


def test_large_items_are_paid_afterwards():
    table = Simulation({"t": provisioned(5)})
    table.run(40, Load(1, [("t", 20)]))
    assert accepted(table) == [20, 0, 0, 0] * 10


def test_a_hot_partition_uses_what_seven_cold_ones_leave_up_to_its_own_limit():
    def run(units: float) -> tuple[list[int], list[int]]:
        table = Simulation({"t": provisioned(units)})
        cold = [Load(100, [("t", 1)], partition=n, name="cold") for n in range(1, 8)]
        table.run(10, *cold, Load(2000, [("t", 1)], partition=0, name="hot"))
        return accepted(table, "hot"), accepted(table, "cold")

    # An eighth of 1,700 units would be 212.
    assert run(1700) == ([1990] + [1000] * 9, [700] * 10)
    assert run(4000) == ([1990] + [1000] * 9, [700] * 10)


def test_an_index_without_capacity_throttles_its_table():
    table = Simulation({"t": provisioned(500), "i": provisioned(50)})
    table.run(10, Load(200, [("t", 1), ("i", 1)]))
    assert accepted(table) == [99] + [50] * 9


# --- on demand ---


def test_twice_the_earlier_peak_is_there_at_once():
    table = Simulation({"t": on_demand(4000)})
    table.run(5, Load(4000, [("t", 1)]))
    assert accepted(table) == [4000] * 5
    assert not table.refused


def test_beyond_that_the_limit_doubles_in_half_an_hour():
    table = Simulation({"t": on_demand(10, 35)})
    table.run(70 * 60, Load(50, [("t", 1)]))
    units = accepted(table)
    assert units[:3] == [20, 10, 10]
    minutes = [sum(units[60 * minute :][:60]) for minute in range(70)]
    for minute in (10, 20, 30, 40, 50):
        assert minutes[minute] == pytest.approx(600 * 2 ** ((minute + 0.5) / 30), rel=0.003)
    assert minutes[60:] == [2100] * 10


def test_the_limit_follows_use_not_wishes():
    assert grown(4000, 40_000, 2000, 1800) == 4000
    assert grown(4000, 40_000, 3000, 1800) == 6000
    assert grown(4000, 40_000, 4000, 900) == pytest.approx(4000 * 2**0.5)
    assert grown(4000, 5000, 4000, 1800) == 5000


def test_an_owners_limit_holds():
    table = Simulation({"t": Allowance(500, 500, 1.0, is_on_demand=True, is_capped=True)})
    table.run(10, Load(1600, [("t", 1)]))
    assert accepted(table) == [990] + [500] * 9


# --- several routers ---


def test_two_routers_share_a_table_under_uneven_load():
    table = Simulation({"t": provisioned(300)}, routers=2)
    table.run(30, Load(900, [("t", 1)], name="a"), Load(100, [("t", 1)], router=1, name="b"))
    units = [a + b for a, b in zip(accepted(table, "a"), accepted(table, "b"), strict=True)]
    # At first either has taken a second's worth by itself, and the table had one.
    assert sum(units[:10]) <= 300 * 10 + 300
    for begin in range(2, 20):
        assert sum(units[begin : begin + 10]) == pytest.approx(3000, rel=0.01)
    assert sum(accepted(table, "b")[10:20]) == pytest.approx(300, rel=0.05)


def test_load_moves_from_one_router_to_another():
    table = Simulation({"t": provisioned(300)}, routers=2)
    table.run(
        40,
        Load(900, [("t", 1)], end_s=20, name="a"),
        Load(900, [("t", 1)], router=1, start_s=20, name="b"),
    )
    after = accepted(table, "b")[20:]
    assert max(after) < 1.15 * 300
    assert sum(after[:10]) == pytest.approx(3000, rel=0.05)
    assert sum(after) == pytest.approx(6000, rel=0.01)


def test_less_than_the_limit_is_never_refused_wherever_it_comes():
    table = Simulation({"t": provisioned(300)}, routers=3)
    loads = [Load(80, [("t", 1)], router=n, start_s=3 * n) for n in range(3)]
    table.run(30, *loads)
    assert not table.refused


def test_a_burst_at_a_router_that_had_little_to_do_is_not_refused():
    table = Simulation({"t": on_demand(4000)}, routers=2, age_s=600, ledger_age_s=600)
    quiet = Load(2, [("t", 1)], router=1)
    table.run(20, Load(200, [("t", 1)]), quiet, Load(400, [("t", 1)], router=1, start_s=19))
    assert not table.refused


def test_a_report_costs_the_ledger_the_same_however_many_routers_there_are():
    def lines_per_report(routers: int) -> float:
        ledger, lines = Ledger(0.0), 0
        use = Use(1, 0, True, 1, 1000, 1000, BURST_S, 1000, 1000, 1 / routers, 10, 5, 0)

        def count(*_):
            nonlocal lines
            lines += 1
            return count

        tracing = sys.gettrace()
        sys.settrace(count)
        try:
            for second, router in itertools.product(range(6), range(routers)):
                ledger.take(f"r{router}", second + 1, second, [use], second + router / routers)
        finally:
            sys.settrace(tracing)
        return lines / routers

    assert lines_per_report(60) < 1.1 * lines_per_report(6)


def test_who_comes_late_has_at_once_what_it_needs_of_what_others_keep():
    ledger = Ledger(0.0)

    def tell(router, number, now, *, share, level, used):
        use = Use(7, 0, True, 2, 4000, 40_000, 1.0, 60.0, 4000, share, level, used, 0)
        (portion,) = ledger.take(router, number, number - 1, [use], now)
        return portion

    first = tell("a", 1, 60.0, share=0.0, level=-4, used=4)
    assert first.share == 1.0
    assert tell("b", 1, 60.1, share=0.0, level=-5, used=5).share == 0.0
    again = tell("a", 2, 60.2, share=1.0, level=first.change - 13, used=9)
    assert again.change < 0
    tell("c", 1, 60.25, share=0.0, level=-500, used=500)
    late = tell("b", 2, 60.3, share=0.0, level=-111, used=106)
    assert late.change - 111 > 0


def test_a_router_that_begins_anew_finds_what_the_old_one_left():
    table = Simulation({"t": provisioned(100)}, routers=2)
    table.run(30, Load(50, [("t", 1)], name="a"))
    table.die(0)
    table.run(1)  # the time to start
    table.run(10, Load(80, [("t", 1)], router=1, name="b"))
    assert accepted(table, "b") == [80] * 10
    # About 50 units were left of each of 30 seconds, and 20 of each of these 10; what came in before the old one
    # was missed is lost.
    table.accepted.clear()
    table.run(20, Load(500, [("t", 1)], router=1, name="c"))
    assert accepted(table, "c")[-5:] == [100] * 5
    assert sum(accepted(table, "c")) == pytest.approx(2000 + 1500 + 200, abs=100)


def test_a_router_that_was_cut_off_pays_back_what_others_got():
    table = Simulation({"t": provisioned(100)}, routers=2)
    table.run(30, Load(50, [("t", 1)], name="a"))
    table.cut_off.add(0)
    table.run(20, Load(50, [("t", 1)], name="a"), Load(50, [("t", 1)], router=1, name="b"))
    table.cut_off.clear()
    table.accepted.clear()
    table.run(60, Load(500, [("t", 1)], name="a"), Load(500, [("t", 1)], router=1, name="b"))
    both = sum(accepted(table, "a")) + sum(accepted(table, "b"))
    # What both had of the burst was used by both, and of the limit: that much may be too much, and no more.
    assert both <= 60 * 100 + 2 * (30 * 50 + 20 * 50) + 200
    assert accepted(table, "a")[-1] + accepted(table, "b")[-1] == 100


def test_the_ledger_is_away_for_a_minute():
    table = Simulation({"t": provisioned(300)}, routers=2)
    loads = Load(900, [("t", 1)]), Load(100, [("t", 1)], router=1)
    table.run(10, *loads)
    table.ledger = None
    table.accepted.clear()
    table.run(60, *loads)
    assert accepted(table) == [300] * 60
    table.ledger = Ledger(table.now)  # another one, which knows nothing
    table.accepted.clear()
    table.run(20, *loads)
    assert sum(accepted(table)) <= 300 * 20 + 300
    assert accepted(table)[5:] == [300] * 15


def test_a_router_that_begins_while_the_ledger_is_away_takes_the_whole_limit_once():
    table = Simulation({"t": provisioned(300)}, routers=2)
    load = Load(900, [("t", 1)], name="a")
    table.run(10, load)
    table.ledger = None
    table.run(10, load, Load(900, [("t", 1)], router=1, name="b"))
    assert accepted(table, "a")[10:] == [300] * 10
    assert sum(accepted(table, "b")) <= 300 * 11


def test_a_router_that_went_on_alone_has_something_left_when_a_ledger_begins():
    meters, meter = Meters(), Meter(0, is_write=True)
    meter.allow(on_demand(4_000), 1, 1, 0.0)
    for second in range(8):
        assert meter.used < meter.stop or meters.admits(meter, second)
        meter.used += 10
        meters.tell(second + 0.5, second + 0.5)
        meters.go_on_alone(second + 0.5)
    meter.used += 10
    uses = meters.tell(8.0, 8.0)
    meters.take(Ledger(8.0).take("r", meters.number, meters.last_answered, uses, 8.0), 8.0)
    assert meter.level >= 3_990


def test_a_debt_outlives_a_rest():
    table = Simulation({"t": provisioned(10)})
    table.run(1, Load(1, [("t", 500)]))
    table.run(15)
    (meter,) = table.routers[0].known.values()
    assert not meter.is_open
    table.accepted.clear()
    table.run(40, Load(20, [("t", 1)]))
    # 490 units were lacking, of which 160 have come since.
    assert accepted(table)[:32] == [0] * 32
    assert accepted(table)[35:] == [10] * 5


def test_slow_requests_are_paid_too():
    table = Simulation({"t": provisioned(10)})
    for number in range(4):
        table.run(12, Load(1, [("t", 0)], end_s=1))
        (meter,) = table.routers[0].known.values()
        assert not meter.is_open
        meter.used += 100  # the request ends now, long after the ledger heard that there is nothing
        assert table.now < 1_000 + 13 * (number + 1)
    table.run(20, Load(50, [("t", 1)], name="then"))
    assert sum(accepted(table, "then")) == pytest.approx(10 * 68 - 400, abs=12)


@pytest.mark.parametrize("seed", range(5))
def test_lost_answers_and_new_ledgers_change_little(seed):
    chance = random.Random(seed)
    table = Simulation({"t": provisioned(200)}, routers=3)
    table.loses = lambda: chance.random() < 0.2

    def disturb(second: int) -> None:
        if second % 20 == 10:
            table.ledger = None if chance.random() < 0.5 else Ledger(table.now)
        elif second % 20 == 15 and table.ledger is None:
            table.ledger = Ledger(table.now)

    loads = [Load(chance.randrange(200, 600), [("t", 1)], router=number) for number in range(3)]
    table.run(100, *loads, each_second=disturb)
    assert sum(accepted(table)[5:]) == pytest.approx(200 * 95, rel=0.05)


# --- the ledger ---


def told(**members: object) -> Use:
    values = {
        "table_id": 1, "index": 0, "is_write": True, "version": 1, "rate": 100.0, "ceiling": 100.0,
        "depth_s": 300.0, "age_s": 0.0, "limit": 0.0, "share": 0.0, "level": 0.0, "used": 10.0, "refused": 0,
    }  # fmt: skip
    return Use(**{**values, **members})  # type: ignore[arg-type]


def test_an_answer_that_got_lost_takes_nothing_away():
    ledger = Ledger(0.0)
    (first,) = ledger.take("a", 1, 0, [told(level=-10.0)], 10.0)
    assert (first.share, first.change) == (1.0, 100.0)
    (again,) = ledger.take("a", 1, 0, [told(level=-10.0)], 10.0)  # the same word, asked again
    (later,) = ledger.take("a", 2, 0, [told(level=-20.0)], 10.0)  # and one that did not get either
    assert again.change == later.change == 100.0
    (after,) = ledger.take("a", 3, 2, [told(level=80.0, share=1.0)], 10.0)
    assert after.change == 0.0
    (figures,) = ledger.usage(10.0)
    assert (figures.left, figures.used) == (80.0, 30.0)


def test_a_silent_router_loses_its_share():
    ledger = Ledger(0.0)
    ledger.take("a", 1, 0, [told()], 10.0)
    (second,) = ledger.take("b", 1, 0, [told()], 10.0)
    assert second.share == 0.0
    (later,) = ledger.take("b", 2, 1, [told()], 10.0 + SILENCE_S + 0.1)
    assert later.share == 1.0


def test_the_newest_row_counts():
    ledger = Ledger(0.0)
    ledger.take("a", 1, 0, [told(version=2, rate=50.0, ceiling=50.0)], 10.0)
    (portion,) = ledger.take("b", 1, 0, [told(version=1)], 10.0)
    assert portion.limit == 50.0


# --- marks ---


def test_a_mark_moves_on_when_it_is_looked_at():
    mark = Mark(10.0, 20.0, now=0.0)
    assert mark.stop == 20.0
    assert not mark.fill(25.0, 0.0)
    assert not mark.fill(25.0, 0.5)
    assert mark.fill(25.0, 0.6)
    assert mark.fill(25.0, 100.0)
    assert mark.stop == 45.0


# --- descriptions and errors ---


def test_allowances_of_tables():
    index = GlobalIndex("i", 1, (("pk", "S"),), read_units=5, write_units=3)
    assert allowances(index, "PROVISIONED", (1, 1)) == (provisioned(5), provisioned(3))
    warm = replace(index, warm_read_units=12_000, warm_write_units=50_000, max_read_units=100)
    reads, writes = allowances(warm, "PAY_PER_REQUEST", (50, 60_000))
    assert (reads.rate, reads.ceiling, reads.is_capped) == (100, 100, True)
    assert (writes.rate, writes.ceiling, writes.is_capped) == (50_000, 60_000, False)
    _, writes = allowances(warm, "PAY_PER_REQUEST", (50, 1_000))
    assert (writes.rate, writes.ceiling, writes.is_capped) == (1_000, 1_000, False)


TABLE_TEXT = "The level of configured provisioned throughput for the table was exceeded."
INDEX_TEXT = (
    "The level of configured provisioned throughput for one or more global secondary indexes"
)
CAP_TEXT = "Throughput exceeds the maximum OnDemandThroughput"
QUOTA_TEXT = "Throughput exceeds the current throughput quota for your account."
BUSY_INDEX_TEXT = (
    "Throughput exceeds the current capacity for one or more global secondary indexes. "
    "DynamoDB is automatically scaling your index so please try again shortly."
)
BUSY_TEXT = "Throughput exceeds the current capacity of your table or index."


@pytest.mark.parametrize(
    ("limit", "index", "is_write", "is_on_demand", "code", "text", "reason"),
    [
        ("provisioned", "", True, False, "Provisioned", TABLE_TEXT, "TableWriteProvisionedThroughputExceeded"),
        ("provisioned", "", False, False, "Provisioned", TABLE_TEXT, "TableReadProvisionedThroughputExceeded"),
        ("provisioned", "i", True, False, "Provisioned", INDEX_TEXT, "IndexWriteProvisionedThroughputExceeded"),
        ("provisioned", "i", False, False, "Provisioned", TABLE_TEXT, "IndexReadProvisionedThroughputExceeded"),
        ("partition", "", True, False, "Provisioned", TABLE_TEXT, "TableWriteKeyRangeThroughputExceeded"),
        ("partition", "", True, True, "Throttling", BUSY_TEXT, "TableWriteKeyRangeThroughputExceeded"),
        ("partition", "", False, True, "Throttling", BUSY_TEXT, None),
        ("ramp", "i", True, True, "Throttling", BUSY_INDEX_TEXT, "IndexWriteKeyRangeThroughputExceeded"),
        ("partition", "i", True, True, "Throttling", BUSY_INDEX_TEXT, "IndexWriteKeyRangeThroughputExceeded"),
        ("partition", "i", False, True, "Throttling", BUSY_TEXT, None),
        ("cap", "", False, True, "Throttling", CAP_TEXT, "TableReadMaxOnDemandThroughputExceeded"),
        ("quota", "", True, True, "RequestLimit", QUOTA_TEXT, "TableWriteAccountLimitExceeded"),
    ],
)  # fmt: skip
def test_refusals(limit, index, is_write, is_on_demand, code, text, reason):
    error = refusal(limit, ARN, index, is_write=is_write, is_on_demand=is_on_demand)
    assert error.retryable
    assert error.http_status == 400
    assert error.code.startswith(code)
    assert error.message.startswith(text)
    resource = f"{ARN}/index/{index}" if index else ARN
    member = "throttlingReasons" if code == "Throttling" else "ThrottlingReasons"
    expected = {} if reason is None else {member: [{"reason": reason, "resource": resource}]}
    assert error.extra == expected
