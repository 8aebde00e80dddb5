"""Erases deleted keys from the files in which LevelDB notes its own work, while the store is open.

`LOG` and `LOG.old` quote the keys at which compactions have stopped. The manifest has the first and the last key of
every table since the store was opened, and for each level the key behind which the next compaction begins. LevelDB
writes a new manifest only when it opens, and copies those last keys into it.

LevelDB only appends to the manifest, and never reads it again while it is open. So records are changed in place. A
power cut could tear one, so the new records are stored beside the manifest first, and the next start writes them
again.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from runtime import durable, system
from storagenode.engines.leveldb import log_files

_PENDING: Final = ".erasing"
"""The suffix of the file with a manifest's new records: msgpack [[offset, record], ...]. LevelDB ignores it."""


def erase_keys(directory: Path, start: bytes, end: bytes) -> None:
    """Erase the keys of a range that no table on the disk has as a bound. One call at a time. It blocks.

    Raises:
        OSError: A file cannot be read or written.
        OldManifest: The manifest is damaged.
    """
    manifest = log_files.current_manifest(directory)
    data = manifest.read_bytes()
    # Listed after the reading, since a table is written before its record.
    names = (os.path.splitext(name) for name in os.listdir(directory))
    tables = {
        int(stem) for stem, suffix in names if suffix in (".ldb", ".sst") and stem.isdecimal()
    }
    if records := log_files.records_without_keys(data, tables, start, end):
        pending = manifest.with_suffix(_PENDING)
        durable.write_file(pending, msgspec.msgpack.encode(records), draft="erasing.new")
        finish_erasure(directory)
    with suppress(FileNotFoundError):
        durable.remove(directory / "LOG.old")
    with suppress(FileNotFoundError), (directory / "LOG").open("r+b") as file:
        file.truncate()  # LevelDB goes on at its own position, behind a hole
        system.sync_file(file.fileno())


def finish_erasure(directory: Path) -> None:
    """Write the records that wait beside a manifest into it. Raises as `erase_keys`."""
    for pending in system.list_files(directory, _PENDING):
        try:
            records = msgspec.msgpack.decode(pending.read_bytes(), type=list[tuple[int, bytes]])
        except msgspec.DecodeError as error:
            raise log_files.OldManifest(f"{pending.name} is damaged") from error
        # An earlier release may have opened the store meanwhile, and so replaced the manifest.
        with suppress(FileNotFoundError), pending.with_suffix("").open("r+b") as file:
            size = file.seek(0, os.SEEK_END)
            for offset, record in records:
                if offset + len(record) <= size:  # else LevelDB had not synced it yet
                    file.seek(offset)
                    file.write(record)
            file.flush()
            system.sync_file(file.fileno())
        durable.remove(pending)
