"""Each change of a trigger is delivered, filtered, given up or waiting, also when its stream ends."""

import json
from contextlib import contextmanager

import pytest

from admin.triggers.status import TriggerMetrics, given_up
from catalog.triggers.rows import STREAM_ENDED, STREAM_ENDED_WITH_LOSS
from runtime.streams.stream_ids import parse_sequence_number
from storagenode.workers.streams import destinations
from tests.simulation.clusters import processes
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.processes import REGION
from tests.simulation.triggers.scenes import KEYS, TABLE, staged_scene

RETENTION_S = 20.0
GONE_S = RETENTION_S + 8
"""By then a change's shard has closed, and was dropped."""
TO_QUEUE = {"OnFailure": {"Destination": f"arn:aws:sqs:{REGION}:000000000000:failures"}}
TWENTY = (KEYS * 2)[:20]
BEGUN = len(KEYS)
"""The changes with which a scene checks its new trigger."""


@contextmanager
def disabled_mapping(directory):
    with staged_scene(directory, retention_s=RETENTION_S) as scene:
        scene.switch(is_on=False, DestinationConfig=TO_QUEUE)
        yield scene


def balance(scene):
    """Return delivered, filtered, given up and waiting, after checking that the metrics agree."""
    trigger = scene.trigger()
    shown = trigger.delivered, trigger.filtered, trigger.given_up, trigger.waiting
    metrics = TriggerMetrics(scene.admin.product.triggers._context).collect()
    values = {each.name: each.samples[0].value for each in metrics if each.samples}
    names = "delivered", "filtered", "given_up", "waiting"
    assert tuple(values[f"quorate_trigger_{name}"] for name in names) == shown
    return shown


def await_balance(scene, *expected):
    scene.until(lambda: balance(scene) == expected, f"the balance is not {expected}")


def listed(scene):
    context = scene.admin.product.triggers._context
    return scene.at_admin(lambda _: given_up(context, scene.trigger().id))


def end_stream(scene, how):
    if how == "deleted":
        call(scene.cluster, "DeleteTable", TableName=TABLE)
        return
    off = {"StreamEnabled": False}
    call(scene.cluster, "UpdateTable", TableName=TABLE, StreamSpecification=off)
    if how == "replaced":
        scene.until(lambda: not scene.view.jobs, "not-switched-off")
        again = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        call(scene.cluster, "UpdateTable", TableName=TABLE, StreamSpecification=again)
        scene.until(lambda: not scene.view.jobs, "not-switched-on")
        scene.write()


def check_twenty_are_given_up(scene, group):
    scene.until(lambda: scene.said() == STREAM_ENDED_WITH_LOSS, "silent")
    await_balance(scene, BEGUN, 0, 20, 0)
    named = [
        position
        for each in scene.target.reports
        for position in range(
            parse_sequence_number(each["startSequenceNumber"], group),
            parse_sequence_number(each["endSequenceNumber"], group) + 1,
        )
    ]
    assert named == list(range(BEGUN + 1, BEGUN + 21))
    assert sum(each["batchSize"] for each in scene.target.reports) == 20
    assert sum(each.records for each in listed(scene)) == 20
    assert len(scene.target.taken) == BEGUN


def test_a_disabled_mapping_that_outlasts_its_stream_reports_what_it_missed(tmp_path):
    with disabled_mapping(tmp_path) as scene:
        (partition,) = scene.partitions()
        scene.write(TWENTY)
        scene.wait(10.0)
        assert balance(scene) == (BEGUN, 0, 0, 20)
        assert 10 <= scene.trigger().lag_s < 12
        scene.wait(GONE_S)
        assert (balance(scene), scene.said(), scene.target.reports) == ((BEGUN, 0, 20, 0), "", [])
        end_stream(scene, "off")
        scene.switch(is_on=True)
        check_twenty_are_given_up(scene, partition.group)


@pytest.mark.parametrize("how", ["off", "replaced", "deleted"])
def test_a_stream_that_has_expired_is_accounted_for(tmp_path, how):
    with disabled_mapping(tmp_path) as scene:
        (partition,), (place,) = scene.partitions(), scene.view.streams
        scene.write(TWENTY)
        end_stream(scene, how)
        scene.wait(GONE_S)
        assert place not in scene.view.streams
        assert how != "deleted" or scene.view.group(partition.group) is None
        await_balance(scene, BEGUN, 0, 20, 0)
        scene.switch(is_on=True)
        check_twenty_are_given_up(scene, partition.group)
        scene.restart_admin()
        scene.wait(12.0)
        check_twenty_are_given_up(scene, partition.group)


def test_a_stream_stays_until_its_mapping_has_stored_its_end(tmp_path):
    with disabled_mapping(tmp_path) as scene:
        (partition,), (place,) = scene.partitions(), scene.view.streams
        scene.write(TWENTY)
        scene.at_admin(lambda _: scene.admin.product.triggers.abort())
        end_stream(scene, "replaced")
        scene.wait(GONE_S)
        assert place in scene.view.streams
        scene.restart_admin()
        scene.until(lambda: place not in scene.view.streams, "kept")
        scene.switch(is_on=True)
        check_twenty_are_given_up(scene, partition.group)


def test_a_batch_that_waits_for_its_retry_is_accounted_for_when_its_stream_expires(tmp_path):
    with staged_scene(tmp_path, retention_s=RETENTION_S) as scene:
        (partition,) = scene.partitions()
        scene.switch(is_on=True, DestinationConfig=TO_QUEUE, MaximumRecordAgeInSeconds=3600)
        scene.target.fails_for = set(KEYS)
        scene.write(TWENTY)
        end_stream(scene, "off")
        await_balance(scene, BEGUN, 0, 0, 20)
        scene.wait(GONE_S)
        check_twenty_are_given_up(scene, partition.group)


