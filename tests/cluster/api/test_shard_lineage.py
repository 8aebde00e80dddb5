"""Readers with boto3 get every change after `quorate split` has split a partition whose open shard is empty."""

from contextlib import closing

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS, running_cluster, split_partitions
from tests.cluster.lineage import ChildFollower, LatestAdapter, shards_of
from tests.support import triggers
from tests.support.clients.streams import is_open
from tests.support.waiting import wait_until

ONE_PARTITION = {"Tags": [{"Key": "quorate:partitions", "Value": "1"}]}


@pytest.fixture(scope="module")
def quick_shards(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("shards"), "--stream-shard-age=2") as cluster:
        yield cluster


@pytest.fixture
def tables(quick_shards):
    with closing(quick_shards.client()) as client:
        yield client


@pytest.fixture
def streams(quick_shards):
    with closing(
        boto3.client("dynamodbstreams", endpoint_url=quick_shards.http, **CREDENTIALS)
    ) as it:
        yield it


def put(tables, name, keys):
    triggers.put(tables, map(str, keys), name)


def test_a_new_stream_of_a_filled_table(quick_shards, tables, streams, name):
    triggers.create_table(tables, name, stream=None, **ONE_PARTITION)
    put(tables, name, range(100, 140))
    changed = tables.update_table(TableName=name, StreamSpecification=triggers.BOTH_IMAGES)
    arn = changed["TableDescription"]["LatestStreamArn"]
    tables.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
    readers = ChildFollower(streams, arn), LatestAdapter(streams, arn)
    assert split_partitions(quick_shards, name) == 1
    put(tables, name, range(40))
    assert [each.catch_up() for each in readers] == [list(range(40))] * 2


def test_an_old_stream_after_a_quiet_time(quick_shards, tables, streams, name):
    arn = triggers.create_table(tables, name, **ONE_PARTITION)
    readers = ChildFollower(streams, arn), LatestAdapter(streams, arn)
    put(tables, name, range(40))

    def is_open_shard_empty():
        (last,) = (each for each, shard in shards_of(streams, arn).items() if is_open(shard))
        start = streams.get_shard_iterator(
            StreamArn=arn, ShardId=last, ShardIteratorType="TRIM_HORIZON"
        )
        return not streams.get_records(ShardIterator=start["ShardIterator"])["Records"]

    wait_until(is_open_shard_empty, 60, "the shard closes by age", 0.3)
    assert [each.catch_up() for each in readers] == [list(range(40))] * 2
    assert split_partitions(quick_shards, name) == 1
    put(tables, name, range(40, 80))
    assert [each.catch_up() for each in readers] == [list(range(80))] * 2
