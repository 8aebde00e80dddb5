"""A key conversion ends only when no disk has an old key, although the old stream stays."""

from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from admin.control.key_conversion import disks
from admin.control.placing.space import Space
from admin.control.scrubs.replicas import ask_leader
from catalog.job_kinds import Step
from storagenode.replicas.checkpoints import Checkpoints
from storagenode.workers.conversions.erasure import Erasures
from tests.simulation.patching import mutated, no, rewritten
from tests.simulation.scenes.key_conversion.stage import with_plain_keys
from tests.simulation.scenes.strong_tables.conversions import TABLE
from tests.simulation.strong.installation import A


def records_of(regions, arn):
    """Return the records of a stream's shards that have ended."""
    found = []
    for shard in regions.must(A, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]:
        if "EndingSequenceNumber" not in shard["SequenceNumberRange"]:
            continue
        start = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = regions.must(A, "GetShardIterator", **start)["ShardIterator"]
        while iterator:
            page = regions.must(A, "GetRecords", ShardIterator=iterator)
            found += page["Records"]
            iterator = page.get("NextShardIterator")
    return found


def convert_with_a_stream(work):
    """Convert a table that has expiries and tokens too, and return the ARN of its stream."""
    regions, arn = work.regions, work.enable_stream()
    live = {"Enabled": True, "AttributeName": "until"}
    regions.must(A, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=live)
    work.begin()
    regions.run(2.0)
    work.end()
    work.items["item0"] = work._item("item0") | {"until": {"N": str(1 << 33)}}
    regions.must(A, "PutItem", TableName=TABLE, Item=work.items["item0"])
    assert len(work.disks_with_old_keys()) == 3
    work.convert()
    return arn


def crash_all(work):
    for node in work.cluster.nodes:
        node.end(machine=True)
        work.regions.world.after(0.1, node.restart)
    work.regions.run(5.0)


def test_the_old_stream_outlasts_the_old_keys_and_a_crash_brings_none_back():
    with mutated([(Checkpoints, "is_due", no)]), with_plain_keys() as work:
        arn = convert_with_a_stream(work)
        work.await_end()
        records = records_of(work.regions, arn)
        assert any("until" in each["dynamodb"].get("NewImage", ()) for each in records)
        crash_all(work)
        assert work.disks_with_old_keys() == []
        assert records_of(work.regions, arn) == records
        work.check()


def test_the_search_finds_the_keys_of_partitions_that_are_not_emptied():
    planted = rewritten(Erasures, "_delete", "each != feed_range(group)", "False")
    with mutated([planted]), with_plain_keys() as work:
        convert_with_a_stream(work)
        work.regions.until(lambda: work.job() is None)
        assert len(work.disks_with_old_keys()) == 3


@pytest.mark.parametrize("has_stream", [False, True])
def test_the_job_waits_for_a_node_that_is_down(has_stream):
    with with_plain_keys() as work:
        regions, node = work.regions, work.cluster.nodes[2]
        if has_stream:
            work.enable_stream()
        regions.run(12.0)
        node.is_removed = True
        node.end(machine=True)
        work.begin()
        work.convert()
        regions.until(lambda: f"{node.name} does not answer, and may have" in work.reason())
        work.end()
        assert work.step() == Step.CLOSE
        assert work.disks_with_old_keys() == [node.name]
        node.is_removed = False
        node.restart()
        work.await_end()
        regions.wait(work.cluster.difference, "not-whole")


def test_an_emptied_partition_is_rebuilt_and_scrubbed_without_its_items():
    with with_plain_keys() as work:
        regions, arn = work.regions, convert_with_a_stream(work)
        work.await_end()
        records = records_of(regions, arn)
        node = work.cluster.nodes[0]
        node.end(machine=True)
        node.machine.wipe()
        node.restart()
        regions.until(lambda: any(each.feed.is_emptied for each in node.replicas.values()))
        regions.wait(work.cluster.difference, "not-whole")
        admin, view = work.cluster.admins[0], work.cluster.view
        nodes = admin.product._nodes
        for row in view.table_groups(work.old_id):
            answer = regions.in_admin(admin, ask_leader(nodes, view, row.group, nodes.scrub))
            assert [each.verdict for each in answer.replicas] == ["same"] * 3
        assert records_of(regions, arn) == records
        assert work.disks_with_old_keys() == []


@pytest.mark.parametrize(("free_bytes", "begins"), [(1_500, False), (1_000_000, True)])
def test_the_copy_begins_only_if_the_disks_have_room(free_bytes, begins):
    with with_plain_keys() as work:
        with mock.patch.object(disks, "space_of", return_value=Space(free_bytes, 1_000)):
            work.convert()
            work.regions.run(8.0)
            assert bool(work.table.key_schema.secret) == begins
            assert ("has no room for its copy" in work.reason()) != begins
        work.await_end()


def test_the_job_waits_until_a_damaged_directory_is_deleted():
    with with_plain_keys() as work:
        node, set_aside = work.cluster.nodes[1], [(Path("data/damaged-1"), None)]
        core = node.product.core
        with mock.patch.object(core, "disk", replace(core.disk, keys_set_aside=set_aside.copy)):
            work.convert()
            reason = (
                f"storage node {node.name} may have its old keys in data/damaged-1: delete that"
                " once `quorate wait` has returned"
            )
            work.regions.until(lambda: work.reason() == reason)
            work.regions.run(10.0)
            assert (work.step(), work.reason()) == (Step.CLOSE, reason)
            set_aside.clear()
            work.await_end()
