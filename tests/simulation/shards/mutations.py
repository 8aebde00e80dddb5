"""Planted bugs that the simulation of shards must find. Each reader must notice the first one by itself."""

from math import inf

from storagenode.replicas.leading.feed import LeaderFeed
from tests.simulation.parts import wait
from tests.simulation.patching import nothing, rewritten
from tests.simulation.planted import Harm
from tests.simulation.shards import play

_LEFT_OPEN = {
    f"a split leaves an empty shard open for a {each.__name__}": each for each in play.READERS
}
MUTATIONS = {
    **dict.fromkeys(_LEFT_OPEN, (LeaderFeed, "_add_filler", nothing)),
    "only a stream's first shard gets a filler": rewritten(
        LeaderFeed, "close", "shard.first > draft", "not shard.parent_group and shard.first > draft"
    ),
}


def _split_before_any_write(shards):
    wait(shards.world, lambda: any(each.placed_at == inf for each in shards.readers), "unread")
    shards._at_admin(shards._split)


def _missed_by(reader):
    aim = (
        (play, "READERS", [reader]),
        (play, "FROM_CREATION_SHARE", 0.0),
        (play.Shards, "begin", _split_before_any_write),
        (play.Run, "faults_s", 2.0),
    )
    return Harm(f"not-converged: {reader.__name__} lacks", aim=aim)


HARMS = {
    **{name: _missed_by(reader) for name, reader in _LEFT_OPEN.items()},
    "only a stream's first shard gets a filler": Harm("not-converged: ChildFollower lacks"),
}
