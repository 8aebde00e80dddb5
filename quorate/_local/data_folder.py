"""What `--data-dir` holds: a storage node's directory for each cluster, and in it how far the clock was moved."""

import shutil
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from catalog.regions import is_region_name
from quorate._local.flags import NAME
from runtime import durable, system
from runtime.settings.backups import BACKUPS_FOLDER
from storagenode.data_directory import DamagedDirectory, ForeignDirectory

CLOCK_FILE: Final = "clock_ahead"
"""The file with the clock's lead in seconds, as a JSON number. A clock that went back at a restart would find
stored versions in its future.
"""
SEEDING_FILE: Final = "seeding"
"""The marker of an incomplete seed. No client has written yet, so a start that finds it empties the directory."""


def check_regions(data_dir: Path, regions: Collection[str]) -> None:
    """Raise `ForeignDirectory` if a stored region is left out: its tables would seem lost, or stop replicating."""
    names = (each.name for each in system.list_matching(data_dir, f"{NAME}-*", "node.json"))
    held = sorted(filter(is_region_name, (name.removeprefix(f"{NAME}-") for name in names)))
    if not set(held) <= set(regions):
        raise ForeignDirectory(f"it holds other regions; pass --regions {','.join(held)}")


def load_clock(folder: Path) -> float:
    """Seconds that a region's clock is ahead. Raises `DamagedDirectory` if the file holds no number."""
    try:
        return msgspec.json.decode((folder / CLOCK_FILE).read_bytes(), type=float)
    except (FileNotFoundError, NotADirectoryError):
        return 0.0
    except msgspec.MsgspecError as error:
        raise DamagedDirectory(f"{folder / CLOCK_FILE}: {error}") from error


def store_clock(folder: Path, ahead_s: float) -> None:
    """Replace the file in one step."""
    durable.write_file(folder / CLOCK_FILE, msgspec.json.encode(ahead_s), draft=f"{CLOCK_FILE}.new")


@contextmanager
def seeding(folders: Collection[Path]) -> Iterator[None]:
    """Mark the regions' directories as half seeded, until the block ends without an exception."""
    for folder in folders:
        durable.write_file(folder / SEEDING_FILE, b"", draft=f"{SEEDING_FILE}.new")
    yield
    for folder in folders:
        # A mark that came back after a power cut would cost the clients' writes.
        durable.remove(folder / SEEDING_FILE)


def is_half_seeded(folder: Path) -> bool:
    """Whether an earlier start failed or was killed while it loaded a seed."""
    return (folder / SEEDING_FILE).exists()


def delete_backups(data_dir: Path, backup_store: str, prefixes: Collection[str]) -> None:
    """Delete the regions' own folders in the store, if that is the data directory's. Others may share any store."""
    store = data_dir.absolute() / BACKUPS_FOLDER
    if backup_store == str(store):
        for prefix in prefixes:
            delete(store / prefix)


def delete(folder: Path) -> None:
    """Delete a region's directory. It is renamed first, so that a crash leaves no half of a node under its name."""
    doomed = folder.with_name(f"{folder.name}.deleted")
    shutil.rmtree(doomed, ignore_errors=True)
    if folder.exists():
        durable.rename(folder, doomed)
        shutil.rmtree(doomed)
