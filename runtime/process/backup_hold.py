"""Holds backups back while the master key that opens them would be lost together with the cluster.

A deployment that generates the key writes into `--backup-hold-file` what its operator must do, and empties the file
when that is done (`deploy/image/deployment_secrets`).
"""

import argparse
from dataclasses import replace
from pathlib import Path
from typing import Final

from runtime.bulkheads.reloading import Reloader
from runtime.process.platform import Platform

REASON_CHARACTERS_MAX: Final = 1000
"""The rest of a longer file is not read."""


class BackupHold:
    """A file whose text, if it has any, is the reason for a hold. It may change while the process runs."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._reloader = Reloader(path)
        self._reload()

    def reason(self) -> str:
        """Return why no backup may begin; empty if one may. A file that cannot be read holds backups too."""
        self._reloader.run(self._reload)
        return f"{self._path} does not answer" if self._reloader.hangs else self._reason

    def _reload(self) -> None:
        try:
            with self._path.open(encoding="utf-8", errors="replace") as file:
                self._reason = file.read(REASON_CHARACTERS_MAX).strip()
        except OSError as error:
            self._reason = f"{self._path} cannot be read: {error.strerror}"


def with_backup_hold(platform: Platform, flags: argparse.Namespace) -> Platform:
    """Return the platform of a router or an admin with the hold that its flags name, if any."""
    if flags.backup_hold_file is None:
        return platform
    return replace(platform, backup_hold=BackupHold(flags.backup_hold_file).reason)
