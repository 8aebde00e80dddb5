"""The order of the migrations, at the two moments of a start at which they run."""

from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

from raft.group import GroupId, RecoveredGroup
from storagenode.data_directory import DataDirectory
from storagenode.encryption.engine import EncryptingEngine
from storagenode.migrations.m1_identity_checksum import add_checksum
from storagenode.migrations.m2_data_format import raise_format
from storagenode.migrations.m3_plain_restart_notes import encrypt_restart_notes
from storagenode.migrations.m4_copy_notes import convert_copy_notes
from storagenode.migrations.m5_staging_files import install_staging_files


def migrate_directory(directory: DataDirectory) -> None:
    """Run the steps that precede the opening of engine and log. Raises as `DataDirectory.identity`."""
    add_checksum(directory)
    raise_format(directory)


def migrate_engine(
    engine: EncryptingEngine,
    staging_folder: Path | None,
    spawn: Callable[[Awaitable[None]], object],
    living: Mapping[GroupId, RecoveredGroup],
) -> None:
    """Run the steps that follow the recovery of the log, before any replica is opened. Blocks.

    Args:
        engine: The store.
        staging_folder: Where staging files would be; None for a disk without files.
        spawn: Runs a background task.
        living: The log's replicas that were not closed.

    Raises:
        EngineFailure, UnknownFormat, OSError: The node must not start.
    """
    encrypt_restart_notes(engine, spawn)
    convert_copy_notes(engine, living)
    if staging_folder is not None:
        install_staging_files(engine, staging_folder, living)
