"""The zip file of a bundle, and its table of contents.

The archive is made in memory and written in one step, so a command that is killed while it waits leaves no file.
"""

import io
import re
import stat
import zipfile
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

from cli.base.escaping import printable

_FILES: Final = """\
findings.json        what `quorate doctor` has found, and what to do about it
status.json          nodes, tables, streams, authentication, encryption, archives in trouble
partitions.jsonl     each partition with its replicas, their roles and their log positions
jobs.jsonl           the jobs that are not finished
slow-requests.json   the newest slow requests, and the routers' thresholds
versions.json        Quorate, Python, the system and libraries, for each process and for the command
processes/NAME/
    log.jsonl        recent log lines, with the types and stacks of exceptions
    metrics.txt      /metrics
    settings.json    flags and variables
    stacks.txt       where threads and tasks were
"""
_DISCLOSED: Final = """\
It has the names of tables, indexes, backups, alarms, functions and triggers' destinations; the names, hosts
and addresses of processes, of peers that connect to them and of the services that they call; zones, regions
and the account's id; folders, the backup bucket and certificate authorities; the ids of KMS keys and the
fingerprints of master keys. It has sizes, counts, rates and request ids.

It has no items, attribute names or items' keys, and so no ranges of partitions and no hot keys. It has no
users, roles, access keys, secrets, tokens or policies, and no code, environment or output of functions. Free
text is reduced to the phrases in Quorate's source, and "…" stands for the rest. The logs on the machines have
the whole text.
"""


class Archive:
    """A bundle in the making.

    Attributes:
        missing: What could not be had, each with the reason.
        shortened: Sentences on files that have reached a limit.
        notes: Sentences on how the bundle was gathered.
    """

    def __init__(self, made_at: datetime) -> None:
        self.missing: list[tuple[str, str]] = []
        self.shortened: list[str] = []
        self.notes: list[str] = []
        self._made_at = made_at
        self._root = f"quorate-bundle-{made_at:%Y%m%dT%H%M%SZ}"
        self._buffer = io.BytesIO()
        self._zip = zipfile.ZipFile(self._buffer, "w")
        self._sizes: dict[str, int] = {}
        self._folders: set[str] = set()

    def add(self, name: str, pieces: Iterable[str]) -> None:
        """Add a text file, which is private when it is unpacked."""
        entry = zipfile.ZipInfo(f"{self._root}/{name}", self._made_at.timetuple()[:6])
        entry.compress_type = zipfile.ZIP_DEFLATED
        entry.external_attr = (stat.S_IFREG | 0o600) << 16
        with self._zip.open(entry, "w") as file:
            self._sizes[name] = sum(file.write(piece.encode(errors="replace")) for piece in pieces)

    def new_folder(self, process_name: str) -> str:
        """Return a folder's name for a process. It is safe to unpack, and new although routers may share a name."""
        plain = re.sub(r"[^A-Za-z0-9_-]+", "_", process_name)[:80] or "_"
        name, number = plain, 1
        while name.lower() in self._folders:  # some file systems ignore case
            number += 1
            name = f"{plain}.{number}"
        self._folders.add(name.lower())
        return name

    def finish(self, summary: Sequence[str]) -> bytes:
        """Add the table of contents, which begins with the lines of `summary`, and return the zip file."""
        missing = [f"{what}: {why}" for what, why in self.missing]
        listing = [f"{size:>10}  {name}" for name, size in sorted(self._sizes.items())]
        sections = (
            (f"Quorate support bundle of {self._made_at:%Y-%m-%d %H:%M:%S} UTC", [*summary, *self.notes]),
            ("Missing", missing or ["Nothing."]),
            ("Shortened", self.shortened or ["Nothing."]),
            ("What it discloses", _DISCLOSED.splitlines()),
            ("What the files are", _FILES.splitlines()),
            ("Files, with their bytes", listing),
        )  # fmt: skip
        self.add("README.txt", (_section(*each) for each in sections))
        self._zip.close()
        return self._buffer.getvalue()


def _section(title: str, lines: Iterable[str]) -> str:
    return "\n".join((title, "=" * len(title), *map(printable, lines), "\n"))
