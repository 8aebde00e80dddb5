"""Remembered deletions in whole regions: how long they stay, their bound, and a copy from before an upgrade."""

from functools import partial
from unittest import mock

import pytest

from admin.control.regions import horizon
from catalog.global_tables.repairs import horizon_us
from datamodel.items.key_encoding import DIGEST_SIZE, KEYSPACE_SIZE
from storagenode.feed.recording import DELETIONS_FULL
from storagenode.replicas.tombstone_tally import RECORD_BYTES
from storagenode.workers.regions import tombstones
from tests.simulation.clusters import processes
from tests.simulation.clusters.copies import call, contents, delete, images_of, put
from tests.simulation.regions.restores import HOURS_S, TABLE, play


@pytest.fixture(autouse=True)
def _quick_rounds(monkeypatch):
    monkeypatch.setattr(horizon, "INTERVAL_S", 1.0)


def horizon_in(cluster):
    return horizon_us(cluster.routers[0].product.catalog.view.tables[TABLE].replication)


def answer_to(scene, operation, **members):
    answers = []
    scene.a.routers[0].call(operation, members, lambda _, body: answers.append(body))
    scene.until(answers.__len__, "no-answer")
    return answers[0]


def test_a_deletion_stays_for_its_retention_and_while_the_clock_is_suspect():
    def script(scene):
        scene.delete(scene.a, "forgotten")
        scene.agree()
        scene.pass_time(scene.retention_s - HOURS_S)
        scene.wait(10.0)
        assert (scene.deletions(), horizon_in(scene.a)) == (1, 0)
        with mock.patch(
            "runtime.clocks.cluster_clock.ClusterClock.deletion_pause_s", return_value=1.0
        ):
            scene.pass_time(2 * HOURS_S)
            scene.wait(10.0)
            assert (scene.deletions(), horizon_in(scene.a)) == (1, 0)
        scene.until(lambda: not scene.deletions(), "deletions-stay")

    play(script, 0, letters="ab")


def test_at_the_bound_deletes_wait_until_the_absent_region_has_the_others():
    # A tombstone has the digest of a partition key, so only their number can fill the space.
    names = [f"gone{n}" for n in range(12)]
    bytes_max = len(names) * (KEYSPACE_SIZE + DIGEST_SIZE + RECORD_BYTES)

    def script(scene):
        scene.share("few", "b")
        put(scene.a, "few", one=1)
        scene.write(scene.a, **dict.fromkeys(names, 1))
        scene.agree()
        scene.cut("a", "b")
        scene.delete(scene.a, *names)
        scene.pass_time(HOURS_S)
        scene.wait(8.0)

        key = {"Key": {"pk": {"S": "stays"}}}
        single = answer_to(scene, "DeleteItem", TableName=TABLE, **key)
        assert single["__type"].endswith("#ThrottlingException")
        assert DELETIONS_FULL in single.values()
        actions = [{"Delete": {"TableName": TABLE, **key}}, {"Delete": {"TableName": "few", **key}}]
        reasons = answer_to(scene, "TransactWriteItems", TransactItems=actions)[
            "CancellationReasons"
        ]
        assert reasons[0] == {"Code": "ThrottlingError", "Message": DELETIONS_FULL}
        batch = [
            {"DeleteRequest": key},
            {"PutRequest": {"Item": {"pk": {"S": "new"}, "v": {"N": "1"}}}},
        ]
        assert call(scene.a, "BatchWriteItem", RequestItems={TABLE: batch})["UnprocessedItems"] == {
            TABLE: batch[:1]
        }
        scene.items["new"] = 1
        delete(scene.a, "few", "one")
        assert scene.deletions() == len(names) + 1

        scene.mend()
        scene.until(lambda: scene.deletions() == 1, "deletions-stay")
        scene.delete(scene.a, "stays")
        scene.agree()

    def options(make, **given):
        # Without a schedule, only the lack of space can bring the repair that makes room.
        return make(**given | {"region_deletions_max": bytes_max, "region_repair_interval_s": 0})

    with mock.patch.object(processes, "Options", partial(options, processes.Options)):
        play(script, 0, letters="ab")


def test_a_copy_brings_back_nothing_that_was_forgotten_without_a_horizon():
    """Older releases forgot a deletion after ten minutes."""

    def script(scene):
        scene.cut("a", "b")
        scene.write(scene.b, unsent=1)
        images = images_of(scene.b)
        scene.mend()
        scene.agree()
        scene.delete(scene.a, "forgotten", "unsent")
        scene.agree()
        with mock.patch.object(tombstones, "forgettable_us", return_value=1 << 62):
            scene.write(scene.a, later=1)
            scene.until(lambda: not scene.deletions(), "deletions-stay")
        scene.pass_time(HOURS_S)
        scene.until(lambda: horizon_in(scene.a), "no-horizon")
        scene.bring_back(images)
        scene.wait(5.0)
        scene.until(lambda: scene.is_closed(scene.b), "old-copy-serves")
        assert contents(scene.a, TABLE) == scene.items

    play(script, 0, letters="ab")
