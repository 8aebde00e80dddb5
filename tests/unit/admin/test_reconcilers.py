"""The loop that makes background passes, and what each of them forgets."""

import asyncio
from types import SimpleNamespace

import pytest
from prometheus_client import CollectorRegistry

from admin.control.reconcilers import ReconcileLoop, Reconciler
from admin.control.regions import known
from admin.control.regions.known import RegionReconciler
from admin.control.schedule import IDLE_S, Schedule
from catalog.rows import REGIONS_AT_START
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict
from tests.support.modelled_cluster import run as in_virtual_time
from tests.support.waiting import until
from tests.unit.admin.harness import run

FAILED = "quorate_admin_passes_failed_total"


class Watched(Reconciler):
    """Does what it is told, and says what was asked of it."""

    name = "watched"

    def __init__(self, *outcomes, interval_s=0.0, retry_s=()):
        self.outcomes = list(outcomes)
        self.schedule = Schedule(interval_s, retry_s=retry_s, settle_s=0.0)
        self.asked = []

    async def reconcile(self):
        self._note("pass")
        if self.outcomes:
            raise self.outcomes.pop(0)

    def forget(self):
        self._note("forget")

    def _note(self, what):
        self.asked.append(what)

    async def until(self, count):
        await until(lambda: len(self.asked) >= count)


class Loop:
    """The loop of one pass, on a catalog and with a lease that a test changes."""

    def __init__(self, each):
        self.catalog = SimpleNamespace(is_current=True)
        self.acts = True
        self.registry = CollectorRegistry()
        reconcilers = ReconcileLoop(self.catalog, lambda: self.acts, None, self.registry)
        self.task = asyncio.ensure_future(reconcilers.run(each))

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        assert not self.task.done()
        self.task.cancel()

    def failures(self):
        return self.registry.get_sample_value(FAILED, {"pass": "watched"})


def test_an_unexpected_error_is_logged_and_counted_and_the_pass_made_again(caplog):
    async def scenario():
        each = Watched(ValueError("a bug"), KeyError("another"))
        async with Loop(each) as loop:
            await each.until(3)
            assert loop.failures() == 2

    asyncio.run(scenario())
    failed = [record for record in caplog.records if record.levelname == "ERROR"]
    assert [getattr(record, "pass") for record in failed] == ["watched"] * 2
    assert all(record.exc_info for record in failed)


def test_a_transient_catalog_error_is_no_failure(caplog):
    async def scenario():
        each = Watched(CatalogUnavailable("away"), WriteConflict("another admin"))
        async with Loop(each) as loop:
            await each.until(3)
            assert loop.failures() == 0

    asyncio.run(scenario())
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


def test_who_loses_the_lease_forgets_and_whose_catalog_is_old_waits():
    async def scenario():
        each = Watched()
        async with Loop(each) as loop:
            await each.until(1)
            loop.acts = False
            each.asked.clear()
            await each.until(2)
            assert set(each.asked) == {"forget"}
            loop.acts, loop.catalog.is_current = True, False
            await asyncio.sleep(0)
            each.asked.clear()
            for _ in range(20):
                await asyncio.sleep(0)
            assert each.asked == []
            loop.catalog.is_current = True
            await each.until(1)
            assert set(each.asked) == {"pass"}

    asyncio.run(scenario())


async def slept(schedule, has_work=True):
    """Return for how many seconds the schedule sleeps, and begin the next run."""
    now = asyncio.get_running_loop().time
    began = now()
    await schedule.sleep(has_work=has_work)
    schedule.begin_run()
    return round(now() - began, 1)


def test_a_wake_up_ends_one_sleep_but_not_the_pause_before_it():
    async def scenario():
        schedule = Schedule(600.0, settle_s=0.5)
        schedule.wake()
        assert [await slept(schedule), await slept(schedule)] == [0.5, 600]
        schedule.pause(30.0)
        schedule.wake()
        assert [await slept(schedule), await slept(schedule)] == [30.5, 600]

    in_virtual_time(scenario())


def test_unfinished_runs_back_off_until_one_finishes_or_a_wake_up_comes():
    async def scenario():
        schedule = Schedule(600.0, retry_s=[1.0, 2.0], settle_s=0.0)

        async def unfinished(runs):
            return [schedule.run_again() or await slept(schedule) for _ in range(runs)]

        assert [await slept(schedule), *await unfinished(2)] == [1, 2, 2]
        schedule.wake()
        assert await unfinished(3) == [0, 1, 2]
        assert [await slept(schedule), *await unfinished(1)] == [600, 1]
        schedule.run_again()
        assert await slept(schedule, has_work=False) == IDLE_S

    in_virtual_time(scenario())


@pytest.mark.parametrize(
    ("times", "sleep_s"), [([1020, 1010, 1030], 10), ([5000], 60), ([999], 1), ([], 60)]
)
def test_the_earliest_named_time_counts_and_one_that_has_passed_is_a_retry(times, sleep_s):
    async def scenario():
        schedule = Schedule(60.0, retry_s=[1.0], wall_clock=lambda: 1000.0)
        schedule.begin_run()
        for each in times:
            schedule.run_at(each)
        assert [await slept(schedule), await slept(schedule)] == [sleep_s, 60]

    in_virtual_time(scenario())


@pytest.mark.parametrize("cause", ["no lease", "stale catalog", "conflict", "bug"])
def test_a_run_that_fails_or_cannot_be_made_is_retried_before_the_interval_is_over(cause):
    async def scenario():
        errors = {"conflict": [WriteConflict("another admin")], "bug": [ValueError("a bug")]}
        each = Watched(*errors.get(cause, ()), interval_s=600.0, retry_s=[2.0])
        async with Loop(each) as loop:
            loop.acts, loop.catalog.is_current = cause != "no lease", cause != "stale catalog"
            await asyncio.sleep(3)
            loop.acts = loop.catalog.is_current = True
            each.asked.clear()
            await asyncio.sleep(500)
            assert each.asked == ["pass"]

    in_virtual_time(scenario())


def test_a_node_is_not_given_up_for_a_silence_before_the_lease_was_lost():
    """It may have answered the admin that acted meanwhile."""

    async def scenario(control):
        repair, (name, *_) = control.repair, control.catalog.view.nodes
        now = 0.0
        repair._now = lambda: now
        repair._silent({name: "gone", "a": "", "b": ""})
        now = 1000.0
        assert repair.silent_for(name) == 1000.0
        repair.forget()
        assert repair.silent_for(name) == 0.0
        assert not repair.is_given_up(name)

    run(scenario)


@pytest.mark.parametrize("is_written", [True, False])
def test_regions_are_known_when_an_admin_has_written_them_or_after_a_while(is_written, monkeypatch):
    monkeypatch.setattr(known, "TIMEOUT_S", 10.0 if is_written else 0.01)

    async def scenario(control):
        reconciler = RegionReconciler(control.catalog, {"us-east-1": "a:2"})
        learning = asyncio.ensure_future(reconciler.learn())
        await asyncio.sleep(0)
        assert not reconciler.are_known
        if is_written:
            await RegionReconciler(control.catalog, {"us-east-1": "a:2"}).reconcile()
        await learning
        assert reconciler.are_known
        assert (REGIONS_AT_START in control.catalog.view.settings) == is_written
        assert RegionReconciler(control.catalog, {}).are_known

    run(scenario)
