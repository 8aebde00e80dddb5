"""A new replica serves no client until it has the table's items, or an operator accepts their loss."""

from functools import partial

import pytest

from tests.simulation.clusters.copies import call, contents, images_of, put
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import ENDPOINTS, LONG_S, TABLE, Scene, play

PLACE = {"TableName": TABLE, "Key": {"pk": {"S": "changed"}}}
ADD = PLACE | {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}

beside_a = partial(play, seed=0, letters="ab", members="a")
beside_a_and_c = partial(play, seed=0, members="ac")


def add_held(scene: Scene) -> None:
    """Give `b` a replica that no item reaches."""
    scene.network.without_items = "b"
    scene.order(scene.a, "Create", "b")
    scene.until(lambda: scene.has_table(scene.b), "no-replicas")
    scene.wait(5.0)


def check_waits_then_serves(scene: Scene) -> None:
    """The replica in `b` is closed while its items are held, and has them at its first update."""
    scene.wait(LONG_S)
    assert scene.is_closed(scene.b)
    assert scene.error_of(scene.b, "UpdateItem", **ADD) == "ResourceNotFoundException"
    scene.mend()
    added = call(scene.b, "UpdateItem", 60, **ADD, ReturnValues="ALL_NEW")
    assert added["Attributes"]["v"] == {"N": "2"}
    scene.items["changed"] = 2
    scene.agree()
    scene.until(lambda: all(scene.is_settled(c, TABLE) for c in scene.clusters), "unsettled")


@pytest.mark.parametrize("restarts", [False, True])
def test_an_update_in_a_new_replica_cannot_replace_an_item_that_is_still_to_come(restarts):
    def script(scene: Scene) -> None:
        add_held(scene)
        if restarts:
            scene.bring_back(images_of(scene.b))
        check_waits_then_serves(scene)

    beside_a(script)


def test_a_new_replica_answers_as_a_table_that_is_being_created():
    table = {"TableName": TABLE}
    recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
    leaving = {"RegionName": REGIONS["b"], "DisassociationMode": "WAIT_FOR_REPLICATION"}
    refused = {
        "ResourceNotFoundException": [
            ("GetItem", PLACE),
            ("Scan", table),
            ("BatchGetItem", {"RequestItems": {TABLE: {"Keys": [PLACE["Key"]]}}}),
            ("TransactWriteItems", {"TransactItems": [{"Update": ADD}]}),
            ("ExecuteStatement", {"Statement": f'SELECT * FROM "{TABLE}"'}),
        ],
        "TableNotFoundException": [
            ("CreateBackup", table | {"BackupName": "partial"}),
            ("UpdateContinuousBackups", table | recovery),
        ],
        "ResourceInUseException": [
            ("UpdateTable", table | {"ReplicaUpdates": [{"Delete": {"RegionName": REGIONS["a"]}}]}),
            ("UpdateTable", table | {"ReplicaUpdates": [{"Disassociate": leaving}]}),
        ],
    }

    def script(scene: Scene) -> None:
        add_held(scene)
        assert call(scene.b, "DescribeTable", **table)["Table"]["TableStatus"] == "CREATING"
        for error, requests in refused.items():
            for operation, members in requests:
                assert scene.error_of(scene.b, operation, **members) == error, (operation, members)

    beside_a(script)


def test_a_third_region_fills_the_replica_of_one_that_is_away():
    def script(scene: Scene) -> None:
        add_held(scene)
        scene.stop(scene.a)
        scene.mend()
        assert contents(scene.b, TABLE) == scene.items

    beside_a_and_c(script)


def test_a_replica_that_is_created_again_does_not_open_with_the_items_of_a_restored_member():
    def script(scene: Scene) -> None:
        images = images_of(scene.c)
        scene.delete(scene.a, "remembered")
        scene.agree()
        scene.command(scene.a, "RemoveRegion", name=REGIONS["b"], is_gone=True)
        scene.until(lambda: not scene.replicas(scene.b), "still-listed")
        call(scene.b, "DeleteTable", TableName=TABLE)
        scene.command(scene.a, "AddRegion", name=REGIONS["b"], endpoint=ENDPOINTS[REGIONS["b"]])
        scene.network.withholding = "a"
        scene.bring_back(images, scene.c)
        assert "remembered" in contents(scene.c, TABLE)
        scene.order(scene.a, "Create", "b")
        scene.wait(LONG_S)
        assert scene.is_closed(scene.b), contents(scene.b, TABLE)
        scene.mend()
        assert contents(scene.b, TABLE) == scene.items

    play(script, 0)


@pytest.mark.parametrize("source", ["removed", "founded anew"])
def test_a_replica_whose_only_source_is_lost_serves_when_the_operator_accepts_that(source):
    def script(scene: Scene) -> None:
        add_held(scene)
        if source == "removed":
            scene.stop(scene.a)
            scene.command(scene.b, "RemoveRegion", name=REGIONS["a"], is_gone=True)
        else:
            scene.bring_back(None, scene.a)
        scene.mend()
        scene.await_verdict(scene.b, "b", "stranded")
        scene.wait(LONG_S)
        assert scene.is_closed(scene.b)
        assert source == "removed" or scene.is_closed(scene.a)
        scene.command(scene.b, "AcceptLoss", table_name=TABLE)
        put(scene.b, TABLE, later=1)
        scene.agree(items={"later": 1}, among="b" if source == "removed" else "ab")

    beside_a(script)


def test_two_regions_add_the_same_replica_at_once():
    def script(scene: Scene) -> None:
        scene.until(lambda: scene.is_settled(scene.c, TABLE), "unsettled")
        scene.await_verdict(scene.a, "ac")
        scene.network.lost_calls = {("a", "Exchange"), ("c", "Exchange")}
        scene.network.without_items = "b"
        for cluster in (scene.a, scene.c):
            scene.order(cluster, "Create", "b")
        scene.network.lost_calls.clear()
        check_waits_then_serves(scene)

    beside_a_and_c(script)


@pytest.mark.parametrize("has_beats", [True, False])
def test_a_replica_that_is_restored_to_before_it_was_filled_is_filled_again(has_beats):
    def script(scene: Scene) -> None:
        add_held(scene)
        images = images_of(scene.b)
        scene.mend()
        scene.until(lambda: scene.is_settled(scene.a, TABLE), "unsettled")
        scene.network.without_items = "b"
        scene.network.without_beats = "" if has_beats else "b"
        scene.bring_back(images)
        check_waits_then_serves(scene)

    beside_a(script)


@pytest.mark.parametrize("third", ["stays", "is restored too", "is founded anew"])
def test_a_replica_waits_for_a_region_that_is_restored_to_before_its_creation(third):
    def script(scene: Scene) -> None:
        of_a, of_c = images_of(scene.a), images_of(scene.c)
        add_held(scene)
        scene.bring_back(of_a, scene.a)
        if third != "stays":
            scene.bring_back(of_c if third == "is restored too" else None, scene.c)
        check_waits_then_serves(scene)

    beside_a_and_c(script)


def test_a_replica_fills_another_only_once_it_is_whole():
    def script(scene: Scene) -> None:
        add_held(scene)
        scene.cut("a", "c")
        scene.bring_back(None, scene.c)
        scene.wait(LONG_S)
        assert scene.is_closed(scene.c)
        scene.network.without_items = ""
        assert contents(scene.c, TABLE) == scene.items

    beside_a_and_c(script)
