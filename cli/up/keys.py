"""The master key and the root key that `quorate up` and `quorate local` keep in their data directory."""

import argparse
import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cli.up.console import shown_path
from runtime import durable
from runtime.process.key_files import KeyPair, announcement, new_master_key
from runtime.settings import access as access_settings

MASTER_KEY_FILE: Final = "master.key"
ROOT_KEY_FILE: Final = "root.key"

FILE_SETTINGS: Final = (access_settings.MASTER_KEY_FILE, access_settings.ROOT_KEY_FILE)
"""The settings for key files, which `quorate up` accepts as flags too."""
SECRET_SETTINGS: Final = (
    access_settings.MASTER_KEY,
    access_settings.ROOT_ACCESS_KEY_ID,
    access_settings.ROOT_SECRET_ACCESS_KEY,
)
"""`quorate up` takes these only as variables. Its processes inherit them, so they reach no file."""


def has_master_key(flags: argparse.Namespace) -> bool:
    """Whether the operator gives a master key."""
    return flags.master_key is not None or flags.master_key_file is not None


def own_master_key(data_dir: Path) -> Path:
    """Return the data directory's master key file, which is made if it is missing. Raises `OSError`."""
    path = data_dir / MASTER_KEY_FILE
    durable.write_file(path, new_master_key(secrets.token_bytes) + "\n", replace=False)
    return path


def share_master_key(data_dirs: Sequence[Path]) -> None:
    """Give new regions the first one's master keys, so that each can restore what another has backed up."""
    for data_dir in data_dirs:
        if not data_dir.exists():
            durable.write_file(
                data_dir / MASTER_KEY_FILE,
                own_master_key(data_dirs[0]).read_text("utf-8"),
                replace=False,
            )


def master_key_warning(path: Path | None) -> str:
    """Return what the first start of an encrypted cluster says about its master key."""
    place = access_settings.MASTER_KEY.variable if path is None else shown_path(path)
    return f"data and backups are encrypted under the master key in {place}: keep a copy of it"


def stored_announcement(key: KeyPair, kept_in: Path, *, is_terminal: bool) -> str:
    """Return `announcement` for a terminal. Other output tends to end in a log, so it gets only the file's name."""
    if is_terminal:
        return announcement(key, shown_path(kept_in))
    return f"quorate: the root key {key.key_id} is in {shown_path(kept_in)}"
