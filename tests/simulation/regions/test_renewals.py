"""Time to live in a global table: each fault of `renewals.py`, its planted bugs, and how long expiries are kept."""

from unittest import mock

import pytest

from storagenode.engines.engine import deleted_range
from storagenode.workers.expiry import other_regions
from tests.simulation.clusters.copies import call, contents, images_of
from tests.simulation.regions.mutations import EXPIRY_MUTATIONS
from tests.simulation.regions.play import MARGIN_S
from tests.simulation.regions.renewals import FATES, FAULTS, Renewals
from tests.simulation.regions.restores import TABLE, play
from tests.simulation.running import find_planted


@pytest.mark.parametrize("switches_off", [False, True], ids=["left on", "switched off"])
@pytest.mark.parametrize("fault", FAULTS)
def test_only_what_has_expired_everywhere_goes(fault, switches_off):
    def script(scene):
        Renewals(scene).play(fault, FATES, switches_off=switches_off)

    play(script, 0, letters="ab")


@pytest.mark.parametrize("bug", EXPIRY_MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_planted("renewals", bug, range(60))


def write_session(scene):
    """Write an item in a that is old enough at its expiry for a deletion of its time to be forgotten."""
    setting = {"Enabled": True, "AttributeName": "e"}
    call(scene.a, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=setting)
    expiry = int(scene.a.routers[0].wall_s() + MARGIN_S)
    item = {"pk": {"S": "session"}, "v": {"N": "1"}, "e": {"N": str(expiry)}}
    call(scene.a, "PutItem", TableName=TABLE, Item=item)
    scene.agree(items=scene.items | {"session": 1})


def remembers_a_deletion(cluster):
    everything = deleted_range(b"", b"\xff")
    return any(list(node.machine.engine.raw(*everything)) for node in cluster.nodes)


def test_an_expiry_is_remembered_until_every_region_has_it():
    def script(scene):
        write_session(scene)
        scene.write(scene.a, later=1)  # the sender has passed the session's time stamp
        scene.wait(3.0)
        images = images_of(scene.b)
        with (
            mock.patch.object(other_regions.OtherRegions, "allow_upto", return_value=1 << 62),
            mock.patch("storagenode.workers.expiry.turns.TIMEOUT_S", 1000.0),
        ):
            scene.network.without_items = "b"
            scene.pass_time(2 * MARGIN_S)
            scene.wait(20.0)
            assert ["session" in contents(each, TABLE) for each in scene.clusters] == [False, True]
            assert remembers_a_deletion(scene.a)
            scene.network.without_items = ""
            scene.agree()
            scene.until(lambda: not remembers_a_deletion(scene.a), "deletions-stay")
        scene.bring_back(images)
        scene.wait(3.0)
        scene.agree()
        assert "1 items removed" in "".join(scene.notes(scene.b, with_past=True))

    play(script, 0, letters="ab")


def test_a_node_says_that_expiry_waits():
    def script(scene):
        write_session(scene)
        scene.cut_off(scene.network.cut)
        scene.pass_time(2 * MARGIN_S)
        warning = "log: expiry waits for other regions"
        scene.wait(5.0)
        assert not scene.world.stats[warning]
        scene.until(lambda: scene.world.stats[warning], "silent")
        assert "session" in contents(scene.a, TABLE)
        scene.cut_off(scene.network.reconnect)
        scene.agree()

    with mock.patch.object(other_regions, "LOG_AFTER_S", 6.0):
        play(script, 0, letters="ab")
