"""Planted bugs that the simulation of encryption must find."""

from raft.node_log import NodeLog
from storagenode.assembly.encryption import Encryption
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.conversion import Conversion
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.engines.blobs.engine import BlobEngine
from tests.simulation.clusters.disk import LogFiles
from tests.simulation.encryption.play import BusyRun, QuietRun
from tests.simulation.encryption.scenes import scrubs_of_a_locked_table
from tests.simulation.patching import no, rewritten
from tests.simulation.planted import Harm

MUTATIONS = {
    "a conversion overwrites a newer value": rewritten(
        Conversion, "_step", " if each[0] not in written", ""
    ),
    "a conversion leaves the feeds": rewritten(Conversion, "run", "_EVERYTHING", "_EVERYTHING[:1]"),
    "a table is not converted": rewritten(Conversion, "_convert_table", "items, *map", "*map"),
    "old blob files stay": rewritten(
        BlobEngine, "_replace_files", "numbers & self._directory.sizes().keys()", "None"
    ),
    "old segments stay": rewritten(Encryption, "_renew_files", "await self._renew_log()", "pass"),
    "the open segment stays": rewritten(NodeLog, "retire_segments", "self._segment_fresh", "1"),
    "the removal of segments is not awaited": (NodeLog, "is_removing_segments", no),
    "a rotation forgets the old node key": rewritten(
        DiskKeys, "_with_node_keys", "join(keys)", "join(keys[-1:])"
    ),
    "node keys stay under the old master key": rewritten(
        DiskKeys, "_apply", "master != self._master or ", ""
    ),
    "a locked record is taken for damage": rewritten(
        DiskCipher, "_reader", "LockedRecord(", "Corruption('record', 'a key', "
    ),
}

_SLOW_REMOVALS = rewritten(LogFiles, "remove", "process.disk_delay()", "1.0")
"""With this aim, the removal of the log's segments outlasts the conversion of the engine."""


def _once_switched_on(violation, *step_names, aim=()):
    return Harm(violation, aim=aim, preset=QuietRun, step_names=("switch_on", *step_names))


HARMS = {
    # An older value makes a replica differ from the others, and mostly from its own count of bytes.
    "a conversion overwrites a newer value": Harm("replicas-differ", "counters", preset=BusyRun),
    "a conversion leaves the feeds": _once_switched_on("plain-text: engine|blob files"),
    "a table is not converted": _once_switched_on(
        "not-converged: not under its table's key", "give_the_table_a_key"
    ),
    "old blob files stay": _once_switched_on("plain-text: blob files"),
    "old segments stay": _once_switched_on("plain-text: 'log'"),
    "the open segment stays": _once_switched_on("plain-text: 'log'"),
    "the removal of segments is not awaited": _once_switched_on(
        "plain-text: 'log'", aim=_SLOW_REMOVALS
    ),
    "a rotation forgets the old node key": _once_switched_on(
        "set-aside: does not authenticate", "rotate_with_a_crash"
    ),
    # The rotation waits for a node for ever, so the old key can never go.
    "node keys stay under the old master key": _once_switched_on(
        r"not-converged: ^encryption: .*\] s\d", "rotate_master_key"
    ),
    "a locked record is taken for damage": Harm(
        "error-logged: its table's key", scene=scrubs_of_a_locked_table
    ),
}
