"""Expiry waits for a table's other regions. It must go on when they have left, differ, or were recovered."""

import pytest

from tests.simulation.clusters.copies import call, contents, create
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE, play

LIFE_S = 1000
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


def write_sessions(scene, table=TABLE):
    """Switch time to live on in a, and write an expiring item in each region."""
    others = contents(scene.a, table)
    setting = {"Enabled": True, "AttributeName": "e"}
    call(scene.a, "UpdateTimeToLive", TableName=table, TimeToLiveSpecification=setting)
    expiry = {"N": str(int(scene.a.routers[0].wall_s() + LIFE_S))}
    for name, cluster in (("of a", scene.a), ("of b", scene.b)):
        item = {"pk": {"S": name}, "v": {"N": "1"}, "e": expiry}
        call(cluster, "PutItem", TableName=table, Item=item)
    scene.agree(table, others | {"of a": 1, "of b": 1})


def check_expiry(scene, clusters, table, lasting):
    def found():
        return [contents(each, table) for each in clusters]

    assert found() == [lasting | {"of a": 1, "of b": 1}] * len(clusters)
    scene.pass_time(2 * LIFE_S)
    scene.until(lambda: found() == [lasting] * len(clusters), "not-expired", found)


def test_after_a_region_was_recovered():
    def script(scene):
        write_sessions(scene)
        scene.wait(2.0)
        scene.world.after_turn = lambda _: None  # its checks assume that no disk is lost for good
        command, lost = Operator(scene.b), scene.b.nodes[1:]
        command.lost = {node.node_id for node in lost}
        for node in lost:
            node.is_removed = True
            node.end(machine=True)
            node.machine.wipe()
        command.recover()
        check_expiry(scene, scene.clusters, TABLE, scene.items)

    play(script, 0, letters="ab")


def test_in_version_2017_with_time_to_live_in_one_replica():
    def script(scene):
        for cluster in scene.clusters:
            create(cluster, "legacy", StreamSpecification=STREAM)
        group = [{"RegionName": REGIONS[letter]} for letter in "ab"]
        call(scene.a, "CreateGlobalTable", GlobalTableName="legacy", ReplicationGroup=group)
        scene.wait(5.0)
        write_sessions(scene, "legacy")
        check_expiry(scene, scene.clusters, "legacy", {})
        theirs = call(scene.b, "DescribeTimeToLive", TableName="legacy")
        assert theirs["TimeToLiveDescription"]["TimeToLiveStatus"] == "DISABLED"

    play(script, 0, letters="ab")


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("action", ["Delete", "Disassociate"])
def test_after_the_last_other_replica_has_left(action, restarts):
    def script(scene):
        def is_alone():
            return not call(scene.a, "DescribeTable", TableName=TABLE)["Table"].get("Replicas")

        write_sessions(scene)
        asked, leaving = scene.a, {"RegionName": REGIONS["b"]}
        if action == "Disassociate":
            asked, leaving["DisassociationMode"] = scene.b, "WAIT_FOR_REPLICATION"
            call(asked, "UpdateTable", TableName=TABLE, DisassociationProtectionEnabled=False)
        call(asked, "UpdateTable", TableName=TABLE, ReplicaUpdates=[{action: leaving}])
        scene.until(is_alone, "replica-stays")
        scene.wait(5.0)
        scene.cut_off(scene.network.cut)
        for node in scene.a.nodes if restarts else ():
            node.end(machine=False)
            node.restart()
        check_expiry(scene, [scene.a] if action == "Delete" else scene.clusters, TABLE, scene.items)

    play(script, 0, letters="ab")
