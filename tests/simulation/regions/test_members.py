"""Replicas come and go while links are cut. Old news neither creates nor deletes a table."""

import pytest

from tests.simulation.clusters.copies import call, contents, images_of, put
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import LONG_S, TABLE, Scene, play


def abandon_b(scene: Scene) -> None:
    """Delete the table in `b`, and give up whatever that still waits for."""
    call(scene.b, "DeleteTable", TableName=TABLE)
    scene.wait(LONG_S)
    if scene.has_table(scene.b):
        scene.command(scene.b, "AbandonChanges", table_name=TABLE)
    scene.until(lambda: not scene.has_table(scene.b), "not-deleted")


def await_only_a_and_c(scene: Scene) -> None:
    def listed() -> list[dict[str, str]]:
        return [scene.replicas(scene.a), scene.replicas(scene.c)]

    scene.until(lambda: listed() == [{"c": "ACTIVE"}, {"a": "ACTIVE"}], "replicas-differ", listed)


def test_a_region_that_missed_a_deletion_does_not_make_the_replica_again():
    def script(scene: Scene) -> None:
        scene.cut("a", "b")
        abandon_b(scene)
        assert scene.replicas(scene.a) == {"b": "ACTIVE"}
        scene.order(scene.a, "Create", "c")
        scene.mend()
        scene.wait(2 * LONG_S)
        assert not scene.has_table(scene.b), contents(scene.b, TABLE)
        await_only_a_and_c(scene)
        scene.agree(among="ac")

    play(script, 0, members="ab")


def test_the_copy_of_a_dropped_replica_brings_no_deleted_item_back():
    def script(scene: Scene) -> None:
        scene.share("other", "b", "c")
        images, old_items = images_of(scene.b), dict(scene.items)
        scene.order(scene.a, "Delete", "b")
        scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
        await_only_a_and_c(scene)
        scene.delete(scene.a, "forgotten", "forgotten_own")
        scene.forget_deletions(among="ac")
        scene.bring_back(images)
        scene.wait(2 * LONG_S)
        assert contents(scene.a, TABLE) == contents(scene.c, TABLE) == scene.items
        await_only_a_and_c(scene)
        assert (scene.replicas(scene.b), contents(scene.b, TABLE)) == ({}, old_items)

    play(script, 0)


def test_a_region_that_is_removed_by_force_keeps_its_table():
    def script(scene: Scene) -> None:
        scene.cut("a", "b")
        scene.command(scene.a, "RemoveRegion", name=REGIONS["b"], is_gone=True)
        scene.wait(LONG_S)
        assert contents(scene.b, TABLE) == scene.items
        scene.mend()
        put(scene.b, TABLE, regional=1)
        scene.wait(LONG_S)
        await_only_a_and_c(scene)
        assert scene.replicas(scene.b) == {}
        assert contents(scene.b, TABLE) == scene.items | {"regional": 1}
        scene.agree(among="ac")

    play(script, 0)


def test_an_old_order_does_not_delete_a_new_replica():
    def script(scene: Scene) -> None:
        scene.order(scene.a, "Delete", "b")
        scene.until(lambda: scene.replicas(scene.c)["b"] == "DELETING", "not-shared", every_s=0.01)
        scene.cut("c", "ab")
        scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
        scene.until(lambda: "b" not in scene.replicas(scene.a), "still-listed")
        scene.order(scene.a, "Create", "b")
        scene.agree(among="ab")
        assert scene.replicas(scene.c)["b"] == "DELETING"
        scene.mend()
        scene.wait(LONG_S)
        assert scene.has_table(scene.b)
        scene.write(scene.c, afterwards=1)
        scene.agree()
        scene.await_verdict(scene.c, "abc")

    play(script, 0)


def test_two_regions_that_drop_each_other_keep_their_tables_with_all_writes():
    def script(scene: Scene) -> None:
        scene.cut("a", "b")
        scene.write(scene.a, of_a=1)
        scene.write(scene.b, of_b=1)
        scene.order(scene.a, "Delete", "b")
        scene.order(scene.b, "Delete", "a")
        scene.mend()
        scene.wait(LONG_S)
        assert [scene.has_table(scene.a), scene.has_table(scene.b)] == [True, True]
        scene.until(
            lambda: scene.replicas(scene.a) == scene.replicas(scene.b) == {}, "still-listed"
        )
        scene.agree()

    play(script, 0, letters="ab")


def test_a_deleted_replica_stays_deleted_when_a_region_returns():
    def script(scene: Scene) -> None:
        scene.cut("c", "ab")
        scene.write(scene.b, last=1)
        abandon_b(scene)
        scene.wait(LONG_S)
        scene.mend()
        scene.wait(2 * LONG_S)
        assert not scene.has_table(scene.b)
        await_only_a_and_c(scene)
        scene.agree(among="ac")

    play(script, 0)


