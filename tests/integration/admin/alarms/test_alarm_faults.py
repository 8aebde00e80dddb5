"""No action is forgotten or silently doubled, whatever happens to admins and receivers (`world.py`)."""

import asyncio
import json
import logging

import pytest

from catalog.alarms.rows import ALARM, OK, ActionRow, AlarmRow
from services.alarms import attempts
from tests.integration.admin.alarms.world import (
    ALARMS,
    BUGS,
    START_S,
    TOPICS,
    ActionFailed,
    Process,
    World,
    planted,
    run_seed,
)
from tests.unit.admin.access.world import Violation, in_virtual_time


@pytest.fixture(autouse=True)
def _no_logs():
    logging.disable(logging.WARNING)
    yield
    logging.disable(logging.NOTSET)


def test_every_change_arrives_with_its_outcomes_in_the_history(caplog):
    counts = run_seed(0, minutes=4)
    assert counts["changes"]
    assert counts["repeats"]
    assert not caplog.records


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug):
    def search():
        for seed in range(30):
            run_seed(seed, minutes=4)

    with planted(bug), pytest.raises(Violation, match=BUGS[bug][3]):
        search()


def quiet_world(*bad_minutes):
    world = World()
    world.value = lambda metric, time_s: float(
        metric == "errors" and (time_s - START_S) // 60 in bad_minutes
    )
    return world


def test_an_alarm_rings_within_90_seconds_and_ends_again():
    async def life():
        world = quiet_world(1)
        world.process("admin-0")
        await asyncio.sleep(200)
        for name in ("errors", "page"):
            (rang, _), (ended, _) = (
                each[0]
                for (alarm, topic, at_ms), each in sorted(world.arrivals.items())
                if (alarm, topic) == (name, TOPICS[0]) and at_ms > (START_S + 100) * 1000
            )
            assert 60 < rang - (START_S + 60) < 80
            assert 60 < ended - (START_S + 120) < 80

    in_virtual_time(life())


def test_a_successor_rings_for_a_minute_that_nobody_has_judged():
    async def life():
        world = quiet_world(1)
        first = world.process("admin-0")
        await asyncio.sleep(100)
        first.crash()
        await asyncio.sleep(110)
        world.process("admin-1")
        await asyncio.sleep(50)
        assert [each.value for each in world.states["errors"][1:]] == [OK, ALARM, OK]

    in_virtual_time(life())


def test_a_receiver_that_is_gone_is_given_up_and_holds_up_no_other(monkeypatch):
    async def send(process, action):
        if action.arn == TOPICS[1]:
            raise ActionFailed("503")
        process.world.arrive(action)

    async def life():
        world = quiet_world(0)
        world.process("admin-0")
        await asyncio.sleep(140)
        assert len([key for key in world.arrivals if key[0] == "errors"]) == 3
        assert not world.committed.rows(ActionRow)
        items = [
            json.loads(each.data)
            for _, each in sorted(world.history.items())
            if each.alarm == "errors"
        ]
        failed = [(each["attempt"], each["willRetry"]) for each in items if each.get("error")]
        assert failed == [(1, True), (2, True), (3, True), (4, True), (5, False)]

    monkeypatch.setattr(Process, "send", send)
    monkeypatch.setattr(attempts, "TIMEOUT_MS", 30_000)
    in_virtual_time(life())


def test_the_oldest_action_is_dropped_for_later_ones(monkeypatch):
    async def send(process, action):
        if process.world.now() < 200:
            raise ActionFailed("503")
        process.world.arrive(action)

    async def life():
        world = quiet_world(0, 2)
        world.process("admin-0")
        await asyncio.sleep(245)
        arrived = [at_ms for *to, at_ms in world.arrivals if to == ["errors", TOPICS[0]]]
        assert arrived == [each.changed_ms for each in world.states["errors"][-2:]]
        assert any(attempts.CROWDED_OUT in each.summary for each in world.history.values())

    monkeypatch.setattr(Process, "send", send)
    monkeypatch.setattr(attempts, "QUEUE_MAX", 1)
    monkeypatch.setattr(attempts, "PAUSES_S", (30,))
    in_virtual_time(life())


def test_without_alarms_no_pass_is_made(monkeypatch):
    made = []

    async def life():
        world = World()
        for name in ALARMS:
            world.cluster.remove(AlarmRow(name, {}, 0, None))
        world.process("admin-0")
        await asyncio.sleep(300)

    monkeypatch.setattr(
        "admin.control.reconcilers.ReconcileLoop.run_once",
        lambda _, each, _skipper: made.append(each),
    )
    in_virtual_time(life())
    assert not made
