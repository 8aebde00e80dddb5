"""A restored region keeps what it never sent and gets back what it lost, unless its copy is too old."""

from functools import partial

import pytest

from admin.control.regions import horizon
from tests.simulation.clusters.copies import call, contents, images_of, put
from tests.simulation.parts import finish
from tests.simulation.patching import mutated
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import HOURS_S, LONG_S, TABLE, Scene, play

in_two_regions = partial(play, seed=0, letters="ab")


def said(scene: Scene) -> str:
    return "".join(scene.notes(scene.b, with_past=True))


def repair(scene: Scene, images) -> None:
    scene.bring_back(images)
    scene.mend()
    scene.agree()
    scene.await_verdict(scene.a, "ab")


def pass_time_and_repair(scene: Scene, seconds: float) -> None:
    """Let time pass, and return when both replicas have proofs from afterwards. No horizon moves meanwhile.

    The scheduled repair would not do: one that begins while only its own region has followed the jump of the clocks
    counts from before the jump. And a horizon that had moved by the old proofs would then rest for a part of the
    retention.
    """
    admin = scene.a.admins[0]

    async def repair_now() -> None:
        async for _ in admin.product.replicas.repair(TABLE):
            pass

    with mutated([(horizon, "advanced", lambda table, *_: table)]):
        scene.pass_time(seconds)
        scene.wait(LONG_S)
        finish(admin, repair_now())


def copy_of_age(scene: Scene, age_s: float):
    """Return a copy of `b` that is so old when the horizon moves. It has an item that was deleted since."""
    scene.delete(scene.a, "forgotten")
    scene.agree()
    scene.await_verdict(scene.a, "ab")
    pass_time_and_repair(scene, HOURS_S)
    images = images_of(scene.b)
    scene.delete(scene.a, "remembered")
    scene.write(scene.b, own=1)
    scene.agree()
    pass_time_and_repair(scene, age_s)
    left = 1 if age_s < scene.retention_s else 0
    scene.until(lambda: scene.deletions() == left, "deletions-stay", scene.deletions)
    return images


def test_a_copy_that_is_just_young_enough_is_healed():
    in_two_regions(lambda scene: repair(scene, copy_of_age(scene, scene.retention_s - 120)))


@pytest.mark.parametrize("way_out", ["accept-loss", "a new replica"])
def test_a_copy_that_is_just_too_old_brings_nothing_back_and_serves_nothing(way_out):
    def script(scene: Scene) -> None:
        scene.bring_back(copy_of_age(scene, scene.retention_s + 120))
        scene.until(lambda: scene.is_closed(scene.b), "unnoticed")
        scene.wait(LONG_S)
        assert scene.is_closed(scene.b)
        assert scene.verdict(scene.a, "b") == scene.verdict(scene.b, "b") == "stale"
        assert contents(scene.a, TABLE) == scene.items

        if way_out == "accept-loss":
            assert scene.command(scene.b, "AcceptLoss", table_name=TABLE).is_regional
            assert "remembered" in contents(scene.b, TABLE)
        else:
            call(scene.b, "DeleteTable", TableName=TABLE)
            scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
        scene.until(lambda: not scene.replicas(scene.a), "still-listed")
        if way_out == "a new replica":
            scene.order(scene.a, "Create", "b")
            scene.agree()
        assert contents(scene.a, TABLE) == scene.items

    in_two_regions(script)


@pytest.mark.parametrize("with_own_horizon", [False, True])
def test_two_old_copies_cannot_vouch_for_each_other_to_a_later_member(with_own_horizon):
    def script(scene: Scene) -> None:
        if with_own_horizon:
            scene.delete(scene.a, "remembered")
            scene.agree(among="ab")
        copies = [(images_of(each), each) for each in (scene.a, scene.b)]
        scene.order(scene.a, "Create", "c")
        scene.delete(scene.c, "forgotten")
        scene.forget_deletions()
        scene.cut("c", "ab")
        for images, cluster in copies:
            scene.bring_back(images, cluster)
        scene.await_verdict(scene.a, "ab")
        scene.until(lambda: not scene.deletions(), "deletions-stay")
        scene.mend()
        scene.wait(LONG_S)
        assert contents(scene.c, TABLE) == scene.items
        scene.await_verdict(scene.c, "ab", "unproven")

    play(script, 0, members="ab")


