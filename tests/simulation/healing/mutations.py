"""Planted bugs that the simulation of long work must find."""

from raft.compaction import Compaction
from raft.held_log import HeldLog
from raft.leading import Leading
from storagenode.engines.snapshot_bounds import SnapshotBounds
from storagenode.snapshots.copies import Copies
from storagenode.snapshots.snapshot_receiving import SnapshotReceiver, _Window
from storagenode.snapshots.snapshot_sending import HeldSnapshot
from tests.simulation.healing.events import LongOutage, LostDisk, ShortOutage
from tests.simulation.healing.play import Limits
from tests.simulation.patching import no, nothing, rewritten, yes
from tests.simulation.planted import Harm

MUTATIONS = {
    "no log is held": (Compaction, "_hold", lambda *_, **__: False),
    "the held log stays in memory": (Compaction, "_hold", lambda *_, **__: True),
    "the held log has no bound": (HeldLog, "make_room", yes),
    "the held log is never released": (Leading, "find_common_index", nothing),
    "snapshots never expire": (SnapshotBounds, "_is_beyond_bound", no),
    "a start forgets an unfinished copy": (Copies, "restore", nothing),
    "a copy deletes nothing": (_Window, "surplus", lambda *_: []),
    "a renewed snapshot leaves out what has changed": (HeldSnapshot, "note", nothing),
    "a copy sends what the receiver has": rewritten(
        SnapshotReceiver, "_exchange", 'b"".join(window.fingerprints)', 'b""'
    ),
}


def _only(event, log_bytes, pinned_bytes):
    return Limits, "of", lambda seed: Limits((event,), log_bytes, pinned_bytes)


_SHORT_OUTAGE = _only(ShortOutage, 250_000, 1_000_000)
_LONG_OUTAGE = _only(LongOutage, 50_000, 1_000_000)
_LOST_DISK = _only(LostDisk, 100_000, 40_000)
HARMS = {
    "no log is held": Harm("needless-copy", aim=_SHORT_OUTAGE),
    "the held log stays in memory": Harm("memory-unbounded", aim=_SHORT_OUTAGE),
    "the held log has no bound": Harm("log-unbounded", aim=_LONG_OUTAGE),
    "the held log is never released": Harm(
        "not-converged: a log that nobody needs", aim=_SHORT_OUTAGE
    ),
    "snapshots never expire": Harm("snapshot-unbounded", aim=_LOST_DISK),
    "a start forgets an unfinished copy": Harm("mixed-state", aim=_LONG_OUTAGE),
    "a copy deletes nothing": Harm("mixed-state", aim=_LONG_OUTAGE),
    "a renewed snapshot leaves out what has changed": Harm("mixed-state", aim=_LOST_DISK),
    "a copy sends what the receiver has": Harm("copied-twice", aim=_LONG_OUTAGE),
}
