"""Lint: a ratchet on the size of files and folders. Run as `python -m tests.file_sizes`.

A long file or a full folder usually holds several things, and should be split by what its parts are about. But
meaning decides places: never cut an explanation, or file a module elsewhere, to fit a limit. Name the file or
folder as an exception instead, with its own limit and the reason why it belongs together.

An exception cannot grow past its limit without another edit here. Its limit must come down when it shrinks, and it
must go when the general limit is enough.
"""

import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
FOLDERS = (
    "datamodel",
    "proto",
    "runtime",
    "raft",
    "router",
    "storagenode",
    "admin",
    "cli",
    "quorate",
    "tests",
    "deploy",
    "docs",
)

# Generated from the service's model: nobody reads them from top to bottom.
GENERATED = ("datamodel/api/requests.py", "*_pb2.py", "*_pb2_grpc.py")


class Allowance(NamedTuple):
    """The limit of one file or folder that may exceed the general limit, and why it is not split."""

    limit: int
    reason: str


class Ratchet(NamedTuple):
    """A general limit with its named exceptions.

    Attributes:
        unit: What is counted.
        limit: The general limit.
        slack: How far the limit of an exception may lie above its size, so that not every edit must change it.
        exceptions: By path from the repository's root.
    """

    unit: str
    limit: int
    slack: int
    exceptions: Mapping[str, Allowance]

    def violations(self, sizes: Mapping[str, int]) -> Iterator[str]:
        """Name what is past its limit, and each exception that allows more than is needed."""
        for path in sorted({*sizes, *self.exceptions}):
            size, allowance = sizes.get(path, 0), self.exceptions.get(path)
            limit = allowance.limit if allowance else self.limit
            found = f"{path}: {size} {self.unit}"
            if size > limit:
                yield f"{found}, at most {limit}. Split it by meaning, or allow more in tests/file_sizes.py."
            elif allowance and size <= self.limit:
                yield f"{found}. Remove its exception from tests/file_sizes.py."
            elif allowance and size < limit - self.slack:
                yield f"{found}. Lower its limit of {limit} in tests/file_sizes.py."


# A file of 700 lines can be read in one sitting, and a folder of 25 entries is listed on one screen.
FILES = Ratchet(
    "lines",
    limit=700,
    slack=50,
    exceptions={
        "runtime/cluster/catalog.py": Allowance(
            730, "reads, writes and the feed all keep one copy of the catalog in order"
        ),
        "runtime/cluster/client.py": Allowance(
            810, "the attempts, answers and timeouts of a request are one state machine"
        ),
    },
)
FOLDER_ENTRIES = Ratchet(
    "entries",
    limit=25,
    slack=2,
    exceptions={
        "admin/control": Allowance(27, "each feature of the control plane has a folder"),
        "admin/control/cluster_backups": Allowance(
            26, "backups, restores and verifications share their formats and their planning"
        ),
        "cli": Allowance(26, "each family of commands has a folder"),
        "datamodel/catalog": Allowance(26, "each family of rows has a module or a folder"),
        "router": Allowance(26, "each stage and each observer of a request has a folder"),
        "tests/bench": Allowance(35, "each benchmark is one module, which __main__.py lists"),
        "storagenode": Allowance(26, "each concern of a storage node has a folder"),
        "tests/simulation": Allowance(28, "each simulator has a folder"),
        "tests/simulation/clusters": Allowance(
            27, "each kind of fault, workload and check of a cluster has a module"
        ),
        "tests/simulation/scenes": Allowance(26, "each subject has a file or a folder"),
        "tests/upgrade": Allowance(26, "each stored format or feature has its test"),
        "tests/support": Allowance(
            27, "each plugin and each helper of several suites is one entry"
        ),
        "tests/local": Allowance(
            36, "each feature has a folder, beside the tests of the command itself"
        ),
    },
)


def entries_of_folders() -> dict[str, int]:
    """Count the entries that git has in each folder of source and tests."""
    folders = [folder for folder in FOLDERS if folder != "docs"]
    files = subprocess.check_output(["git", "ls-files", *folders], cwd=ROOT, text=True).splitlines()
    entries = {entry for file in map(Path, files) for entry in (file, *file.parents[:-1])}
    return Counter(entry.parent.as_posix() for entry in entries)


def lines_of_files() -> dict[str, int]:
    """Count the lines of each Python file that is not generated."""
    return {
        path.relative_to(ROOT).as_posix(): len(path.read_bytes().splitlines())
        for folder in FOLDERS
        for path in (ROOT / folder).rglob("*.py")
        if not any(path.match(pattern) for pattern in GENERATED)
    }


def main() -> int:
    """Print every violation, and return the exit code."""
    found = [*FOLDER_ENTRIES.violations(entries_of_folders()), *FILES.violations(lines_of_files())]
    for violation in found:
        print(violation, file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