def test_the_last_writes_of_a_protected_replica_reach_all_that_remain():
    def script(scene: Scene) -> None:
        call(scene.b, "UpdateTable", TableName=TABLE, DeletionProtectionEnabled=True)
        scene.cut("a", "b")
        scene.write(scene.b, last=1, changed=2)
        scene.agree(among="bc")
        scene.order(scene.a, "Delete", "b")
        scene.until(lambda: not scene.replicas(scene.b), "still-listed")
        scene.mend()
        await_only_a_and_c(scene)
        scene.agree()

    play(script, 0)


def test_the_last_writes_of_a_region_that_leaves_in_version_2017_reach_all_that_remain():
    def script(scene: Scene) -> None:
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        for cluster in scene.clusters:
            scene.create(cluster, "joined", StreamSpecification=stream)
        group = [{"RegionName": name} for name in REGIONS.values()]
        call(scene.a, "CreateGlobalTable", GlobalTableName="joined", ReplicationGroup=group)
        scene.wait(LONG_S)
        scene.cut("a", "b")
        put(scene.b, "joined", last=1)
        scene.agree("joined", {"last": 1}, among="bc")
        updates = [{"Delete": {"RegionName": REGIONS["b"]}}]
        call(scene.a, "UpdateGlobalTable", GlobalTableName="joined", ReplicaUpdates=updates)
        scene.wait(LONG_S)
        scene.mend()
        scene.agree("joined", {"last": 1})

    play(script, 0, members="a")


def test_survivors_come_together_while_a_region_is_down():
    def script(scene: Scene) -> None:
        scene.wait(LONG_S)
        scene.cut("b", "c")
        scene.write(scene.c, last=1, changed=2)
        scene.delete(scene.c, "remembered")
        scene.agree(among="ac")
        scene.stop(scene.c)
        assert "last" not in contents(scene.b, TABLE)
        assert scene.verdict(scene.a, "b") != "up to date"
        scene.agree(among="ab")

    play(script, 0)


def test_a_replica_whose_name_is_taken_is_shown_as_failed():
    def script(scene: Scene) -> None:
        scene.cut("a", "b")
        scene.bring_back(None)
        scene.create(scene.b, TABLE)
        scene.mend()
        scene.until(lambda: scene.replicas(scene.a) == {"b": "CREATION_FAILED"}, "unnoticed")
        scene.wait(LONG_S)
        assert contents(scene.b, TABLE) == {}
        assert "up to date" not in str(scene.notes(scene.a, with_past=True))
        assert scene.verdict(scene.a, "b") == "failed"

        call(scene.b, "DeleteTable", TableName=TABLE)
        scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
        scene.order(scene.a, "Create", "b")
        scene.agree()
        scene.await_verdict(scene.a, "ab")

    play(script, 0, letters="ab")


def test_a_failed_replica_is_dropped_although_the_table_with_its_name_is_protected():
    def script(scene: Scene) -> None:
        scene.cut("a", "b")
        scene.bring_back(None)
        scene.create(scene.b, TABLE)
        call(scene.b, "UpdateTable", TableName=TABLE, DeletionProtectionEnabled=True)
        scene.mend()
        scene.until(lambda: scene.replicas(scene.a) == {"b": "CREATION_FAILED"}, "unnoticed")
        scene.order(scene.a, "Delete", "b")
        scene.until(lambda: not scene.replicas(scene.a), "not-dropped")
        assert scene.has_table(scene.b)

    play(script, 0, letters="ab")


@pytest.mark.parametrize("heir", "bc")
def test_a_dropped_replica_that_is_the_last_one_fills_a_new_replica(heir):
    def script(scene: Scene) -> None:
        def error_of(change: str, letter: str) -> str:
            updates = [{change: {"RegionName": REGIONS[letter]}}]
            return scene.error_of(scene.a, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates)

        scene.network.withholding = "a"
        scene.write(scene.a, last=1)
        scene.order(scene.b, "Delete", "a")
        scene.until(lambda: scene.is_closed(scene.a), "not-deleting")
        scene.wait(LONG_S)
        assert error_of("Create", "c") == "ResourceInUseException", "b can still keep the table"

        scene.cut("a", "b")
        scene.bring_back(None)
        scene.create(scene.b, TABLE)
        scene.mend()
        scene.wait(2 * LONG_S)
        assert "last whole replica" in str(scene.command(scene.a, "Regions"))
        assert error_of("Delete", "b") == "ResourceInUseException"
        assert error_of("Create", "b") == "ValidationException", "the name is taken"

        if heir == "b":
            call(scene.b, "DeleteTable", TableName=TABLE)
            scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
        scene.order(scene.a, "Create", heir)

        def is_gone() -> bool:
            # UpdateTable waits for the job for a while, so the table may be gone at the first look.
            assert scene.error_of(scene.a, "Scan", TableName=TABLE) == "ResourceNotFoundException"
            return not scene.has_table(scene.a)

        scene.until(is_gone, "not-deleted")
        scene.agree(among=heir)

    play(script, 0, members="ab")


