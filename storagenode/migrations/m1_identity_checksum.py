"""Gives `node.json` its checksum. Commits before 0.2.0 wrote none, and knew only format 1."""

import msgspec

from storagenode.data_directory import DataDirectory, Identity


def add_checksum(directory: DataDirectory) -> None:
    """Store an identity of that form anew. Any other is left to its reader."""
    try:
        # A checksum is a member that `Identity` does not have.
        identity = msgspec.json.decode((directory.path / "node.json").read_bytes(), type=Identity)
    except (FileNotFoundError, msgspec.MsgspecError, UnicodeDecodeError):
        return
    if identity.version == 1:
        directory.store_identity(identity)
