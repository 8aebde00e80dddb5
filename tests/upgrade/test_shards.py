"""The empty shards that splits of 1.0.0rc1 have left open keep their lineage."""

import pytest

from tests.cluster.harness import split_partitions
from tests.cluster.lineage import ChildFollower, shards_of
from tests.support import triggers
from tests.support.clients.streams import is_open
from tests.upgrade.releases import FIRST_CANDIDATE, check_out
from tests.upgrade.samples import ONE_OF_EACH, serving

pytestmark = pytest.mark.timeout(600)


def test_a_reader_follows_them_through_a_further_split(tmp_path):
    check_out(FIRST_CANDIDATE, source := tmp_path / "old")
    with serving(data := tmp_path / "data", *ONE_OF_EACH, source=source) as old:
        partitions = {"Key": "quorate:partitions", "Value": "3"}
        arn = triggers.create_table(old.api("dynamodb"), Tags=[partitions])
        before = shards_of(old.api("dynamodbstreams"), arn)
        assert split_partitions(old, "orders")
        stored = shards_of(old.api("dynamodbstreams"), arn)
        assert any(is_open(stored[name]) for name in before)
    with serving(data, *ONE_OF_EACH) as cluster:
        assert shards_of(cluster.api("dynamodbstreams"), arn) == stored
        follower = ChildFollower(cluster.api("dynamodbstreams"), arn)
        assert split_partitions(cluster, "orders")
        triggers.put(cluster.api("dynamodb"), map(str, range(100)))
        assert follower.catch_up() == list(range(100))
