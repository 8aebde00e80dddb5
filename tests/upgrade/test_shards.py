"""Replicas of 1.0.0rc1 and of today apply each other's splits of empty shards alike."""

from contextlib import ExitStack, closing

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS, scrub, split_partitions
from tests.cluster.lineage import ChildFollower, shards_of
from tests.support import triggers
from tests.support.clients.streams import is_open
from tests.upgrade.releases import check_out
from tests.upgrade.rolling import ORDER, UpgradedCluster

pytestmark = pytest.mark.timeout(600)

RELEASE = "f4a6a62e"


def test_splits_of_empty_shards_under_leaders_of_both_releases(tmp_path):
    check_out(RELEASE, old := tmp_path / "old")
    cluster = UpgradedCluster(tmp_path / "data", "--no-restart", source=old)
    with ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start(180)
        tables, streams = (
            stack.enter_context(closing(boto3.client(it, endpoint_url=cluster.http, **CREDENTIALS)))
            for it in ("dynamodb", "dynamodbstreams")
        )
        arn = triggers.create_table(tables, Tags=[{"Key": "quorate:partitions", "Value": "3"}])
        first, second, last = (each["name"] for each in cluster.processes("storagenode"))

        def split_and_compare():
            """Return, for each shard that was open, whether it still is."""
            before = [name for name, shard in shards_of(streams, arn).items() if is_open(shard)]
            assert split_partitions(cluster, "orders")
            code, report = scrub(cluster)
            assert code == 0, report
            after = shards_of(streams, arn)
            return [is_open(after[name]) for name in before]

        cluster.replace(first)  # it hands its leaderships to the old nodes
        assert any(split_and_compare()), "an old leader leaves an empty shard open"
        cluster.replace(second)
        cluster.pause(last)
        tables.scan(TableName="orders", ConsistentRead=True)  # now new nodes lead
        cluster.resume(last)
        cluster.wait_for_replicas()
        assert not all(split_and_compare()), "today's leader closes it"

        stored = shards_of(streams, arn)
        for name in (last, *(each["name"] for it in ORDER[1:] for each in cluster.processes(it))):
            cluster.replace(name)
        assert shards_of(streams, arn) == stored
        follower = ChildFollower(streams, arn)
        assert split_partitions(cluster, "orders")
        triggers.put(tables, map(str, range(100)))
        assert follower.catch_up() == list(range(100))
