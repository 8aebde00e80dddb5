"""Where a deployment keeps its secrets: in named bundles of files, which containers mount."""

from typing import Protocol

Files = dict[str, str]
"""The texts of files, by relative path."""


class Refused(Exception):
    """The request cannot be carried out. The message says what to do, and holds no secret."""


class Store(Protocol):
    """Methods raise `OSError` or `Refused`."""

    def read(self, bundle: str) -> Files:
        """Return the files of a bundle; none if it does not exist."""

    def write(self, bundle: str, files: Files) -> None:
        """Write the files of a bundle that was read before. Each file changes atomically."""

    def check_has_no_data(self) -> None:
        """Check that no cluster has run here.

        Raises:
            Refused: There is data, which may as well have lost its secrets. New ones would lock it out, or open it.
        """
