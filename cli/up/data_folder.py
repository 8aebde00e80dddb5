"""The `--data-dir` of `quorate up` and `quorate local` as a private folder, and what they keep in it."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cli.up.certificates import CLUSTER_CERTS, REGION_CERTS
from cli.up.cluster_file import CLUSTER_FILE, LOCK_FILE
from cli.up.copied import PLACE_FILE
from cli.up.keys import MASTER_KEY_FILE, ROOT_KEY_FILE
from cli.up.local_cluster import AUDIT_FILE, STRETCH
from cli.up.log_output import LOG_FILE
from cli.up.ports import PORTS_FILE
from cli.up.stretch import REGIONS_FILE
from runtime.process.privacy import private_folder
from runtime.settings.backups import BACKUPS_FOLDER, BUCKETS_FOLDER

_FILES: Final = (CLUSTER_FILE, PLACE_FILE, PORTS_FILE, REGIONS_FILE, MASTER_KEY_FILE, ROOT_KEY_FILE)
_ENTRIES: Final = (
    # Files that are rotated or retired get a suffix, and those that are being written a dot.
    *(f"{name}*" for name in (*_FILES, AUDIT_FILE, LOG_FILE)),
    *(f".{name}.*" for name in _FILES),
    LOCK_FILE,
    CLUSTER_CERTS,
    REGION_CERTS,
    BACKUPS_FOLDER,
    BUCKETS_FOLDER,
    STRETCH,
    "storage-*-[0-9]*",
    "local-*-[0-9]*",
    f"local.{STRETCH}*",
)


def open_data_folder(data_dir: Path, regions: Iterable[str] = ()) -> None:
    """Make the data directory, or take it over, as a private folder. Each of `regions` has a folder in it.

    Raises:
        OSError: It cannot be made or written.
    """
    private_folder(data_dir, (*_ENTRIES, *regions))
