"""A restored region keeps what it never sent, removes what was deleted, and gets back what it lost unnoticed."""

from functools import partial
from unittest import mock

import pytest

from admin.control.jobs import NotYet
from admin.control.tables.partitions import PartitionLifecycle
from datamodel.catalog.global_tables.older_regions.departures import last_departure_ms
from proto.wire.region_messages import MARGIN_US
from storagenode.workers.regions import deletions
from tests.simulation.clusters.copies import call, contents, images_of, put
from tests.simulation.regions.play import COPIED_AFTER_RESTART, REGIONS
from tests.simulation.regions.restores import TABLE, Scene, play

MARGIN_S = MARGIN_US / 1_000_000
COMPARED = "log: a table is equal to its replicas after a restart"

in_two_regions = partial(play, seed=0, letters="ab")


def said(scene: Scene) -> str:
    return "".join(scene.notes(scene.b, with_past=True))


def repair(scene: Scene, images) -> None:
    """Restore `b`, and let its writes through only when the restore is noticed."""
    scene.bring_back(images)
    scene.until(lambda: bool(scene.notes(scene.a)), "unnoticed")
    scene.network.lost_calls.clear()
    scene.agree()


@pytest.mark.parametrize("stuck_s", [MARGIN_S - 60, MARGIN_S + 60])
def test_an_item_that_could_not_be_sent_is_kept(stuck_s):
    def script(scene: Scene) -> None:
        scene.delete(scene.a, "forgotten")
        scene.forget_deletions()
        scene.network.lost_calls.add(("b", "Apply"))
        scene.write(scene.b, unsent=1)
        scene.pass_time(stuck_s)
        scene.wait(5.0)
        images = images_of(scene.b)
        scene.wait(2.0)
        assert "unsent" not in contents(scene.a, TABLE)
        repair(scene, images)
        assert ("1 kept" in said(scene)) == (stuck_s > MARGIN_S)

    in_two_regions(script)


def test_disks_that_return_after_their_region_was_founded_anew_keep_their_unsent_items():
    def script(scene: Scene) -> None:
        scene.network.lost_calls.add(("b", "Apply"))
        scene.wait(1.0)
        put(scene.b, TABLE, unsent=1)
        scene.wait(2.0)
        images = images_of(scene.b)
        repair(scene, None)
        scene.delete(scene.a, "changed", "forgotten", "forgotten_own", "remembered")
        scene.forget_deletions()
        scene.items["unsent"] = 1
        repair(scene, images)

    in_two_regions(script)


def test_a_copy_that_was_made_during_a_fill_keeps_no_deleted_item():
    def script(scene: Scene) -> None:
        scene.create(scene.b, "filled")
        put(scene.b, "filled", stays=1, deleted=1)
        scene.network.lost_calls.add(("b", "Apply"))
        updates = [{"Create": {"RegionName": REGIONS["a"]}}]
        call(scene.b, "UpdateTable", TableName="filled", ReplicaUpdates=updates)
        scene.wait(3.0)
        assert not scene.is_settled(scene.b, "filled")
        images = images_of(scene.b)
        scene.network.lost_calls.clear()
        scene.until(lambda: scene.is_settled(scene.b, "filled"), "no-replicas")
        call(scene.a, "DeleteItem", TableName="filled", Key={"pk": {"S": "deleted"}})
        scene.forget_deletions()
        scene.wait(4.0)
        repair(scene, images)
        scene.agree("filled", {"stays": 1})

    in_two_regions(script)


@pytest.mark.parametrize("has_beat", [False, True])
def test_writes_since_the_copy_come_back_with_or_without_a_heartbeat_after_it(has_beat):
    def script(scene: Scene) -> None:
        if not has_beat:
            scene.network.lost_calls.add(("a", "Beat"))
        scene.wait(2.0)
        images = images_of(scene.b)
        scene.write(scene.a, changed=2, theirs=2)
        scene.write(scene.b, own=2)
        scene.delete(scene.a, "remembered")
        scene.delete(scene.b, "forgotten_own")
        scene.agree()
        scene.wait(2.0)
        # The deletions are now old enough to be forgotten as soon as the region is back.
        scene.pass_time(0.0 if has_beat else 2 * MARGIN_S)
        scene.bring_back(images)
        scene.wait(3.0)
        scene.network.lost_calls.clear()
        scene.agree()
        scene.forget_deletions()
        assert (bool(said(scene)), scene.world.stats[COPIED_AFTER_RESTART]) == (
            has_beat,
            not has_beat,
        )

    in_two_regions(script)


def test_a_region_that_only_restarts_is_compared_and_gets_no_copy():
    def script(scene: Scene) -> None:
        stats = scene.world.stats
        before = stats[COMPARED]
        scene.bring_back(images_of(scene.b))
        for value in range(10):
            scene.write(scene.a, changed=value)
            scene.wait(0.5)
        scene.until(lambda: stats[COMPARED] > before, "not-compared")
        scene.agree()
        assert (said(scene), stats[COPIED_AFTER_RESTART]) == ("", 0)

    in_two_regions(script)


