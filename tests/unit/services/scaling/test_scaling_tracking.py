"""Target tracking over simulated time: what a table is given while its load rises and falls."""

import itertools
from dataclasses import replace
from math import pi, sin

import msgspec
import pytest

from catalog.scaling.activities import AT_MAX, AT_MIN, NotScaled
from catalog.scaling.targets import Policy, ScalableTarget, Suspended, Tracking
from catalog.tables.throughput_changes import changed_units, next_decrease_ms
from datamodel.items.global_indexes import GlobalIndex
from services.scaling.tracking import Decision, decide

MINUTE_MS = 60_000
DAY = 24 * 60
MIDNIGHT_MS = 1_800_000_000_000 // 86_400_000 * 86_400_000


def target(lowest=1, highest=1000, aims_at=70.0, suspended=None, **tracking):
    policy = Policy("p", Tracking(aims_at, **tracking), 1)
    return ScalableTarget(
        "table/t",
        "dynamodb:table:ReadCapacityUnits",
        "3b9f8a30-0000-4000-8000-000000000000",
        lowest,
        highest,
        1,
        policy=policy,
        suspended=suspended or Suspended(),
    )


class Table:
    """A table that is scaled every minute, with DynamoDB's budget of decreases."""

    def __init__(self, units, of):
        self.target = of
        self.part = GlobalIndex("i", 1, (("a", "S"),), read_units=units, write_units=1)
        self.consumed = []
        self.minute = 0
        self.history = []  # (minute, units) after each change

    def run(self, load, minutes):
        """`load(minute)` is the units per second that are asked for; all are served (burst capacity)."""
        for _ in range(minutes):
            consumed = load(self.minute)
            self.consumed.append(consumed or None)
            self.minute += 1
            now_ms = MIDNIGHT_MS + self.minute * MINUTE_MS
            can = next_decrease_ms(self.part, now_ms) <= now_ms
            decision = decide(
                self.consumed[-15:], self.part.read_units, self.target, now_ms, can_decrease=can
            )
            if decision is not None and decision.not_scaled is None:
                self.change(decision, now_ms)
        return self.part.read_units

    def change(self, decision, now_ms):
        before = self.part.read_units
        history = changed_units(self.part, decision.capacity, 1, now_ms)  # raises if it is too soon
        self.part = replace(
            self.part,
            read_units=decision.capacity,
            increased_ms=history.increased_ms,
            decreased_ms=history.decreased_ms,
            decreases=history.decreases,
        )
        self.target = msgspec.structs.replace(
            self.target,
            **(
                {"scaled_out_ms": now_ms, "scaled_out_by": decision.capacity - before}
                if decision.is_high
                else {"scaled_in_ms": now_ms}
            ),
        )
        self.history.append((self.minute, decision.capacity))


def test_a_day_with_a_load_that_rises_and_falls():
    table = Table(10, target(5, 400))
    loads = {}

    def load(minute):
        # 20 at night, 260 at noon.
        loads[minute] = 140 + 120 * sin(2 * pi * (minute - DAY / 4) / DAY)
        return loads[minute]

    units = {}
    for _ in range(DAY):
        units[table.minute] = table.run(load, 1)
    # Soon after the start it follows the load up: never above what was given, about 70 % used.
    assert all(loads[minute] < units[minute] for minute in range(5, DAY))
    assert 0.6 < loads[DAY // 2] / units[DAY // 2] <= 0.7
    # In the evening it is taken away step by step, as often as DynamoDB allows.
    assert units[DAY - 1] < 0.5 * max(units.values())
    decreases = [
        at
        for (at, now), (_, before) in zip(table.history[1:], table.history, strict=False)
        if now < before
    ]
    assert 3 < len(decreases) <= 4 + 12
    assert all(later - earlier >= 60 for earlier, later in itertools.pairwise(decreases[3:]))


def test_two_minutes_above_scale_out_and_fifteen_below_scale_in():
    table = Table(100, target())
    assert table.run(lambda _: 69.0, 30) == 100, "under the target, not far under it"
    assert table.run(lambda _: 80.0, 1) == 100
    assert table.run(lambda _: 60.0, 5) == 100, "one minute above is nothing"
    assert table.run(lambda _: 140.0, 2) == 200, "so much that 140 units are 70 %"
    assert table.run(lambda _: 99.0, 14) == 200
    assert table.run(lambda _: 50.0, 1) == 142, "for the highest of the fifteen minutes"


@pytest.mark.parametrize(
    ("of", "load", "minutes", "units"),
    [
        (target(highest=150), 1000.0, 3, 150),
        (target(lowest=60), 1.0, 40, 60),
        (target(disable_scale_in=True), 1.0, 60, 100),
        (target(suspended=Suspended(scale_in=True)), 1.0, 60, 100),
        (target(suspended=Suspended(scale_out=True)), 1000.0, 60, 100),
        (target(), 0.0, 600, 100),  # as on AWS: a table without any consumption keeps what it has
        (target(aims_at=15.0), 0.1, 60, 100),  # nothing is twenty points under it
        (target(), 0.5, 40, 1),
    ],
)
def test_bounds_and_switches(of, load, minutes, units):
    assert Table(100, of).run(lambda _: load, minutes) == units


def test_cooldowns():
    table = Table(100, target(scale_out_cooldown_s=600, scale_in_cooldown_s=3600))
    assert table.run(lambda _: 140.0, 2) == 200
    assert table.run(lambda _: 150.0, 7) == 200, "a small increase waits"
    assert table.run(lambda _: 280.0, 2) == 400, "a larger one than the last does not"
    assert table.run(lambda _: 70.0, 15) == 100
    assert table.run(lambda _: 7.0, 59) == 100
    assert table.run(lambda _: 7.0, 1) == 10


def test_what_the_bounds_do_not_allow_is_said():
    at_max = decide([300.0, 300.0], 100, target(highest=100), 1)
    assert at_max == Decision(True, 100, NotScaled(AT_MAX, 100, 100))
    at_min = decide([1.0] * 15, 100, target(lowest=100), 1)
    assert at_min == Decision(False, 100, NotScaled(AT_MIN, 100, 100))


def test_a_decrease_waits_until_dynamodb_takes_it():
    below = [1.0] * 15
    assert decide(below, 100, target(), 1, can_decrease=False) is None
    assert decide(below, 100, target(), 1) == Decision(False, 2)


def test_minutes_without_a_figure():
    assert decide([None, 300.0], 100, target(), 1) is None
    assert decide([300.0], 100, target(), 1) is None
    assert decide([None] * 14 + [7.0], 100, target(), 1) == Decision(False, 10)
    assert decide([7.0] * 14, 100, target(), 1) is None
