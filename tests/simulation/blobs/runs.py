"""One seed on blob files, of the engine alone or of a cluster, and the bugs that can be planted."""

import logging
from contextlib import AbstractContextManager
from typing import Any

from storagenode.engines.blobs.collector import Collector
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.blobs.file_set import FileSet
from storagenode.engines.blobs.large_ranges import LargeRanges
from storagenode.engines.blobs.mover import Mover
from storagenode.engines.blobs.write_buffer import WriteBuffer
from storagenode.engines.stepped_writes import SteppedWrite
from tests.simulation.blobs.engine_life import Life
from tests.simulation.blobs.files import SMALL
from tests.simulation.blobs.scenes import Scene
from tests.simulation.clusters.disk import Machine
from tests.simulation.options import Violation
from tests.simulation.patching import mutated, rewritten
from tests.simulation.planted import Harm

_DURABLE = "await asyncio.to_thread(self._store.make_durable)"
_APPEND = "self._directory.append("
_APPEND_ANYHOW = f"with suppress(OSError if self._directory.fails_sync else ()): {_APPEND}"

# Each planted bug: the class, its method, a piece of that method's source, and what replaces the first such piece.
_REWRITES: dict[str, tuple[type, str, str, str]] = {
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
    "garbage is taken for live": (Collector, "_read_next", "if begin in live", ""),
    "a drain overwrites newer values": (
        BlobEngine,
        "_drain_buffer",
        "buffer.successor is not None",
        "0",
    ),
    "a drain forgets the writes beside it": (BlobEngine, "_release_steps", "r(later)", "r(())"),
    "a write overtakes a drain": (BlobEngine, "write", "self._draining.complete()", "pass"),
    "a cancelled drain is left to its thread": (SteppedWrite, "run", "self.complete()", "pass"),
    "moves do not see a drain": (BlobEngine, "_release_steps", "self._ranges.note(piece)", "pass"),
    "a drain keeps its values in memory": (BlobEngine, "drain", "await self._drain()", "pass"),
    "a write overtakes the buffer": (BlobEngine, "write", "(buffer := self._buffer) is None", "1"),
    "a deletion passes over the buffer": (BlobEngine, "delete_range", "await self.drain()", "pass"),
    "a snapshot shares the buffer": (WriteBuffer, "snapshot", "values.copy()", "values"),
    "drained references without their record": (Mover, "append_most", "[record, ", "["),
    "a failed sync is passed over": (Mover, "_append", _APPEND, _APPEND_ANYHOW),
    "deletions are hidden from moves": (
        BlobEngine,
        "delete_range",
        "write_paced(self,",
        "write_paced(self._store,",
    ),
}
MUTATIONS = {name: rewritten(*rewrite) for name, rewrite in _REWRITES.items()}
_WRONG = Harm("wrong-value")
_GONE = "damage: No such file|is missing"
HARMS = {
    "a move overwrites a newer value": _WRONG,
    "references without their file's record": Harm(
        _GONE, "lost-write", script=Scene.cut_behind_a_move_of_durable_values
    ),
    "a move does not repeat what was applied": Harm("ahead", script=Scene.cut_behind_a_move),
    "appending goes on after a failure": Harm(r"assertion: file \d+ has \d+ bytes, not"),
    "a replaced value stays queued": _WRONG,
    "a file is removed under its readers": Harm(_GONE),
    "a pin keeps no later files": Harm(_GONE, script=Scene.read_across_two_collections),
    "a record goes before its references": Harm(_GONE, script=Scene.cut_behind_a_collection),
    "a file goes before its record": Harm(_GONE),
    "dropped files are forgotten early": Harm(_GONE, script=Scene.cut_behind_a_deletion),
    "a file with other keys is dropped": Harm("wrong-value", script=Scene.delete_half_of_a_file),
    "files of a crash stay": Harm("leak"),
    "a file is appended to while it is collected": Harm(_GONE, "assertion: a retired file"),
    "garbage is taken for live": _WRONG,
    "a drain overwrites newer values": _WRONG,
    "a drain forgets the writes beside it": _WRONG,
    "a write overtakes a drain": _WRONG,
    "a cancelled drain is left to its thread": Harm(
        "wrong-value", script=Scene.overtake_a_cancelled_drain
    ),
    "moves do not see a drain": _WRONG,
    "a drain keeps its values in memory": Harm("lost-write"),
    "a write overtakes the buffer": _WRONG,
    "a deletion passes over the buffer": Harm("wrong-value", script=Scene.delete_what_is_buffered),
    "a snapshot shares the buffer": _WRONG,
    "drained references without their record": Harm(_GONE),
    "a failed sync is passed over": Harm("damage: is damaged"),
    "deletions are hidden from moves": _WRONG,
}


def simulate(seed: int, *, is_tracing: bool = False, script: Any = None) -> Life:
    """Run one seed of the engine alone, which leaves no trace. A `script` is a method of `Scene`."""
    life = Scene(seed, script) if script else Life(seed)
    quiet = (logging.getLogger(BlobEngine.__module__), "disabled", True)
    with mutated((*SMALL, quiet)):
        try:
            life.play()
        except AssertionError as error:
            raise Violation("assertion", error) from error
    return life


def on_blob_files() -> AbstractContextManager[None]:
    """Return a context in which clusters keep nearly every value in blob files."""
    return mutated((*SMALL, (Machine, "has_blobs", True)))