def unnoticed_copy(scene: Scene):
    """Return a copy of `b` after which no heartbeat comes, until the lost calls are cleared."""
    scene.network.lost_calls.add(("a", "Beat"))
    scene.wait(2.0)
    return images_of(scene.b)


@pytest.mark.parametrize("late", ["region", "partitions", "storage nodes"])
def test_a_lost_deletion_is_remembered_until_the_order_to_copy_has_arrived(late):
    is_late = False
    configure = PartitionLifecycle.configure

    async def configure_late(self, table, *others, **named):
        if is_late and table.replication.region == REGIONS["a"]:
            raise NotYet("the partitions are out of the admin's reach")
        return await configure(self, table, *others, **named)

    def departure_in_view(replication):
        return 0 if is_late and late == "storage nodes" else last_departure_ms(replication)

    def script(scene: Scene) -> None:
        nonlocal is_late
        images = unnoticed_copy(scene)
        scene.delete(scene.a, "remembered")
        scene.agree()
        scene.wait(2.0)
        scene.pass_time(2 * MARGIN_S)
        scene.bring_back(images)
        scene.network.lost_calls = {("b", "ShareTable")} if late == "region" else set()
        is_late = late != "region"
        scene.until(lambda: scene.world.stats[COPIED_AFTER_RESTART], "not-compared")
        scene.wait(8.0)
        assert "remembered" in contents(scene.b, TABLE)
        scene.network.lost_calls, is_late = set(), False
        scene.forget_deletions()

    with (
        mock.patch.object(PartitionLifecycle, "configure", configure_late),
        mock.patch.object(deletions, "last_departure_ms", departure_in_view),
    ):
        in_two_regions(script)


def test_a_setting_that_was_lost_unnoticed_comes_back_without_a_copy():
    def script(scene: Scene) -> None:
        def has_it() -> bool:
            return "ends" in str(call(scene.b, "DescribeTimeToLive", TableName=TABLE))

        images = unnoticed_copy(scene)
        wanted = {"Enabled": True, "AttributeName": "ends"}
        call(scene.a, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=wanted)
        scene.until(has_it, "not-shared")
        scene.wait(2.0)
        scene.bring_back(images)
        scene.wait(3.0)
        scene.network.lost_calls.clear()
        scene.until(has_it, "settings-differ")
        assert (said(scene), scene.world.stats[COPIED_AFTER_RESTART]) == ("", 0)

    in_two_regions(script)


def test_a_replica_that_was_made_after_an_unnoticed_copy_is_made_again():
    def script(scene: Scene) -> None:
        scene.create(scene.a, "later")
        put(scene.a, "later", one=1)
        images = unnoticed_copy(scene)
        updates = [{"Create": {"RegionName": REGIONS["b"]}}]
        call(scene.a, "UpdateTable", TableName="later", ReplicaUpdates=updates)
        scene.wait(4.0)
        assert "later" in call(scene.b, "ListTables")["TableNames"]
        scene.bring_back(images)
        scene.network.lost_calls.clear()
        scene.until(lambda: "later" in call(scene.b, "ListTables")["TableNames"], "no-replicas")
        scene.agree("later", {"one": 1})
        assert not said(scene)

    in_two_regions(script)


@pytest.mark.parametrize("change", ["Create", "Delete"])
def test_a_change_of_a_third_replica_that_was_lost_unnoticed_comes_back(change):
    def script(scene: Scene) -> None:
        def replicas(cluster) -> dict[str, str]:
            table = call(cluster, "DescribeTable", TableName=name)["Table"]
            return {each["RegionName"]: each["ReplicaStatus"] for each in table["Replicas"]}

        def is_known() -> bool:
            wanted = "ACTIVE" if change == "Create" else None
            return all(replicas(each).get(REGIONS["c"]) == wanted for each in (scene.a, scene.b))

        name = "later" if change == "Create" else TABLE
        if change == "Create":
            scene.share(name, "b")
        scene.network.without_beats = "b"
        scene.wait(1.0)
        images = images_of(scene.b)
        updates = [{change: {"RegionName": REGIONS["c"]}}]
        call(scene.a, "UpdateTable", TableName=name, ReplicaUpdates=updates)
        scene.until(is_known, "not-shared")
        scene.wait(2.0)
        scene.bring_back(images)
        scene.network.without_beats = ""
        scene.until(is_known, "replicas-differ")
        if change == "Create":
            put(scene.b, name, one=1)
            scene.agree(name, {"one": 1})
        else:
            scene.wait(2.0)
            assert call(scene.c, "ListTables")["TableNames"] == []
        assert not said(scene)

    play(script, 0)
