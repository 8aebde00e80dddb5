"""What heartbeats carry and fence, and the signs at which a region requests a repair."""

from functools import partial
from unittest import mock

import pytest

from admin.control.peers import CallFailed
from admin.control.regions.requests import RepairRequests
from catalog.global_tables.members import members_of
from catalog.global_tables.watching import Watch, disagreements, states
from proto.replication_pb2 import ApplyRequest
from storagenode.workers.regions import sender
from tests.simulation.clusters.copies import call, contents, images_of
from tests.simulation.parts import finish
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE, Scene, play

B = REGIONS["b"]
in_two_regions = partial(play, seed=0, letters="ab")


def view(cluster):
    return cluster.admins[0].product.catalog.view


def enable_expiry(cluster):
    wanted = {"Enabled": True, "AttributeName": "until"}
    call(cluster, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=wanted)


def test_a_silent_region_holds_up_no_other_and_its_disagreement_is_dated():
    def script(scene: Scene):
        settings = view(scene.a).settings
        scene.wait(3.0)
        scene.cut("b", "ac")
        before = states(settings, Watch)[REGIONS["c"]].beat
        scene.wait(6.0)
        assert states(settings, Watch)[REGIONS["c"]].beat >= before + 4
        assert [r for r, each in states(settings, Watch).items() if each.silent_ms] == [B]
        assert not disagreements(settings, B)
        enable_expiry(scene.a)
        scene.until(lambda: disagreements(settings, B), "unnoticed")
        since = disagreements(settings, B)
        scene.wait(5.0)
        assert disagreements(settings, B) == since
        scene.mend()
        scene.until(lambda: not disagreements(settings, B), "settings-differ")
        assert view(scene.b).tables[TABLE].time_to_live
        assert not states(settings, Watch)[B].silent_ms

    play(script, 0)


def test_a_batch_that_is_under_way_for_many_heartbeats_is_taken():
    def script(scene: Scene):
        usual, calls = scene.network.call_delays, []

        def slow(client, address, path):
            if not path.endswith("/Apply"):
                return usual(client, address, path)
            calls.append(path)
            return (8.0,)

        scene.wait(3.0)
        scene.network.call_delays = slow
        with mock.patch.object(sender, "SEND_TIMEOUT_S", 10.0):
            scene.write(scene.a, slow=1)
            scene.agree()
        assert len(calls) == 1

    in_two_regions(script)


def test_versions_are_taken_only_from_a_member_and_for_this_replica():
    def script(scene: Scene):
        admin, replication = scene.a.admins[0], view(scene.a).tables[TABLE].replication
        ours, theirs = (members_of(replication)[REGIONS[each]].replica_id for each in "ab")

        async def refusal(**fields):
            peers = admin.product._peers
            fields = peers.caller(B) | {"replica_id": ours, "to_replica_id": theirs} | fields
            try:
                await peers.call(
                    B,
                    "Apply",
                    ApplyRequest(table_name=TABLE, global_id=replication.global_id, **fields),
                )
            except CallFailed as error:
                return str(error)
            return ""

        assert not finish(admin, refusal())
        assert "release 0.x" in finish(admin, refusal(replica_id=0, to_replica_id=0))
        assert "no member" in finish(admin, refusal(replica_id=ours + 1))
        assert "no member" in finish(admin, refusal(region=REGIONS["c"]))
        assert "another replica" in finish(admin, refusal(to_replica_id=theirs - 1))

    in_two_regions(script)


@pytest.mark.parametrize("token", ["", "drill"])
def test_a_copy_changes_no_setting_elsewhere_and_pulls_nothing(token):
    def script(scene: Scene):
        images = images_of(scene.b)
        scene.write(scene.a, later=1)
        scene.wait(8.0)
        known = view(scene.a).tables[TABLE].replication
        copied = scene.start_copy(images, token)
        enable_expiry(copied)
        scene.until(lambda: "restart:" in str(view(copied).tables[TABLE].replication), "no-request")
        scene.wait(5.0)
        assert view(scene.a).tables[TABLE].replication == known
        assert "later" not in contents(copied, TABLE)

    in_two_regions(script)


def test_a_dropped_backlog_is_repaired_on_request():
    def script(scene: Scene):
        scene.wait(5.0)
        is_behind = property(lambda self: self.replica.flushed_feed_position > self.stands.position)
        with (
            mock.patch.object(sender._Sender, "_is_too_far_behind", is_behind),
            mock.patch.object(RepairRequests, "reconcile"),
        ):
            scene.write(scene.a, dropped=1)
            scene.delete(scene.a, "stays")
            scene.wait(5.0)
            assert "dropped" not in contents(scene.b, TABLE)
        scene.agree()
        known = view(scene.a).tables[TABLE].replication
        scene.wait(12.0)
        assert view(scene.a).tables[TABLE].replication == known, "one request is enough"

    in_two_regions(script)
