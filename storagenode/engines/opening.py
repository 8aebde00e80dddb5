"""Opens the engine of a data directory, and divides its memory."""

from pathlib import Path
from typing import Final

from storagenode.engines.blobs.directory import FileDirectory
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.engine import NodeCipher
from storagenode.engines.hidden.conversion import ConvertingStore
from storagenode.engines.leveldb.engine import LevelEngine

BLOBS: Final = "blobs"
"""The directory of the blob files, inside LevelDB's, which takes no notice of it."""
OPEN_FILES_PER_MB: Final = 2
"""An open table holds up to 0.25 MB of index and filter, so the tables take half of the engine's memory."""


def open_engine(
    directory: Path,
    *,
    memory_mb: int,
    blobs_from_mb: int,
    compression: str | None = None,
    cipher: NodeCipher | None = None,
) -> BlobEngine:
    """Open an engine, creating it if need be.

    Args:
        directory: Holds nothing else.
        memory_mb: The most that caches and queues take; they fill as they are used.
        blobs_from_mb: The size of a partition from which its large values go to blob files.
        compression: Of what LevelDB holds: `snappy`, or None. With it, no new blob files are written.
        cipher: Has the node keys under which the engine's keys are hidden; None to open a disk that never encrypts.

    Raises:
        EngineFailure: Locked by another process, or damaged.
        MissingBinding: plyvel is not installed.
    """
    eighth = (memory_mb << 20) // 8
    open_files = OPEN_FILES_PER_MB * memory_mb
    level = LevelEngine(directory, compression, cache_bytes=eighth, open_files_max=open_files)
    return BlobEngine(
        level if cipher is None else ConvertingStore(level, cipher, cache_bytes=eighth),
        FileDirectory(directory / BLOBS, open_files),
        # Blob files are not compressed.
        large_bytes=1 << 62 if compression else blobs_from_mb << 20,
        queued_bytes_max=eighth // 2,
        cipher=cipher,
    )
