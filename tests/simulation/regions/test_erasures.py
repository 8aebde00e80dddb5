"""A tenant is erased while clients update its items and processes are killed. Only Scans say what is left."""

from itertools import count
from unittest import mock

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures import eraser
from admin.control.jobs import NotYet
from admin.control.recovery.jobs import recovery_job
from catalog.erasures.rows import ErasureRow
from datamodel.items.erased_keys import ErasureRule
from proto.admin_pb2 import DescribeErasuresRequest
from runtime.cluster.catalog import insert
from storagenode.replicas import evaluation
from storagenode.workers.erasures import pages
from tests.simulation.clusters.copies import call, images_of
from tests.simulation.parts import finish
from tests.simulation.patching import mutated, no, rewritten
from tests.simulation.planted import Harm, find
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE, play
from tests.support.erasing import erase_fields

PREFIX = "gone#"
GONE = [f"{PREFIX}{number}" for number in range(8)]
NEIGHBOURS = ("gone", "gone$0", "kept#0", "kept#1")
_ADD = {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}


@pytest.fixture(autouse=True)
def _short_pages(monkeypatch):
    monkeypatch.setattr(pages, "PAGE_RECORDS", 3)
    monkeypatch.setattr(pages, "DELETES_MAX", 2)
    monkeypatch.setattr(eraser, "TURN_S", 0.005)
    monkeypatch.setattr(Gate, "require", lambda *_: None)  # a scene calls admins without gRPC


def items_in(cluster, table=TABLE):
    found = call(cluster, "Scan", TableName=table, ConsistentRead=True)["Items"]
    return {item["pk"]["S"]: item for item in found}


def with_secret(cluster, table=TABLE):
    return sorted(key for key, item in items_in(cluster, table).items() if "secret" in item)


def fill(scene, table=TABLE, among=None):
    clusters = among or scene.clusters
    for number, key in enumerate((*GONE, *NEIGHBOURS)):
        item = {"pk": {"S": key}, "v": {"N": "1"}, "secret": {"S": "x"}}
        call(clusters[number % len(clusters)], "PutItem", TableName=table, Item=item)
    everything = sorted((*GONE, *NEIGHBOURS))
    scene.until(lambda: all(with_secret(e, table) == everything for e in clusters), "not-filled")


class Updaters:
    """In each region, a client that adds to the tenant's items, and one that does so in transactions."""

    def __init__(self, scene, clusters, table=TABLE):
        self._world, self._table, self._turns = scene.world, table, count()
        self.is_on, self.done = True, 0
        for cluster in clusters:
            self._send(cluster, is_transaction=False)
            self._send(cluster, is_transaction=True)

    def _send(self, cluster, *, is_transaction):
        world, turn, is_answered = self._world, next(self._turns), []

        def go_on(status=0, _body=None):
            if self.is_on and not is_answered:
                is_answered.append(True)
                self.done += status == 200
                pause_s = 0.03 * world.rng.random()
                world.after(pause_s, lambda: self._send(cluster, is_transaction=is_transaction))

        updates = [
            {"TableName": self._table, "Key": {"pk": {"S": key}}, **_ADD}
            for key in world.rng.sample(GONE[:4], 2)
        ]
        request = {"TransactItems": [{"Update": each} for each in updates]}
        operation = (
            ("TransactWriteItems", request) if is_transaction else ("UpdateItem", updates[0])
        )
        world.after(2.0 + turn % 2, go_on)
        if cluster.routers[0].is_running:
            cluster.routers[0].call(*operation, go_on)


def erase(scene, cluster, table=TABLE, **more):
    fields = erase_fields(table, prefixes=[PREFIX])
    return scene.command(cluster, "Erase", **fields, **more).erasure_id


def state(scene, cluster, table=TABLE, *, counts=False):
    admin = cluster.admins[0]
    scene.until(lambda: admin.is_running and admin.product.catalog.is_ready, "no-admin")
    request = DescribeErasuresRequest(table_name=table, counts=counts)
    return finish(admin, admin.product.api.DescribeErasures(request, None)).erasures[0]


def await_done(scene, cluster, table=TABLE):
    def is_done():
        return state(scene, cluster, table).is_settled

    scene.until(is_done, "not-erased", lambda: state(scene, cluster, table))


