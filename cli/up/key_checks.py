"""Refuses a start of `quorate up` or `quorate local` whose master key would not protect or restore the data."""

import argparse
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from cli.up.cluster_file import CannotStart
from cli.up.console import shown_path
from cli.up.copied import cluster_id_of
from cli.up.keys import MASTER_KEY_FILE, has_master_key
from runtime.settings.backups import NONE, S3_SCHEME
from runtime.settings.encryption import ON

_DISK_KEYS: Final = "keys"
"""The file that a storage node's directory has once it encrypts."""


def check_master_key_place(flags: argparse.Namespace, data_dir: Path) -> None:
    """Refuse a backup store that would outlive the data directory, while their master key would not.

    Raises:
        CannotStart: The store is elsewhere, and the key is in the data directory or among the backups.
    """
    store, given = flags.backup_store, flags.master_key_file
    is_folder = not store.startswith(S3_SCHEME)
    if store == NONE or (is_folder and _lies_in(Path(store), data_dir)):
        return
    if given is not None and is_folder and _lies_in(given, Path(store)):
        raise CannotStart(
            f"the master key is in the backup store, so whoever has the backups could read them: move {given} to "
            "another place, and name that with --master-key-file"
        )
    own = [data_dir / MASTER_KEY_FILE, *sorted(data_dir.glob(f"*/{MASTER_KEY_FILE}"))]
    key = given or next(filter(os.path.exists, own), None)
    if flags.master_key is not None or (key is not None and not _lies_in(key, data_dir)):
        return
    step = f"move {shown_path(key)} to" if key else "have `quorate auth new-master-key FILE` write"
    raise CannotStart(
        f"the backups in {store} would be lost with {shown_path(data_dir)}, which would hold their only master "
        f"key: {step} a FILE outside that folder, and pass --master-key-file FILE"
    )


def check_key_in_memory(flags: argparse.Namespace) -> None:
    """Refuse encrypted backups that would outlive a master key in memory. Raises `CannotStart`."""
    if (
        flags.encryption == ON
        and flags.backup_store not in ("", NONE)
        and not has_master_key(flags)
    ):
        raise CannotStart(
            f"the backups in {flags.backup_store} would be lost with this process, which would hold their only "
            "master key: run `quorate auth new-master-key FILE`, and pass --master-key-file FILE"
        )


def _lies_in(path: Path, folder: Path) -> bool:
    """Whether a path is lost with a folder. What a link or a mount leads to is not."""
    path, folder = Path(os.path.realpath(path)), Path(os.path.realpath(folder))
    between = (each for each in (path, *path.parents) if folder in each.parents)
    return path.is_relative_to(folder) and not any(map(os.path.ismount, between))


def check_held_encryption(flags: argparse.Namespace, data_dir: Path, nodes: Sequence[Path]) -> None:
    """Refuse flags that the data of earlier runs cannot honour.

    Args:
        flags: With `encryption` None unless it is given.
        data_dir: The data directory.
        nodes: The directories of its storage nodes.

    Raises:
        CannotStart: Plain data would stay plain, or a new master key would be made beside encrypted data.
    """
    founded = list(filter(cluster_id_of, nodes))
    key_files = [node / _DISK_KEYS for node in founded if os.path.exists(node / _DISK_KEYS)]
    if key_files and not has_master_key(flags) and not (data_dir / MASTER_KEY_FILE).exists():
        raise CannotStart(
            f"{shown_path(data_dir)} is encrypted under {_name_of_key(key_files)}, and has no {MASTER_KEY_FILE}: "
            "name that key's file with --master-key-file"
        )
    if flags.encryption == ON and founded and not key_files:
        raise CannotStart(
            f"{shown_path(data_dir)} holds a plain cluster, and --encryption on is only for new ones: start "
            "without that flag, and run `quorate encryption on`"
        )


def _name_of_key(key_files: Sequence[Path]) -> str:
    """Name the master key of some disks, by its id if one of their files tells it."""
    from raft.group import NewerRelease  # only a start that fails needs these
    from storagenode.data_directory import DamagedDirectory
    from storagenode.encryption.key_file import decode_key_file

    for file in key_files:
        with suppress(OSError, DamagedDirectory, NewerRelease):
            return f"the master key {decode_key_file(file.read_bytes()).master_key_id}"
    return "a master key"
