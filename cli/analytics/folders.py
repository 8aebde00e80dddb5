"""The folders that are written: their names, and how unfinished ones are kept from readers."""

import re
import shutil
import tempfile
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final

from cli.analytics.columns import distinct_names
from cli.analytics.failures import AnalysisFailed
from datamodel.items.items import Item
from runtime import system

GROUPS_MAX: Final = 256
"""The values of `--split-by`. An attribute with more is no type, but probably an id."""
NAME_LENGTH_MAX: Final = 100
"""Longer names of folders are cut, well within the 255 bytes that file systems allow."""
REMOVAL_ATTEMPTS: Final = 5
"""DuckDB's threads may add a file to a folder while a signal's handler removes it."""
OTHER: Final = "~other"
EMPTY: Final = "~empty"


def group_of(item: Item, attribute: str) -> str | None:
    """Return the item's value as text; None unless it is a string, a number or a boolean."""
    match item.get(attribute):
        case {"S": str(text)} | {"N": str(text)}:
            return text
        case {"BOOL": truth}:
            return "true" if truth else "false"
        case _:
            return None


def folder_names(groups: Collection[str | None]) -> dict[str | None, str]:
    """Return a folder's name for each value. No two are equal, also where case is ignored, and none is a path."""
    values = sorted(each for each in groups if each)
    names = distinct_names([_escaped(each)[:NAME_LENGTH_MAX] for each in values])
    return {None: OTHER, "": EMPTY} | dict(zip(values, names, strict=True))


def _escaped(value: str) -> str:
    # Spark skips names that begin with `_`, and commands take a `-` there for a flag.
    return re.sub(
        r"^[_-]|[^A-Za-z0-9_-]",
        lambda found: "".join(f"%{byte:02X}" for byte in found[0].encode()),
        value,
    )


class PrivateFolders:
    """Temporary folders that only this user can read."""

    def __init__(self) -> None:
        self._folders: list[Path] = []

    def new(self, prefix: str, parent: Path | None = None) -> Path:
        """Make one, by default where the system keeps temporary files. Raises `OSError`."""
        self._folders.append(Path(tempfile.mkdtemp(prefix=prefix, dir=parent)))
        return self._folders[-1]

    def close(self) -> None:
        """Remove them all. A signal's handler may call this at any time, also within another call."""
        for folder in self._folders:
            for _ in range(REMOVAL_ATTEMPTS):
                shutil.rmtree(folder, ignore_errors=True)
                if not folder.exists():
                    break


def check_free(target: Path) -> None:
    """Raise `AnalysisFailed` if something has that name. New files among old ones would give wrong answers."""
    if target.is_symlink() or target.exists():
        raise AnalysisFailed(f"{target} exists: name a new folder")


def publish(folder: Path, files: Sequence[Path], target: Path) -> None:
    """Let the files end in `.parquet`, and give their folder its name, durably. Raises `OSError`."""
    for file in files:
        with file.open("r+b") as opened:
            system.sync_file(opened.fileno())
    for file in files:
        file.rename(file.with_suffix(".parquet"))
    for each in {folder, *(file.parent for file in files)}:
        system.sync_directory(each)
    check_free(target)
    folder.rename(target)
    system.sync_directory(target.parent)
