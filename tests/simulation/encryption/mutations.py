"""Planted bugs that the simulation of encryption must find."""

from raft.node_log import NodeLog
from storagenode.assembly.encryption import Encryption
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.conversion import Conversion
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.engines.blobs.engine import BlobEngine
from tests.simulation.patching import rewritten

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
