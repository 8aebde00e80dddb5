"""Lint: a ratchet on the size of files. Run as `python -m tests.file_sizes`.

A long file usually holds several things, and should be split by what its parts are about. But never cut an
explanation to fit the limit. Name the file as an exception instead, with its own limit and the reason why it
belongs together.

An exception cannot grow past its limit without another edit here. Its limit must come down when it shrinks, and it
must go when the general limit is enough.
"""

import sys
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
    """The limit of one file that may exceed the general limit, and why it is not split."""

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


# A file of 700 lines can be read in one sitting.
FILES = Ratchet(
    "lines",
    limit=700,
    slack=50,
    exceptions={
        "runtime/cluster/catalog.py": Allowance(
            740, "reads, writes and the feed all keep one copy of the catalog in order"
        ),
        "runtime/cluster/client.py": Allowance(
            810, "the attempts, answers and timeouts of a request are one state machine"
        ),
    },
)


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
    found = list(FILES.violations(lines_of_files()))
    for violation in found:
        print(violation, file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
