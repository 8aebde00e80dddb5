"""Up to which time the members' proofs show that a replica has all regions' writes."""

from dataclasses import replace

from admin.control.regions.watermarks import MARGIN_US, watermark_of
from catalog.global_tables.members import State
from catalog.global_tables.watching import WATCH
from catalog.regions import SharedSetting
from catalog.rows import SettingRow
from proto.wire.archive_messages import Watermark
from tests.unit.admin.regions.test_verdicts import NOW_US, Regions


def quiet(**states):
    regions = Regions(**states)
    for name, written_us in (("a", NOW_US), ("b", 7000), ("c", 9000)):
        regions.answers[name].written_us = written_us
    return regions


def watermark(regions, settings=None):
    return watermark_of(regions.replication, regions.answers, settings or {}, NOW_US)


def test_it_stays_behind_every_clock_and_every_backlog_for_this_region():
    regions = quiet()
    regions.answers["b"].backlogs.add(region="c", oldest_us=5)
    regions.answers["c"].now_us += 500
    assert watermark(regions) == Watermark(NOW_US - MARGIN_US, 9000)
    regions.answers["b"].now_us -= 100
    assert watermark(regions).complete_us == NOW_US - 100 - MARGIN_US
    regions.answers["b"].backlogs.add(region="a", oldest_us=NOW_US - 300)
    assert watermark(regions).complete_us == NOW_US - 301 - MARGIN_US


def test_an_unproven_replica_has_none():
    regions = quiet()
    regions.answers["c"] = "c does not answer"
    assert watermark(regions) == "unproven: c does not answer"
    regions = quiet()
    regions.answers["a"].is_current = False
    assert watermark(regions) == "repairing"


def test_a_region_that_does_not_say_when_it_wrote_may_just_have():
    regions = quiet()
    regions.answers["b"].written_us = 0
    assert watermark(regions).written_us == NOW_US


def test_a_restored_or_former_replica_may_have_written_until_that_was_known():
    restored = {WATCH + "b": SettingRow(WATCH + "b", {"found_ms": 40})}
    assert watermark(quiet(), restored).written_us == 40_000
    for state, written_us in ((State.ACTIVE, 9000), (State.GONE, 50_000)):
        regions = quiet(c=state)
        settings = (*regions.replication.settings, SharedSetting("repair@a", '"x"', 50, "a"))
        regions.replication = replace(regions.replication, settings=settings)
        assert watermark(regions).written_us == written_us
