"""The replay, against one that asks the product's rules in every minute and takes no short cut."""

import random
from dataclasses import replace
from math import ceil

import msgspec
import pytest

from catalog.scaling.targets import Policy, Tracking
from catalog.tables.throughput_changes import changed_units, next_decrease_ms
from datamodel.items.global_indexes import GlobalIndex
from services.advice.replay import USUAL_SCALING, replay
from services.scaling.tracking import decide

MIDNIGHT_S = 1_800_000_000 // 86_400 * 86_400
OWN = msgspec.structs.replace(
    USUAL_SCALING, min_capacity=5, max_capacity=300, policy=Policy("", Tracking(50, 180, 1200), 0)
)


def plain_replay(sides, target, start_s):
    share, targets = target.policy.tracking.target / 100, [target, target]
    first = [ceil(round(max(rates[:15]) / share, 6)) for rates in sides]
    units = [min(max(each, target.min_capacity), target.max_capacity) for each in first]
    part = GlobalIndex("", 0, (), read_units=units[0], write_units=units[1])
    bursts, seen = [each * 5.0 for each in units], ([], [])
    results = [([], []), ([], [])]
    for minute in range(len(sides[0])):
        now_ms = (start_s + 60 * minute + 60) * 1000
        for side, (held, throttled) in enumerate(results):
            rate, has = sides[side][minute], units[side]
            held.append(has)
            if rate > has + bursts[side]:
                rate = has + bursts[side]
                throttled.append(minute)
            bursts[side] = min(bursts[side] + has - rate, has * 5)
            seen[side].append(rate or None)
            may = next_decrease_ms(part, now_ms) <= now_ms
            decision = decide(seen[side][-15:], has, targets[side], now_ms, can_decrease=may)
            if decision is None or decision.not_scaled:
                continue
            units[side] = decision.capacity
            bursts[side] = min(bursts[side], units[side] * 5)
            past = changed_units(part, *units, now_ms)
            part = replace(part, read_units=units[0], write_units=units[1])
            part = replace(part, decreased_ms=past.decreased_ms, decreases=past.decreases)
            acted = {"scaled_out_ms": now_ms, "scaled_out_by": units[side] - has}
            acted = acted if decision.is_high else {"scaled_in_ms": now_ms}
            targets[side] = msgspec.structs.replace(targets[side], **acted)
    return results


def traffic(chance):
    rates = []
    while len(rates) < 900:
        level = chance.choice([0, 0, 1, 7, 35, 100, 400])
        rates += [level * chance.choice([0, 1, 1, 1.25]) for _ in range(chance.randrange(1, 50))]
    return rates[:900]


@pytest.mark.parametrize("target", [USUAL_SCALING, OWN], ids=["usual", "own"])
def test_short_cuts_change_nothing(target):
    for seed in range(6):
        chance = random.Random(seed)
        sides, start_s = [traffic(chance), traffic(chance)], MIDNIGHT_S - 6 * 3600
        results = replay([(rates, target) for rates in sides], start_s)
        expected = plain_replay(sides, target, start_s)
        assert [(each.units, each.throttled) for each in results] == expected, seed
        assert len(set(results[0].units)) > 4


def test_a_jump_is_throttled_until_scaling_has_climbed():
    (result,) = replay([([7] * 20 + [100] * 20, USUAL_SCALING)], MIDNIGHT_S)
    assert result.units[:22] == [10] * 22
    assert result.throttled[0] == 20
    assert result.throttled[-1] < 25
    assert result.units[-1] == 143


def test_the_fifth_decrease_of_a_day_waits_an_hour():
    rates = [rate for step in range(5) for rate in [700 / 2**step] * 15] + [7] * 80
    units = replay([(rates, USUAL_SCALING)], MIDNIGHT_S)[0].units
    assert [at for at in range(1, len(units)) if units[at] < units[at - 1]] == [30, 45, 60, 75, 135]


def test_fixed_capacity_has_five_minutes_of_burst():
    (result,) = replay([([20] * 7 + [0, 20, 20], 10)], MIDNIGHT_S)
    assert result.throttled == [5, 6, 9]
