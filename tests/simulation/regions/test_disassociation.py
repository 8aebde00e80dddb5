"""A replica leaves a global table of three regions while links are cut and clients write."""

import asyncio
from functools import partial
from unittest import mock

import pytest

from admin.control.jobs import Waits
from admin.control.tables import region_jobs
from admin.control.tables.region_jobs import RegionJobs
from tests.simulation.clusters.copies import call, contents, create, put
from tests.simulation.clusters.workload import staged
from tests.simulation.patching import mutated
from tests.simulation.regions.play import REGIONS, SMALL
from tests.simulation.regions.restores import TABLE, Scene
from tests.simulation.scenes.strong_tables.test_open_transactions import participants_cut_off


def described(cluster, name=TABLE):
    table = call(cluster, "DescribeTable", TableName=name)["Table"]
    return table["TableStatus"], [each["RegionName"] for each in table.get("Replicas", ())]


def ask_to_leave(scene):
    """Region `b` is asked to leave with a write that `c` lacks, and its link to `c` breaks right after that."""
    # A table that is being changed cannot leave.
    scene.until(lambda: not scene.b.routers[0].product.catalog.view.jobs, "jobs-left")
    call(scene.b, "UpdateTable", TableName=TABLE, DisassociationProtectionEnabled=False)
    scene.cut("b", "c")
    scene.write(scene.b, before=1)
    scene.network.lose()
    # The request needs an answer of `c`, so only the router gets through.
    router, is_blocked = scene.b.routers[0], scene.network.is_blocked
    with mock.patch.object(
        scene.network, "is_blocked", lambda *ends: router not in ends and is_blocked(*ends)
    ):
        action = {"RegionName": REGIONS["b"], "DisassociationMode": "WAIT_FOR_REPLICATION"}
        call(scene.b, "UpdateTable", TableName=TABLE, ReplicaUpdates=[{"Disassociate": action}])
    assert "before" not in contents(scene.c, TABLE)


def leave_after_a_cut(scene):
    ask_to_leave(scene)
    for admin in scene.b.admins:
        admin.end(machine=False)
        admin.restart()
    scene.wait(15.0)
    assert described(scene.b) == ("UPDATING", sorted(REGIONS[each] for each in "ac"))
    scene.write(scene.b, during_the_cut=1)

    # The link breaks again just when the row loses its replicas: a last write reaches `a`, but not `c`.
    note, held = RegionJobs._note, []

    async def hold(jobs, table, event):
        held.append(event)
        while "late" not in scene.items:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await note(jobs, table, event)

    with mock.patch.object(RegionJobs, "_note", hold):
        scene.mend()
        scene.until(lambda: bool(held), "no-boundary")
        assert contents(scene.c, TABLE) == scene.items
        scene.network.cut("b", "c")
        put(scene.b, TABLE, late=1)
        scene.until(lambda: "late" in contents(scene.a, TABLE), "not-sent")
        scene.items["late"] = 1
        scene.until(lambda: described(scene.b) == ("ACTIVE", []), "stays", lambda: scene.items)
    scene.network.lose()
    scene.network.reconnect("b", "c")

    def found():
        return [(described(each), contents(each, TABLE)) for each in (scene.a, scene.c)]

    expected = [(("ACTIVE", [REGIONS[other]]), scene.items) for other in "ca"]
    scene.until(lambda: found() == expected, "regions-differ", found)
    alone = scene.items | {"alone": 1}
    put(scene.b, TABLE, alone=1)
    scene.write(scene.a, together=1)
    scene.until(lambda: found() == expected, "regions-differ", found)
    scene.until(lambda: not scene.b.routers[0].product.catalog.view.jobs, "jobs-stay")
    assert (described(scene.b), contents(scene.b, TABLE)) == (("ACTIVE", []), alone)


def stay_when_the_cut_lasts(scene):
    with mock.patch.object(region_jobs, "PATIENCE_S", 5.0):
        ask_to_leave(scene)
        scene.until(lambda: described(scene.b)[0] == "ACTIVE", "no-end")
    assert len(described(scene.b)[1]) == 2
    scene.mend()
    scene.write(scene.b, afterwards=1)
    scene.agree()


@pytest.mark.parametrize("play", [leave_after_a_cut, stay_when_the_cut_lasts])
def test_the_others_get_the_last_writes_or_the_replica_stays(play):
    with mutated(SMALL):
        staged(0, partial(on_scene, play))


