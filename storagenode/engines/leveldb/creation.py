"""Makes an empty LevelDB store in such a way that a power cut leaves a whole one or none.

LevelDB 1.22 points `CURRENT` at a first manifest that it has not synced, and a store with an empty manifest never
opens. So the store is made in a folder of another name, synced, and then renamed file by file, `CURRENT` last. The
directory itself is not replaced, since it may be a mount point or hold blob files.
"""

import shutil
from pathlib import Path
from typing import Final

from runtime import durable
from runtime.process.leveldb_binding import plyvel

_DRAFT: Final = "new"  # LevelDB takes no notice of such a directory
_CURRENT: Final = "CURRENT"


def create_if_missing(directory: Path) -> None:
    """Make a store in a directory, unless that has one, or data of one. Raises `OSError`, `plyvel.Error`."""
    draft = directory / _DRAFT
    shutil.rmtree(draft, ignore_errors=True)
    for file in directory.iterdir():
        has_data = file.suffix in (".ldb", ".sst") or (
            file.suffix == ".log" and file.stat().st_size
        )
        if file.name == _CURRENT or has_data:
            return
    plyvel().DB(str(draft), create_if_missing=True, error_if_exists=True).close()
    durable.sync_tree(draft)
    for file in sorted(draft.iterdir()):
        if file.suffix == ".log" or file.name.startswith("MANIFEST-"):
            durable.rename(file, directory / file.name)
    durable.rename(draft / _CURRENT, directory / _CURRENT)
    shutil.rmtree(draft)
