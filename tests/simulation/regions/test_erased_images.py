"""No region's stream shows an item that an erasure takes, in whichever order the region hears of things."""

import asyncio
from contextlib import contextmanager
from dataclasses import replace
from unittest import mock

import pytest

from admin.control.access.gate import Gate
from admin.control.erasures import eraser
from admin.control.jobs import NotYet
from router.regions import service
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.workers.regions import batches, source, steps
from tests.simulation.clusters.copies import call, images_of
from tests.simulation.patching import mutated, rewritten
from tests.simulation.regions.restores import HOURS_S, TABLE, play
from tests.simulation.regions.test_erasures import (
    GONE,
    NEIGHBOURS,
    await_done,
    erase,
    fill,
    items_in,
    with_secret,
    write_new,
)

ERASURE = {"Type": "Erasure", "PrincipalId": "quorate"}


@pytest.fixture(autouse=True)
def _without_grpc(monkeypatch):
    monkeypatch.setattr(Gate, "require", lambda *_: None)


def records_in(cluster):
    arn = call(cluster, "DescribeTable", TableName=TABLE)["Table"]["LatestStreamArn"]
    for shard in call(cluster, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]:
        place = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = call(cluster, "GetShardIterator", **place)["ShardIterator"]
        yield from call(cluster, "GetRecords", ShardIterator=iterator)["Records"]


def finish_and_check(scene):
    """Let the erasure end, delete a neighbour, and compare what replaced old items in each stream."""
    scene.mend()
    call(scene.a, "DeleteItem", TableName=TABLE, Key={"pk": {"S": NEIGHBOURS[0]}})
    for cluster in scene.clusters:
        await_done(scene, cluster)
    scene.until(lambda: items_in(scene.a) == items_in(scene.b), "regions-differ")
    for cluster in scene.clusters:
        assert items_in(cluster).keys() & set(GONE) == {GONE[1]}
        changes = {}
        for record in records_in(cluster):
            if old := record["dynamodb"].get("OldImage"):
                changes.setdefault(old["pk"]["S"], (set(old), record.get("userIdentity")))
        assert changes.pop(NEIGHBOURS[0]) == ({"pk", "v", "secret"}, None)
        assert changes == dict.fromkeys(GONE, ({"pk"}, ERASURE)), "an erased item is published"


def erased_while_cut_off(scene):
    """Erase in a, and use keys again. Then reconnect the regions, but let b hear nothing of the erasure."""
    fill(scene)
    scene.cut("a", "b")
    write_new(scene.a, "first")  # its batch holds up the sender, which so reads the deletions late
    scene.wait(1.0)
    erase(scene, scene.a)
    scene.until(lambda: with_secret(scene.a) == sorted(NEIGHBOURS), "not-erased")
    scene.wait(8.0)  # longer than the clocks differ
    write_new(scene.a, GONE[1])
    write_new(scene.a, GONE[2])
    call(scene.a, "DeleteItem", TableName=TABLE, Key={"pk": {"S": GONE[2]}})
    scene.network.lost_calls = {("a", "Exchange"), ("b", "Exchange")}
    scene.network.reconnect("a", "b")
    scene.network.reconnect("b", "a")


def deletions_come_first(scene):
    with mock.patch.object(batches, "RECORDS_MAX", 1):
        erased_while_cut_off(scene)
        scene.until(lambda: with_secret(scene.b) == sorted(NEIGHBOURS), "not-sent")
    finish_and_check(scene)


def a_repair_comes_first(scene):
    erased_while_cut_off(scene)
    scene.network.lost_calls.add(("a", "Apply"))
    with mock.patch.object(source, "why_not_served", wraps=source.why_not_served) as asked:
        scene.pass_time(HOURS_S)
        scene.wait(30.0)
    assert any(each.args[0].region == "eu-west-1" for each in asked.call_args_list)
    finish_and_check(scene)


