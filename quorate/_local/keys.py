"""Supplies the keys that the operator of `quorate local` has not given. They outlast a reset."""

import argparse
import sys
from collections.abc import Callable

from catalog.access_rows import AuthMode
from cli.up import keys
from runtime import durable
from runtime.process.key_files import (
    announcement,
    new_access_key,
    new_master_key,
    root_key_of,
)


def supply_master_key(flags: argparse.Namespace, random_bytes: Callable[[int], bytes]) -> None:
    """Put a master key into the flags: the data directory's, or one in memory. Raises `OSError`."""
    if keys.has_master_key(flags):
        return
    if flags.data_dir is None:
        flags.master_key = new_master_key(random_bytes)
    else:
        flags.master_key_file = keys.own_master_key(flags.data_dir)


def supply_root_key(flags: argparse.Namespace, random_bytes: Callable[[int], bytes]) -> str:
    """Put a root key into the flags if the mode needs one. Raises `OSError` or `BadKey`.

    Returns:
        What to tell the operator about a new key; otherwise nothing.
    """
    if root_key_of(flags) is not None:
        return ""
    path = flags.data_dir and flags.data_dir / keys.ROOT_KEY_FILE
    if path is not None and path.exists():
        flags.root_key_file = path
        return ""
    if flags.auth in (None, AuthMode.OPEN):
        return ""
    key = new_access_key(random_bytes)
    flags.root_access_key_id, flags.root_secret_access_key = key.key_id, key.secret
    if path is None:
        return announcement(key)
    durable.write_file(path, key.as_file(), replace=False)
    return keys.stored_announcement(key, path, is_terminal=sys.stdout.isatty())