def come_back_while_a_region_has_not_heard(scene):
    """`b` leaves, deletes its table and gets a replica again, all before `c` hears of any of it."""
    note = RegionJobs._note

    async def cut_first(jobs, table, event):
        scene.cut("ab", "c")
        await note(jobs, table, event)

    def add_replica():
        updates = [{"Create": {"RegionName": REGIONS["b"]}}]
        call(scene.a, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates)

    call(scene.b, "UpdateTable", TableName=TABLE, DisassociationProtectionEnabled=False)
    with mock.patch.object(RegionJobs, "_note", cut_first):
        action = {"RegionName": REGIONS["b"], "DisassociationMode": "WAIT_FOR_REPLICATION"}
        call(scene.b, "UpdateTable", TableName=TABLE, ReplicaUpdates=[{"Disassociate": action}])
        scene.until(lambda: described(scene.b) == ("ACTIVE", []), "stays")
    scene.until(lambda: described(scene.a) == ("ACTIVE", [REGIONS["c"]]), "not-told")
    call(scene.b, "DeleteTable", TableName=TABLE)
    scene.until(lambda: not scene.has_table(scene.b), "not-deleted")
    add_replica()
    scene.until(lambda: scene.is_settled(scene.a, TABLE), "no-replicas")
    scene.mend()
    scene.write(scene.c, afterwards=1)
    scene.wait(10.0)
    assert described(scene.a) == ("ACTIVE", sorted(REGIONS[each] for each in "bc"))
    scene.agree()


def test_the_news_that_a_replica_has_left_does_not_remove_its_successor():
    with mutated(SMALL):
        staged(0, partial(on_scene, come_back_while_a_region_has_not_heard))


def leave_together(scene):
    """`b` and `c` leave at once, and `c` deletes its table."""
    leaving = {"b": scene.b, "c": scene.c}
    with mock.patch.object(RegionJobs, "_begin_handover", side_effect=Waits("both")):
        for letter, cluster in leaving.items():
            scene.write(cluster, **{letter: 1})
            call(cluster, "UpdateTable", TableName=TABLE, DisassociationProtectionEnabled=False)
            action = {"RegionName": REGIONS[letter], "DisassociationMode": "WAIT_FOR_REPLICATION"}
            call(cluster, "UpdateTable", TableName=TABLE, ReplicaUpdates=[{"Disassociate": action}])
    scene.until(lambda: described(scene.c) == ("ACTIVE", []), "stays")
    call(scene.c, "DeleteTable", TableName=TABLE)
    scene.until(lambda: described(scene.b) == ("ACTIVE", []), "stays")
    scene.wait(5.0)
    assert contents(scene.a, TABLE) == scene.items
    assert described(scene.a) == ("ACTIVE", [])
    assert TABLE not in call(scene.c, "ListTables")["TableNames"]


def test_a_replica_that_has_left_does_not_bring_back_another_one():
    with mutated(SMALL):
        staged(0, partial(on_scene, leave_together))


def leave_with_an_intent(scene):
    """A transaction is decided, and its part in the global table is done long after the request to leave."""
    create(scene.b, "older")
    scene.share("younger", "b")
    call(scene.b, "UpdateTable", TableName="younger", DisassociationProtectionEnabled=False)
    item = {"pk": {"S": "x"}, "v": {"N": "1"}}
    puts = [{"Put": {"TableName": name, "Item": item}} for name in ("older", "younger")]
    with participants_cut_off() as lost:
        scene.b.routers[0].call("TransactWriteItems", {"TransactItems": puts}, lambda *_: None)
        scene.until(lambda: lost.called, "not-decided")
        action = {"RegionName": REGIONS["b"], "DisassociationMode": "WAIT_FOR_REPLICATION"}
        call(scene.b, "UpdateTable", TableName="younger", ReplicaUpdates=[{"Disassociate": action}])
        scene.wait(15.0)
    scene.until(lambda: described(scene.b, "younger") == ("ACTIVE", []), "stays")
    assert contents(scene.a, "younger") == {"x": 1}


def test_a_replica_leaves_only_when_the_others_have_its_earlier_transactions():
    with mutated(SMALL):
        staged(0, partial(on_scene, leave_with_an_intent))


def on_scene(play, world, directory, _log):
    play(Scene(world, directory))