@contextmanager
def slow_erasers():
    """No admin puts an erasure into the partitions' rules meanwhile."""
    is_slow, reconcile = [True], eraser.Eraser.reconcile

    async def later(self):
        while is_slow:  # noqa: ASYNC110  # the scene ends it from outside the admin's loop
            await asyncio.sleep(0.5)
        await reconcile(self)

    with mock.patch.object(eraser.Eraser, "reconcile", later):
        yield
    is_slow.clear()


def a_region_is_set_back(scene):
    fill(scene)
    images = images_of(scene.b)
    erase(scene, scene.a)
    await_done(scene, scene.a)
    write_new(scene.a, GONE[1])
    scene.until(lambda: GONE[1] in items_in(scene.b), "not-sent")
    scene.wait(2.0)  # so that only a repair brings it again
    scene.cut("a", "b")
    with slow_erasers():
        scene.bring_back(images)
        assert set(GONE) < set(with_secret(scene.b))
        scene.mend()
        scene.until(lambda: with_secret(scene.b) == sorted(NEIGHBOURS), "not-repaired")
    finish_and_check(scene)


def a_write_reaches_a_restored_region(scene):
    """It is sent before the first heartbeat, and again before the region's admin has acted."""
    fill(scene)
    images = images_of(scene.b)
    erase(scene, scene.a)
    await_done(scene, scene.a)
    scene.wait(8.0)  # longer than the clocks differ
    scene.cut("a", "b")
    with slow_erasers():
        scene.bring_back(images)
        assert set(GONE) < set(with_secret(scene.b))
        write_new(scene.a, GONE[1])
        call(scene.a, "DeleteItem", TableName=TABLE, Key={"pk": {"S": GONE[2]}})
        lost = scene.network.lost_calls = {("a", "Beat"), ("a", "Exchange"), ("b", "Exchange")}
        scene.network.reconnect("a", "b")
        scene.network.reconnect("b", "a")
        scene.wait(8.0)
        scene.network.lost_calls = lost - {("a", "Beat")} | {("b", "Pull")}
        scene.until(lambda: GONE[1] not in with_secret(scene.b), "not-sent")
    finish_and_check(scene)


def writes_come_before_the_sweep(scene):
    fill(scene)
    with mock.patch.object(eraser.Eraser, "_sweep", side_effect=NotYet("held back")):
        erase(scene, scene.a)
        scene.wait(10.0)
        write_new(scene.b, GONE[1])
        call(scene.a, "DeleteItem", TableName=TABLE, Key={"pk": {"S": GONE[2]}})
        scene.wait(2.0)
        assert GONE[0] in with_secret(scene.a)
    finish_and_check(scene)


@pytest.mark.parametrize(
    "script",
    [
        deletions_come_first,
        a_repair_comes_first,
        a_region_is_set_back,
        a_write_reaches_a_restored_region,
        writes_come_before_the_sweep,
    ],
)
def test_each_stream_has_only_the_keys_of_erased_items(script):
    play(script, 0, letters="ab")


def as_an_expiry(view, partition, batch, record, take=batches._take_expiry):
    take(view, partition, replace(batch, erased=set()), record)


@pytest.mark.parametrize(
    ("script", "planted"),
    [
        (
            deletions_come_first,
            rewritten(Evaluator, "_evaluate_versions", "frozenset(request.erased)", "()"),
        ),
        (deletions_come_first, (batches, "_take_expiry", as_an_expiry)),
        (a_region_is_set_back, (steps, "unswept_rules", lambda *_: [])),
        (a_write_reaches_a_restored_region, (service, "unswept_rules", lambda *_: [])),
        (
            a_write_reaches_a_restored_region,
            (service.RegionService, "_check_not_set_back", mock.AsyncMock()),
        ),
        (a_repair_comes_first, (source, "_may_replace_erased", lambda *_: False)),
    ],
)
def test_the_check_finds_a_way_that_is_left_open(script, planted):
    with mutated([planted]), pytest.raises(AssertionError, match="is published"):
        play(script, 0, letters="ab")
