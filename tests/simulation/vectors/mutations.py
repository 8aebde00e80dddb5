"""Planted bugs that the simulation of vector indexes must find."""

from router.operations.search_vectors import _Search
from storagenode.feed.index_writes import ItemChange
from storagenode.replicas.reads.reading import Reads
from storagenode.replicas.reads.vectors.inverted_file import InvertedFile
from storagenode.replicas.reads.vectors.searches import VectorSearches
from tests.simulation.patching import rewritten
from tests.simulation.planted import Harm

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
HARMS = dict.fromkeys(MUTATIONS, Harm("not-exact", "bad-answer"))
