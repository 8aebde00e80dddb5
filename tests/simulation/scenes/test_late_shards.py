"""A replica that has not heard of a split must not say that the split's shards do not exist."""

import pytest

from proto.wire.feed_messages import DescribeFeed, ReadFeed
from proto.wire.messages import NotLeader, Refused, Unavailable
from tests.simulation.scenes.counters import addition
from tests.support.partition import FakeLink

STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}


def answer_of(counters, node, request):
    link, replica = FakeLink(), node.replicas[request.group]
    take = replica.on_feed if isinstance(request, ReadFeed) else replica.on_describe_feed
    node.post(lambda: take(link, request))
    counters.wait(lambda: link.sent)
    return link.sent[0]


@pytest.mark.parametrize("was_leader", [False, True])
@pytest.mark.parametrize("is_described", [False, True])
def test_a_replica_that_is_cut_off_sends_the_reader_on(counters, was_leader, is_described):
    name, network = counters.high, counters.cluster.network
    group = counters.group(name)
    change = {"TableName": "counters", "StreamSpecification": STREAM}
    assert counters.call("UpdateTable", change)[0] == 200
    counters.wait(lambda: counters.replica(name).feed.shards)
    counters.call("UpdateItem", addition(name))  # a split goes on with an empty shard
    counters.world.run(counters.world.now + 2)
    leader, replica = counters.leader(name)
    (before,) = replica.feed.shards
    late = leader if was_leader else next(n for n in counters.cluster.nodes if n is not leader)
    for other in counters.cluster.nodes:
        if other is not late:
            network.block(late, other, 60.0)
            network.block(other, late, 60.0)
    if was_leader:  # once its lease has run out, another leader may have split the partition
        counters.wait(lambda: not replica.status.group.lease_is_valid())
        assert replica.status.is_leading
        request = ReadFeed(1, group, before.first, 10, 0, before.label, before.first + 1)
    else:
        counters.split(name)
        shard = replica.feed.shards[-1]
        assert shard.first != before.first
        request = ReadFeed(1, group, shard.first - 1, 10, 0, shard.label, shard.first)
    answer = answer_of(counters, late, DescribeFeed(1, group) if is_described else request)
    assert isinstance(answer, NotLeader | Unavailable)


def test_the_leader_says_that_there_is_no_such_shard(counters):
    leader, replica = counters.leader(counters.high)
    answer = answer_of(counters, leader, ReadFeed(1, replica.group_id, 0, 10, 0, "never", 1))
    assert isinstance(answer, Refused)
