"""Time to live in a global table: each fault of `renewals.py`, its planted bugs, and how long expiries are kept."""

from unittest import mock

import pytest

from storagenode.workers.expiry import other_regions
from tests.simulation.clusters.copies import call, contents, images_of
from tests.simulation.planted import find_bug
from tests.simulation.regions.mutations import EXPIRY_MUTATIONS
from tests.simulation.regions.renewals import FATES, FAULTS, LATE_UNDELIVERED, Renewals
from tests.simulation.regions.restores import HOURS_S, TABLE, play


@pytest.mark.parametrize("switches_off", [False, True], ids=["left on", "switched off"])
@pytest.mark.parametrize("fault", FAULTS)
def test_only_what_has_expired_everywhere_goes(fault, switches_off):
    def script(scene):
        Renewals(scene).play(fault, FATES, switches_off=switches_off)
        is_raced = fault == LATE_UNDELIVERED and not switches_off
        assert bool(scene.world.stats["lookups held back"]) == is_raced

    play(script, 0, letters="ab")


@pytest.mark.parametrize("bug", EXPIRY_MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("renewals", bug)


def write_session(scene, life_s):
    setting = {"Enabled": True, "AttributeName": "e"}
    call(scene.a, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=setting)
    expiry = int(scene.a.routers[0].wall_s() + life_s)
    item = {"pk": {"S": "session"}, "v": {"N": "1"}, "e": {"N": str(expiry)}}
    call(scene.a, "PutItem", TableName=TABLE, Item=item)
    scene.agree(items=scene.items | {"session": 1})


def test_an_expiry_from_before_the_horizon_is_remembered_and_reaches_a_restored_region():
    def script(scene):
        write_session(scene, scene.retention_s + 3 * HOURS_S)  # it outlasts `forget_deletions`
        scene.delete(scene.a, "forgotten")
        scene.items["session"] = 1
        scene.forget_deletions()
        images = images_of(scene.b)
        del scene.items["session"]
        scene.pass_time(2 * HOURS_S)
        scene.agree()
        setting = {"Enabled": False, "AttributeName": "e"}
        call(scene.a, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=setting)
        scene.wait(5.0)
        assert scene.deletions() == 1
        scene.bring_back(images)
        scene.wait(3.0)
        scene.agree()
        scene.forget_deletions()

    with mock.patch("admin.control.regions.horizon.INTERVAL_S", 1.0):
        play(script, 0, letters="ab")


@pytest.mark.parametrize("lost", ["DescribeTable", "ListVersions"])
def test_a_node_says_that_expiry_waits(lost):
    def script(scene):
        write_session(scene, HOURS_S)
        scene.network.lost_calls |= {("a", lost), ("b", lost)}
        scene.pass_time(2 * HOURS_S)
        warning = "log: expiry waits for other regions"
        scene.wait(5.0)
        assert not scene.world.stats[warning]
        scene.until(lambda: scene.world.stats[warning], "silent")
        assert "session" in contents(scene.a, TABLE)
        scene.mend()
        scene.agree()

    with mock.patch.object(other_regions, "LOG_AFTER_S", 6.0):
        play(script, 0, letters="ab")