def test_an_item_that_could_not_be_sent_for_longer_than_the_retention_is_kept():
    def script(scene: Scene) -> None:
        scene.delete(scene.a, "forgotten")
        scene.forget_deletions()
        scene.network.withholding = "b"
        scene.wait(2.0)
        scene.write(scene.b, unsent=1)
        scene.delete(scene.b, "remembered")
        scene.pass_time(scene.retention_s + HOURS_S)
        scene.wait(LONG_S)
        images = images_of(scene.b)
        scene.wait(2.0)
        assert "unsent" not in contents(scene.a, TABLE)
        repair(scene, images)

    in_two_regions(script)


def test_disks_that_return_after_their_region_was_founded_anew_keep_their_unsent_items():
    def script(scene: Scene) -> None:
        scene.network.withholding = "b"
        scene.wait(2.0)
        put(scene.b, TABLE, unsent=1)
        scene.wait(2.0)
        images = images_of(scene.b)
        repair(scene, None)
        scene.delete(scene.a, "changed", "forgotten", "forgotten_own", "remembered")
        scene.items["unsent"] = 1
        repair(scene, images)

    in_two_regions(script)


def test_a_copy_that_was_made_during_a_fill_keeps_no_deleted_item():
    def script(scene: Scene) -> None:
        scene.create(scene.b, "filled")
        put(scene.b, "filled", stays=1, deleted=1)
        scene.network.withholding = "b"
        updates = [{"Create": {"RegionName": REGIONS["a"]}}]
        call(scene.b, "UpdateTable", TableName="filled", ReplicaUpdates=updates)
        scene.wait(3.0)
        assert not scene.is_settled(scene.b, "filled")
        images = images_of(scene.b)
        scene.network.withholding = ""
        scene.until(lambda: scene.is_settled(scene.b, "filled"), "no-replicas")
        call(scene.a, "DeleteItem", TableName="filled", Key={"pk": {"S": "deleted"}})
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
        scene.bring_back(images)
        scene.wait(3.0)
        scene.network.lost_calls.clear()
        scene.agree()
        scene.forget_deletions()
        assert bool(said(scene)) == has_beat

    in_two_regions(script)


def test_a_region_that_only_restarts_is_not_taken_for_restored():
    def script(scene: Scene) -> None:
        scene.bring_back(images_of(scene.b))
        for value in range(10):
            scene.write(scene.a, changed=value)
            scene.wait(0.5)
        scene.await_verdict(scene.a, "ab")
        assert (contents(scene.b, TABLE), said(scene)) == (scene.items, "")

    in_two_regions(script)


def unnoticed_copy(scene: Scene):
    """Return a copy of `b` after which no heartbeat comes, until the lost calls are cleared."""
    scene.network.lost_calls.add(("a", "Beat"))
    scene.wait(2.0)
    return images_of(scene.b)


def test_a_lost_deletion_is_remembered_until_the_restored_region_has_it_again():
    def script(scene: Scene) -> None:
        images = unnoticed_copy(scene)
        scene.delete(scene.a, "remembered")
        scene.agree()
        scene.wait(2.0)
        scene.bring_back(images)
        scene.mend()
        scene.network.without_items = "b"
        scene.wait(5.0)
        scene.pass_time(scene.retention_s + HOURS_S)
        scene.wait(LONG_S)
        assert "remembered" in contents(scene.b, TABLE)
        assert scene.verdict(scene.a, "b") != "up to date"
        scene.mend()
        scene.forget_deletions()

    in_two_regions(script)


def test_a_setting_that_was_lost_unnoticed_comes_back():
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
        assert not said(scene)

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
