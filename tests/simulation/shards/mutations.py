"""Planted bugs that the simulation of shards must find."""

from storagenode.replicas.leading.feed import LeaderFeed
from tests.simulation.patching import nothing, rewritten

MUTATIONS = {
    "a split leaves an empty shard open": (LeaderFeed, "_add_filler", nothing),
    "only a stream's first shard gets a filler": rewritten(
        LeaderFeed, "close", "shard.first > draft", "not shard.parent_group and shard.first > draft"
    ),
}
