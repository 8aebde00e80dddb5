"""Planted bugs that the simulation of shards must find. Each reader must notice the first one by itself."""

from storagenode.replicas.leading.feed import LeaderFeed
from tests.simulation.patching import nothing, rewritten
from tests.simulation.shards import play

MUTATIONS = {
    **{
        f"a split leaves an empty shard open for a {reader.__name__}": [
            (LeaderFeed, "_add_filler", nothing),
            (play, "READERS", [reader]),
        ]
        for reader in play.READERS
    },
    "only a stream's first shard gets a filler": rewritten(
        LeaderFeed, "close", "shard.first > draft", "not shard.parent_group and shard.first > draft"
    ),
}