def write_new(cluster, key, table=TABLE):
    call(cluster, "PutItem", TableName=table, Item={"pk": {"S": key}, "v": {"N": "7"}})


def under_kills(scene, table, clusters, kills):
    fill(scene, table, clusters)
    updaters = Updaters(scene, clusters, table)
    scene.wait(0.3)
    with mock.patch.object(eraser.Eraser, "_sweep", side_effect=NotYet("held back")):
        erase(scene, scene.a, table)
        scene.wait(4.0)  # so that updates meet old items after the cut
    rng = scene.world.rng
    scene.until(lambda: state(scene, scene.a, table).deleted, "not-begun", every_s=0.01)
    for _ in range(kills):
        scene.wait(0.1 * rng.random())
        cluster = rng.choice(clusters)
        process = rng.choice((cluster.admins[0], rng.choice(cluster.nodes)))
        process.end(machine=False)
        process.restart()
    scene.wait(3.0)
    before = updaters.done
    scene.wait(0.5)
    updaters.is_on = False
    scene.wait(3.0)
    await_done(scene, scene.a, table)
    assert before, "the clients have written"
    for cluster in clusters:
        assert with_secret(cluster, table) == sorted(NEIGHBOURS), "an old attribute has survived"
    write_new(clusters[-1], GONE[-1], table)
    scene.wait(4.0)
    scene.until(lambda: items_in(clusters[0], table) == items_in(clusters[-1], table), "differ")
    found = items_in(scene.a, table)
    assert found[GONE[-1]]["v"] == {"N": "7"}
    assert not found.keys() & set(GONE[4:-1])
    report = state(scene, scene.a, table, counts=True)
    assert (report.left, report.written_later) == (0, len(found.keys() & set(GONE)))


def regional(scene, kills=3):
    scene.create(scene.a, "own")
    under_kills(scene, "own", [scene.a], kills)


def in_two_regions(scene, kills=3):
    under_kills(scene, TABLE, scene.clusters, kills)


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("script", [regional, in_two_regions])
def test_no_old_attribute_outlives_updates_and_kills(script, seed):
    play(script, seed, letters="ab")


@pytest.mark.parametrize("script", [regional, in_two_regions])
def test_a_planted_bug_is_found_whose_updates_build_on_erased_items(script):
    old = "old_body is not None and type(stored) is not Hidden"
    new = "old_body is not None and (kind == UPDATE or type(stored) is not Hidden)"
    find(
        lambda seed: play(lambda scene: script(scene, 0), seed, letters="ab"),
        rewritten(evaluation, "_act", old, new),
        Harm("AssertionError: has survived"),
    )


def away(scene):
    fill(scene)
    scene.cut("a", "b")
    erase(scene, scene.a)
    scene.until(lambda: "eu-west-1 has not confirmed" in state(scene, scene.a).waits_for, "silent")
    assert with_secret(scene.a) == sorted(NEIGHBOURS)
    assert not state(scene, scene.a).is_settled
    call(scene.b, "UpdateItem", TableName=TABLE, Key={"pk": {"S": GONE[0]}}, **_ADD)
    write_new(scene.a, GONE[1])
    scene.wait(8.0)  # longer than the clocks differ
    scene.network.without_items = "ab"  # so its old item is there when it hears of the erasure
    scene.network.reconnect("a", "b")
    scene.network.reconnect("b", "a")
    scene.until(lambda: with_secret(scene.b) == sorted(NEIGHBOURS), "not-erased")
    assert not state(scene, scene.a).is_settled, "its update is still to come"
    scene.mend()
    await_done(scene, scene.a)
    await_done(scene, scene.b)
    scene.wait(5.0)
    for cluster in scene.clusters:
        assert with_secret(cluster) == sorted(NEIGHBOURS)
        assert items_in(cluster).keys() & set(GONE) == {GONE[1]}, "a later write is lost"


def test_a_region_that_was_away_erases_its_updates_and_no_later_write():
    play(away, 0, letters="ab")


def test_the_check_finds_a_deletion_that_beats_later_writes():
    old, new = "expiry_version(version,", "expiry_version((replica.timestamp, 1),"
    planted = rewritten(pages.ErasurePages, "_delete", old, new)
    with mutated([planted]), pytest.raises(AssertionError, match="a later write is lost"):
        play(away, 0, letters="ab")


