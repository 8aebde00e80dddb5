"""The folders that are written: their names, and how unfinished ones are kept from readers."""

import re
import subprocess
import sys
import tempfile
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from cli.analytics.columns import distinct_names
from cli.analytics.failures import AnalysisFailed
from datamodel.items.items import Item
from runtime import durable

GROUPS_MAX: Final = 256
"""The values of `--split-by`. An attribute with more is no type, but probably an id."""
NAME_LENGTH_MAX: Final = 100
"""Longer names of folders are cut, well within the 255 bytes that file systems allow."""
REMOVAL_S: Final = 10.0
"""How long a command waits for the removal of a folder, which then goes on without it."""
OTHER: Final = "~other"
EMPTY: Final = "~empty"
_REMOVER: Final = """
import os, shutil, sys
sys.stdin.read()
for _ in range(5):
    if os.path.exists(sys.argv[1]):
        shutil.rmtree(sys.argv[1], ignore_errors=True)
"""
"""Removes a folder when its input ends. It tries again, because DuckDB's threads may still be adding files."""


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
    """Temporary folders that only this user can read.

    A small process waits beside each, and removes it when this one closes it or dies, even of SIGKILL.
    """

    def __init__(self) -> None:
        self._removers: list[subprocess.Popen[bytes]] = []

    def new(self, prefix: str, parent: Path) -> Path:
        """Make one in a folder. Raises `OSError`."""
        durable.make_folder(parent)
        folder = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
        remover = subprocess.Popen(
            [sys.executable, "-I", "-S", "-c", _REMOVER, folder],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,  # a signal to the command's process group must miss it
        )
        self._removers.append(remover)
        return folder

    def close(self) -> None:
        """Remove them all. A signal's handler may call this at any time, also within another call."""
        for remover in self._removers:
            assert remover.stdin is not None, "it was started with a pipe"
            remover.stdin.close()
            # With a timeout, this does not wait for a lock that the interrupted call holds.
            with suppress(subprocess.TimeoutExpired):
                remover.wait(REMOVAL_S)


def check_free(target: Path) -> None:
    """Raise `AnalysisFailed` if something has that name. New files among old ones would give wrong answers."""
    if target.is_symlink() or target.exists():
        raise AnalysisFailed(f"{target} exists: name a new folder")


def publish(folder: Path, files: Sequence[Path], target: Path) -> None:
    """Let the files end in `.parquet`, and give their folder its name, durably. Raises `OSError`."""
    durable.sync_tree(folder)  # first, so that no reader finds a `.parquet` that a cut has torn
    for file in files:
        durable.rename(file, file.with_suffix(".parquet"))
    check_free(target)
    durable.rename(folder, target)
