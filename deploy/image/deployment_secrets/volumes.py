"""The store of compose: one volume for each bundle."""

import os
from pathlib import Path

from deployment_secrets.store import Files, Refused

# The service owns the files, and the processes read them through their group.
FILE_MODE = 0o640


class Volumes:
    """Implements `Store`. Bundles are mounted below `root`, and the storage nodes' volumes below `disks`."""

    def __init__(self, root: Path, disks: Path) -> None:
        self._root = root
        self._disks = disks

    def read(self, bundle: str) -> Files:
        """Return the files of a volume."""
        files = filter(Path.is_file, (self._root / bundle).iterdir())
        return {file.name: file.read_text() for file in files if not file.name.startswith(".")}

    def write(self, bundle: str, files: Files) -> None:
        """Replace the files durably, in the given order."""
        folder = self._root / bundle
        for name, text in files.items():
            temporary = folder / f".{name}"
            with temporary.open("w") as file:
                os.fchmod(file.fileno(), FILE_MODE)
                file.write(text)
                file.flush()
                os.fsync(file.fileno())
            temporary.replace(folder / name)
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)

    def check_has_no_data(self) -> None:
        """Raise `Refused` if a disk is in use: no new cluster starts before its secrets exist."""
        if any((disk / "node.json").exists() for disk in self._disks.iterdir()):
            raise Refused(
                "there is data, but no secrets. Give your saved copy to `quorate-secrets load`. "
                "Only if the cluster has always been open, run `quorate-secrets create require`"
            )
