"""The time of a load by the capacity of both sides, and its check against the stream's retention."""

import io

import pytest

from cli.copying.following import plans
from cli.copying.following.options import Options
from cli.copying.following.running import follow
from tests.support.awkward_source.exports import write_export
from tests.support.awkward_source.following import NAME, Move

LEFT_S = 85_500
"""A day, less ten minutes for the clocks and five for the overlap."""


def units(read=4000, write=2):
    return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": write}}


def indexed(kind, **members):
    return {f"{kind}SecondaryIndexes": [{"IndexName": "by", **members}]}


SOURCE = {"ItemCount": 4000, "TableSizeBytes": 4000 * 2048} | units()
SPARSE = {"ItemCount": 1000, "IndexSizeBytes": 50_000}
ON_DEMAND = {"BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST"}}


@pytest.mark.parametrize(
    ("source", "there", "options", "seconds", "cause"),
    [
        ({}, units(), {}, 4000, "the 2 write units of the target"),
        ({}, units() | ON_DEMAND, {}, 2, "1,000 read units of the source"),
        ({}, {"OnDemandThroughput": {"MaxWriteRequestUnits": 8}}, {}, 1000, "the 8 write units"),
        ({}, {"OnDemandThroughput": {"MaxWriteRequestUnits": -1}}, {}, 2, "1,000 read units"),
        ({}, units(write=100) | indexed("Global", **units()), {}, 2000, "the target's index by"),
        (
            indexed("Global", **SPARSE),
            units(write=100) | indexed("Global", **units()),
            {},
            500,
            "by",
        ),
        (indexed("Local", **SPARSE), units() | indexed("Local"), {}, 4500, "of the target"),
        ({}, units(), {"rate": 1}, 4000, "the 2 write units"),
        ({}, units(write=4), {"rate": 1}, 4000, "--rate 1"),
        (units(read=4), ON_DEMAND, {"read_units": 1000}, 500, "4 read units of the source"),
    ],
)
def test_the_tightest_limit_sets_the_time(source, there, options, seconds, cause):
    work = plans.Work(SOURCE | source, "scan", 4000, 1, True, False, False, there)
    limit = plans.load_limit(work, Options(**options))
    assert limit.seconds == seconds
    assert cause in limit.cause


def planned(move, **options):
    out, sides = io.StringIO(), (move.source.endpoint(), move.target.endpoint())
    code = follow(*sides, [(NAME, NAME)], Options(**options), out, out.write, is_plan_only=True)
    return code, out.getvalue()


def counted_move(items):
    move = Move(speed=0, **units())
    move.table._counts = items, 100 * items
    return move


def test_a_new_target_is_planned_on_demand_and_one_that_is_there_by_its_capacity():
    move = counted_move(4000)
    _, text = planned(move)
    assert "will keep it on demand until the switch" in text
    assert "write units" not in text
    move.target.create_table(NAME, view=None, **units(write=1))
    _, text = planned(move)
    assert "which takes 66 minutes or more at the 1 write units of the target" in text
    assert "fewer than the source, so it may fall behind" in text


@pytest.mark.parametrize(("items", "code"), [(2 * LEFT_S - 1, 0), (2 * LEFT_S + 1, 1)])
def test_a_target_that_is_too_slow_for_the_stream_is_refused(items, code):
    move = counted_move(items)
    assert planned(move)[0] == 0
    move.target.create_table(NAME, view=None, **units())
    found, text = planned(move)
    assert (found, "at the 2 write units of the target, longer than" in text) == (code, code == 1)


@pytest.mark.parametrize(("spare_s", "code"), [(52, 0), (48, 1)])
def test_an_export_has_only_the_time_that_its_age_leaves(tmp_path, spare_s, code):
    move = counted_move(0)
    move.target.create_table(NAME, view=None, **units())
    move.clock.advance(2 * LEFT_S)
    items = [{"pk": {"S": str(number)}} for number in range(100)]
    place = write_export(move.table, items, move.clock.now_s() - LEFT_S + spare_s, tmp_path)
    found, text = planned(move, export=place, unfiltered=True)
    assert (found, "longer than the stream keeps" in text) == (code, code == 1)
