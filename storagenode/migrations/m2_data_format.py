"""Raises the format in `node.json` to that of every plain disk.

Up to 1.0.0rc1 a directory began with format 1, and took the next when it first needed it: 2 for shared groups
(0.3.0), 3 for fences (0.5.0), 4 for blob files (0.7.0). Today's node uses all three without asking. The number
keeps a release that would misread them away.
"""

from msgspec.structs import replace

from runtime import system
from storagenode.data_directory import PLAIN_VERSION, DataDirectory


def raise_format(directory: DataDirectory) -> None:
    """Store the identity with that format, if it has a lower one."""
    if system.exists(directory.path / "node.json"):
        identity = directory.identity()
        if identity.version < PLAIN_VERSION:
            directory.store_identity(replace(identity, version=PLAIN_VERSION))