@pytest.mark.parametrize("accepts_loss", [False, True])
def test_the_last_whole_replica_outlasts_a_stale_heir(accepts_loss):
    def script(scene: Scene) -> None:
        images = images_of(scene.b)
        scene.delete(scene.a, "forgotten")
        scene.forget_deletions()
        scene.network.withholding = "a"
        scene.write(scene.a, last=1)
        scene.order(scene.b, "Delete", "a")
        scene.until(lambda: scene.is_closed(scene.a), "not-deleting")
        scene.bring_back(images)
        scene.mend()
        scene.await_verdict(scene.b, "b", "stale")
        scene.until(lambda: scene.is_closed(scene.b), "stale-serves")

        if accepts_loss:
            scene.command(scene.b, "AcceptLoss", table_name=TABLE)
            scene.wait(LONG_S)
            assert "forgotten" in contents(scene.b, TABLE)
        call(scene.b, "DeleteTable", TableName=TABLE)
        scene.wait(2 * LONG_S)
        assert (scene.has_table(scene.a), scene.has_table(scene.b)) == (True, False)
        scene.order(scene.a, "Create", "b")
        scene.until(lambda: not scene.has_table(scene.a), "not-deleted")
        scene.agree(among="b")

    play(script, 0, letters="ab")


def test_replicas_that_leave_at_once_do_not_wait_for_each_other():
    def script(scene: Scene) -> None:
        scene.network.withholding = "ab"
        call(scene.b, "DeleteTable", TableName=TABLE)
        scene.until(lambda: scene.is_closed(scene.b), "not-deleting")
        scene.wait(3.0)
        call(scene.a, "DeleteTable", TableName=TABLE)
        scene.until(lambda: not any(map(scene.has_table, scene.clusters)), "not-deleted")

    play(script, 0, letters="ab")


def test_a_proof_from_before_a_restore_does_not_let_later_writes_go():
    def script(scene: Scene) -> None:
        images = images_of(scene.b)
        scene.network.lost_calls.add(("b", "Prove"))
        call(scene.b, "DeleteTable", TableName=TABLE)
        scene.wait(LONG_S)
        assert scene.replicas(scene.a) == {"b": "DELETING"}
        scene.cut("a", "b")
        scene.bring_back(images)
        scene.write(scene.b, since=1)
        scene.mend()
        scene.network.withholding = "b"
        scene.wait(LONG_S)
        scene.mend()
        scene.agree(among="a")

    play(script, 0, letters="ab")


def restore_b_to_its_earlier_replica(scene: Scene, images) -> None:
    """Give `b` a second replica, and restore it to a copy that has the first. It is cut off afterwards."""
    scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
    await_only_a_and_c(scene)
    scene.order(scene.a, "Create", "b")
    scene.until(lambda: scene.is_settled(scene.a, TABLE), "no-replicas")
    scene.agree()
    scene.cut("b", "ac")
    scene.bring_back(images)


@pytest.mark.parametrize("is_abandoned", [False, True])
def test_a_table_that_is_deleted_after_a_restore_stays_deleted(is_abandoned):
    def script(scene: Scene) -> None:
        images = images_of(scene.b)
        scene.order(scene.a, "Delete", "b")
        restore_b_to_its_earlier_replica(scene, images)
        if is_abandoned:
            abandon_b(scene)
        else:
            scene.write(scene.b, last=1)
            call(scene.b, "DeleteTable", TableName=TABLE)
        scene.mend()
        scene.wait(2 * LONG_S)
        assert not scene.has_table(scene.b)
        await_only_a_and_c(scene)
        scene.agree(among="ac")

    play(script, 0)


def test_a_deletion_that_a_restore_brings_back_does_not_end_the_later_replica():
    def script(scene: Scene) -> None:
        scene.cut("b", "ac")
        call(scene.b, "DeleteTable", TableName=TABLE)
        images = images_of(scene.b)
        scene.mend()
        restore_b_to_its_earlier_replica(scene, images)
        scene.mend()
        scene.wait(2 * LONG_S)
        scene.agree()
        scene.await_verdict(scene.b, "abc")

    play(script, 0)
