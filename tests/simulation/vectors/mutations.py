"""Planted bugs that the simulation of vector indexes must find."""

from router.operations.search_vectors import _Search
from storagenode.feed.index_writes import ItemChange
from storagenode.replicas.reads.reading import Reads
from storagenode.replicas.reads.vectors.inverted_file import InvertedFile
from storagenode.replicas.reads.vectors.searches import VectorSearches
from tests.simulation.clusters.scenes.stage import in_scene
from tests.simulation.patching import rewritten
from tests.simulation.planted import Harm
from tests.simulation.vectors import scenes
from tests.simulation.vectors.play import SMALL

MUTATIONS = {
    "a removed vector keeps its entry": rewritten(
        ItemChange, "in_index", "None if entry is None else after + suffix", "after + suffix"
    ),
    "one partition is asked": rewritten(_Search, "_ask_more", "partition.end < end", "False"),
    "a range outlives a snapshot": rewritten(
        Reads, "refuse_behind", "self._vectors.searches.drop(self._owner.group_id)", "pass"
    ),
    "a range takes its neighbour's changes": rewritten(
        VectorSearches, "_note", "cached.start <= key < cached.end", "True"
    ),
    "changes during a step are lost": rewritten(
        VectorSearches, "_step", "return result", "return cached.changed.clear() or result"
    ),
    "a split forgets the noted changes": rewritten(
        VectorSearches, "divide", "for each in whole.changed", "for each in ()"
    ),
    "a moved vector stays in its list": rewritten(
        InvertedFile, "_recentre", "block.remove(places.tolist())", "pass"
    ),
}
_WRONG = "not-exact", "bad-answer"
_FOUND_TWICE = r"error-logged: KeyError\('v'\)|each vector is in one block"
"""A search takes the vector out of each entry that it finds, and fails if it finds one again."""
HARMS = {
    "a removed vector keeps its entry": Harm(*_WRONG),
    "one partition is asked": Harm(*_WRONG),
    "a range outlives a snapshot": in_scene(
        scenes.follower_gets_a_snapshot, "not-exact", aim=SMALL
    ),
    "a range takes its neighbour's changes": in_scene(
        scenes.writes_follow_a_split, "not-exact", aim=SMALL
    ),
    "changes during a step are lost": in_scene(
        scenes.write_comes_during_a_step, "not-exact", aim=SMALL
    ),
    "a split forgets the noted changes": in_scene(
        scenes.split_follows_a_write, "not-exact", aim=SMALL
    ),
    "a moved vector stays in its list": in_scene(
        scenes.all_vectors_change, "not-exact", _FOUND_TWICE, aim=SMALL
    ),
}