def test_all_is_said_to_be_read_also_after_the_stream_has_expired(tmp_path):
    with staged_scene(tmp_path, retention_s=RETENTION_S) as scene:
        end_stream(scene, "replaced")
        scene.wait(GONE_S)
        scene.restart_admin()
        scene.wait(12.0)
        assert (scene.said(), balance(scene)) == (STREAM_ENDED, (BEGUN, 0, 0, 0))


def test_records_that_streams_do_not_show_are_not_counted(tmp_path):
    with disabled_mapping(tmp_path) as scene:
        scene.wait(4.0)  # the shard rolls over, and the split finds an empty one
        scene.split(scene.partitions()[0])
        scene.write(TWENTY[:10])
        scene.wait(1.0)
        scene.stop_victims()
        scene.recover()
        scene.write(TWENTY[10:])
        await_balance(scene, BEGUN, 0, 0, 20)
        scene.wait(GONE_S)
        scene.switch(is_on=True)
        scene.until(lambda: sum(each["batchSize"] for each in scene.target.reports) == 20, "silent")
        scene.wait(6.0)
        assert balance(scene) == (BEGUN, 0, 20, 0)


@pytest.mark.parametrize("is_partly_kept", [False, True])
def test_changes_that_other_lanes_have_passed_are_counted_once(
    tmp_path, monkeypatch, is_partly_kept
):
    monkeypatch.setattr(processes, "SHARD_AGE_S", 3600.0)  # a lane holds up the next shard
    with staged_scene(tmp_path, retention_s=RETENTION_S) as scene:
        pattern = json.dumps({"dynamodb": {"Keys": {"pk": {"S": [{"anything-but": ["b"]}]}}}})
        scene.switch(
            is_on=True,
            ParallelizationFactor=10,
            DestinationConfig=TO_QUEUE,
            FilterCriteria={"Filters": [{"Pattern": pattern}]},
        )
        scene.target.fails_for = {"a"}
        scene.write("abc")
        scene.wait(RETENTION_S / 2)
        scene.write("abc")
        await_balance(scene, BEGUN + 2, 2, 0, 2)
        scene.switch(is_on=False)
        scene.target.fails_for = set()
        scene.wait(RETENTION_S / 2 + 2 if is_partly_kept else GONE_S)
        scene.switch(is_on=True)
        await_balance(scene, BEGUN + 2 + is_partly_kept, 2, 2 - is_partly_kept, 0)
        # The loss was counted while the mapping was disabled, so its report can come later.
        scene.until(lambda: scene.target.reports, "not-reported")
        scene.wait(5.0)
        assert [each["batchSize"] for each in scene.target.reports] == [2 - is_partly_kept]


def holders(scene):
    (partition,) = scene.partitions()
    return scene.keeper_of(partition).replicas[partition.group].feed.holders


def test_a_destination_that_is_away_gets_all_while_readers_see_only_the_retention(tmp_path):
    with staged_scene(tmp_path, "destination", retention_s=RETENTION_S) as scene:
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        table = call(scene.cluster, "UpdateTable", TableName=TABLE, StreamSpecification=stream)
        arn = table["TableDescription"]["LatestStreamArn"]
        scene.until(lambda: not scene.view.jobs, "not-switched-on")
        scene.target.is_up = False
        changes = scene.write(TWENTY)
        scene.restart_admin()
        scene.split(scene.partitions()[0])
        scene.admin.end(machine=False)  # so no lane has the changes
        scene.wait(GONE_S)
        changes += scene.write("a")
        shards = call(scene.cluster, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
        records = []
        for shard in shards:
            place = {"StreamArn": arn, "ShardId": shard["ShardId"]}
            start = call(
                scene.cluster, "GetShardIterator", ShardIteratorType="TRIM_HORIZON", **place
            )
            records += call(scene.cluster, "GetRecords", **start)["Records"]
        assert len(records) == 1
        scene.target.is_up = True
        scene.admin.restart()
        scene.wait(1.0)
        scene.check_delivery(changes)
        await_balance(scene, BEGUN + 21, 0, 0, 0)


def test_what_the_disk_forces_a_partition_to_drop_is_counted(tmp_path, monkeypatch):
    with staged_scene(tmp_path, "destination", retention_s=RETENTION_S) as scene:
        scene.admin.end(machine=False)
        scene.write(TWENTY)
        monkeypatch.setattr(destinations, "crowds_disk", lambda *_: True)
        scene.wait(GONE_S)
        scene.admin.restart()
        scene.wait(1.0)
        scene.check_delivery()
        await_balance(scene, 2 * BEGUN, 0, 20, 0)
        assert sum(each.records for each in listed(scene)) == 20


@pytest.mark.parametrize("is_away", [False, True])
def test_a_destination_that_is_disabled_gives_up_what_it_has_not_got(tmp_path, is_away):
    with staged_scene(tmp_path, "destination") as scene:
        scene.target.is_up = not is_away
        scene.write(TWENTY)
        assert holders(scene) == ["destination"]
        arn = f"arn:aws:kinesis:{REGION}:000000000000:stream/all"
        call(scene.cluster, "DisableKinesisStreamingDestination", TableName=TABLE, StreamArn=arn)
        scene.until(lambda: scene.trigger().state == "DISABLED", "not-disabled")
        assert balance(scene) == ((BEGUN, 0, 20, 0) if is_away else (BEGUN + 20, 0, 0, 0))
        named = [(each.records, each.condition) for each in listed(scene)]
        assert named == [(20, "DestinationDisabled")] * is_away
        scene.until(lambda: not holders(scene), "held")