def test_a_region_from_older_directories_erases_by_the_record_alone():
    def script(scene):
        fill(scene)
        images = images_of(scene.b)
        erase(scene, scene.a)
        await_done(scene, scene.a)
        write_new(scene.a, GONE[1])
        scene.cut("a", "b")
        scene.bring_back(images)
        assert set(GONE) < set(with_secret(scene.b))
        scene.mend()
        scene.network.without_items = "b"  # no repair brings the deletions
        scene.until(lambda: with_secret(scene.b) == sorted(NEIGHBOURS), "not-erased")
        scene.mend()
        await_done(scene, scene.b)
        scene.until(lambda: items_in(scene.b) == items_in(scene.a), "regions-differ")
        assert items_in(scene.a).keys() & set(GONE) == {GONE[1]}
        first, repeated = (
            next(iter(each.admins[0].product.catalog.view.rows(ErasureRow).values()))
            for each in scene.clusters
        )
        assert 0 < first.ended_us == first.at_us
        assert repeated.ended_us == dict(first.cuts)[REGIONS["b"]] < repeated.at_us

    play(script, 0, letters="ab")


def test_a_later_region_gets_the_record_and_the_horizon_ends_the_settings():
    def settings_in(cluster):
        table = cluster.routers[0].product.catalog.view.tables[TABLE]
        return [each.name for each in table.replication.settings if "erasure" in each.name]

    def script(scene):
        fill(scene, among=[scene.a, scene.b])
        erasure_id = erase(scene, scene.a)
        await_done(scene, scene.a)
        write_new(scene.a, GONE[1])
        scene.order(scene.a, "Create", "c")
        scene.until(lambda: scene.is_settled(scene.a, TABLE), "no-replicas")
        await_done(scene, scene.c)
        assert state(scene, scene.c).erasure_id == erasure_id
        assert len(settings_in(scene.c)) == 4
        scene.items |= dict.fromkeys(NEIGHBOURS, 1) | {GONE[1]: 7}
        scene.forget_deletions()
        scene.until(lambda: not any(map(settings_in, scene.clusters)), "settings-stay")
        scene.agree()
        assert state(scene, scene.a).is_settled

    play(script, 0, members="ab")


def test_the_disks_are_not_confirmed_while_a_node_is_down():
    def script(scene):
        scene.create(scene.a, "own")
        fill(scene, "own", [scene.a])
        node = scene.a.nodes[2]
        node.is_removed = True
        node.end(machine=True)
        erase(scene, scene.a, "own", rewrites_now=True)
        reason = f"storage node {node.name} does not answer"
        scene.until(lambda: state(scene, scene.a, "own").waits_for == reason, "no-reason")
        found = state(scene, scene.a, "own", counts=True)
        assert (found.is_settled, found.is_purged, found.deleted) == (True, False, len(GONE))
        assert "disks" in [each.kind for each in found.holders]
        node.is_removed = False
        node.restart()
        scene.until(lambda: state(scene, scene.a, "own").is_purged, "not-rewritten")

    play(script, 0, letters="ab")


def test_a_recovery_repeats_the_erasure_and_takes_no_later_write():
    def script(scene):
        scene.create(scene.a, "own")
        fill(scene, "own", [scene.a])
        with mutated([(ErasureRule, "takes", no)]):  # as if the partition had lost the deletions
            erase(scene, scene.a, "own")
            await_done(scene, scene.a, "own")
        scene.wait(8.0)
        write_new(scene.a, GONE[1], "own")
        assert state(scene, scene.a, "own", counts=True).left == len(GONE) - 1
        admin = scene.a.admins[0]
        catalog = admin.product.catalog
        job = recovery_job(catalog.view.tables["own"], None, 0, 0, has_lost_items=True)
        finish(admin, catalog.write([insert(job)]))
        scene.until(lambda: with_secret(scene.a, "own") == sorted(NEIGHBOURS), "not-erased")
        await_done(scene, scene.a, "own")
        assert items_in(scene.a, "own").keys() & set(GONE) == {GONE[1]}
        (row,) = catalog.view.rows(ErasureRow).values()
        assert 0 < row.ended_us < row.at_us - 7_000_000, "restores would not know of the repetition"

    play(script, 0, letters="ab")
