"""Frees the space of LevelDB's deleted files in the background, so that no reader or writer waits for it.

LevelDB 1.22 deletes what it has merged while it holds its lock: readers and writers wait until the file system has
freed the space. Where that involves the disk (ext4 mounted with `discard`, as cloud images commonly are) a merge's
inputs take up to a second. So each file gets a second name (a hard link) here. LevelDB then deletes only the
first name, which is quick; a background thread frees the space by removing the second.
"""

import os
import shutil
import threading
from contextlib import suppress
from pathlib import Path

INTERVAL_S = 0.2
"""Interval for polling the directory. Hardly any file is merged that soon after it was written."""
_SUFFIXES = (".ldb", ".sst", ".log")


class SecondNames:
    """Hard links to the files in a LevelDB directory. A file that cannot be linked is deleted the slow way."""

    def __init__(self, directory: Path, names: Path) -> None:
        """Prepare the directory for the links.

        Args:
            directory: LevelDB's directory.
            names: A directory to be made on the same file system; anything in it is left from an earlier process.
        """
        shutil.rmtree(names, ignore_errors=True)
        with suppress(OSError):  # the store is open, and does without them
            names.mkdir()
        self._directory, self._names = directory, names
        self._known: set[str] = set()
        self._looked_at = -1  # the directory as it was then
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="engine-files", daemon=True)

    def start(self) -> None:
        """Start polling in a thread."""
        self._thread.start()

    def close(self) -> None:
        """Stop polling, once LevelDB is closed."""
        self._ended.set()
        self._thread.join()
        shutil.rmtree(self._names, ignore_errors=True)

    def _run(self) -> None:
        while not self._ended.wait(INTERVAL_S):
            with suppress(OSError):  # the next poll finds what this one missed
                self.look()

    def look(self) -> None:
        """Link new files, and remove the links of files that LevelDB has deleted."""
        modified = os.stat(self._directory).st_mtime_ns
        if modified == self._looked_at:
            return
        present = {name for name in os.listdir(self._directory) if name.endswith(_SUFFIXES)}
        new, gone = present - self._known, self._known - present
        for name in new:
            with suppress(
                OSError
            ):  # gone already, no free space, or a file system without hard links
                os.link(self._directory / name, self._names / name)
        self._known |= new
        for name in gone:
            with suppress(OSError):  # it never had one; what else fails is done at the next start
                os.unlink(self._names / name)
        self._known -= gone
        # File system clocks are coarse: a change right after another may have the same modification time.
        self._looked_at = -1 if new or gone else modified
