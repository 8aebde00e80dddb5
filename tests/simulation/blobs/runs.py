"""One seed on blob files, of the engine alone or of a cluster, and the bugs that can be planted."""

import logging
from collections import Counter
from collections.abc import Iterable
from typing import Any

from storagenode.engines.blobs.collector import Collector
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.blobs.file_set import FileSet
from storagenode.engines.blobs.large_ranges import LargeRanges
from storagenode.engines.blobs.mover import Mover
from tests.simulation.archives import play as archives
from tests.simulation.blobs.engine_life import Life
from tests.simulation.blobs.files import SMALL
from tests.simulation.clusters import workload
from tests.simulation.clusters.disk import Machine
from tests.simulation.clusters.world import World
from tests.simulation.groups.recovery import play as recoveries
from tests.simulation.options import Violation
from tests.simulation.patching import mutated, rewritten

CLUSTERS = {
    "clusters": workload.simulate,
    "archives": archives.simulate,
    "recoveries": recoveries.simulate,
}
"""The simulations of whole clusters that can run on blob files."""

_DURABLE = "await asyncio.to_thread(self._store.make_durable)"

# Each planted bug: the class, its method, a piece of that method's source, and what replaces the first such piece.
MUTATIONS: dict[str, tuple[type, str, str, str]] = {
    "a move overwrites a newer value": (Mover, "_write", " if pair[0] not in written", ""),
    "references without their file's record": (
        Mover,
        "_write",
        "[*beside, *piece]",
        "[*beside]); self._store.write([*piece]",
    ),
    "a move does not repeat what was applied": (Mover, "_write", "piece += ", ""),
    "appending goes on after a failure": (Mover, "append", "large.file = None", "pass"),
    "a replaced value stays queued": (LargeRanges, "note", "queue.pop(", "queue.get("),
    "a file is removed under its readers": (FileSet, "remove_retired", "pin() is None", "pin"),
    "a pin keeps no later files": (FileSet, "retire", "old.successor = self.pin", "pass"),
    "a record goes before its references": (FileSet, "remove_retired", _DURABLE, "pass"),
    "a file goes before its record": (
        FileSet,
        "remove_retired",
        f"(records)\n        {_DURABLE}",
        "(records)",
    ),
    "dropped files are forgotten early": (FileSet, "forget_dropped", _DURABLE, "pass"),
    "a file with other keys is dropped": (
        FileSet,
        "drop_within",
        "each.last < end",
        "each.first < end",
    ),
    "files of a crash stay": (FileSet, "__init__", "on_disk.keys() - self.files.keys()", "()"),
    "a file is appended to while it is collected": (
        Collector,
        "_rewrite",
        "large.file = None",
        "pass",
    ),
    "garbage is taken for live": (Collector, "_read_live", "if begin in live", ""),
    "deletions are hidden from moves": (
        BlobEngine,
        "delete_range",
        "write_paced(self,",
        "write_paced(self._store,",
    ),
}


def simulate_engine(seed: int) -> Counter[str]:
    """Run one seed of the engine alone, and return what happened in it."""
    life = Life(seed)
    quiet = (logging.getLogger(BlobEngine.__module__), "disabled", True)
    with mutated((*SMALL, quiet)):
        life.play()
    return life.stats


def simulate_cluster(name: str, seed: int, **options: Any) -> World:
    """Run one seed of one of `CLUSTERS` with nearly every value in blob files."""
    with mutated((*SMALL, (Machine, "has_blobs", True))):
        return CLUSTERS[name](seed, **options)


def first_violation(name: str, seeds: Iterable[int]) -> str | None:
    """The first seed and violation that shows a planted bug; None if none of the seeds does."""
    with mutated((rewritten(*MUTATIONS[name]),)):
        for seed in seeds:
            try:
                simulate_engine(seed)
            except (Violation, AssertionError) as error:
                return f"seed {seed}: {error}"[:120]
    return None
