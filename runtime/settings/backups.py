"""The settings of backups, exports and imports. `runtime.process.all_settings.SETTINGS` includes them."""

import os
from argparse import ArgumentTypeError
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from runtime.objects.keys import check_key, is_bucket_name
from runtime.objects.store import StoreRefused
from runtime.settings.flags import seconds, seconds_or_none, whole_number
from runtime.settings.setting import ADMIN, PROCESSES, ROUTER, STORAGE, Setting

NONE, S3 = "none", "s3"
S3_SCHEME: Final = "s3://"
S3_ENDPOINT_VARIABLE: Final = "AWS_ENDPOINT_URL_S3"
BACKUPS_FOLDER, BUCKETS_FOLDER = "backups", "buckets"
RETENTION_DAYS_MAX: Final = 36_500
RETENTION_DAYS: Final = 7
"""How long a scheduled backup is kept if nobody says. Each is a full copy of the tables without recovery."""


def store_place(text: str) -> str:
    """Check the value of `--backup-store`. A directory is returned as an absolute path."""
    if not text.startswith(S3_SCHEME):
        return _directory(text, "a directory, s3://BUCKET/PREFIX or none")
    bucket, _, prefix = text.removeprefix(S3_SCHEME).removesuffix("/").partition("/")
    if not is_bucket_name(bucket):
        # The text is not repeated: people put credentials into URLs.
        raise ArgumentTypeError("expected the name of a bucket, and nothing else, behind s3://")
    try:
        check_key(prefix or bucket)
    except StoreRefused as error:
        raise ArgumentTypeError(str(error)) from None
    return text.removesuffix("/")


def buckets_place(text: str) -> str:
    """Check the value of `--buckets`. A directory is returned as an absolute path."""
    return text if text == S3 else _directory(text, "a directory, s3 or none")


def days(text: str) -> float:
    """Check the value of `--backup-retention-days`, which may have a fraction."""
    if not 0 <= (found := float(text)) <= RETENTION_DAYS_MAX:
        raise ArgumentTypeError(f"expected 0 to {RETENTION_DAYS_MAX} days")
    return found


def _directory(text: str, expected: str) -> str:
    if "://" in text or text.lower().startswith("s3:") or text == S3:
        raise ArgumentTypeError(f"expected {expected}; {S3_ENDPOINT_VARIABLE} names the service")
    return text if text in ("", NONE) else os.path.abspath(text)


def default_places(data_dir: Path | None, environment: Mapping[str, str]) -> dict[str, str]:
    """Return what the two places are if nobody names them, by flag. An empty one has no default.

    Args:
        data_dir: That of `quorate up` or `quorate local`; None for other processes.
        environment: The variables of the process.
    """
    backups, buckets = (
        str(data_dir.absolute() / name) if data_dir else ""
        for name in (BACKUPS_FOLDER, BUCKETS_FOLDER)
    )
    return {
        BACKUP_STORE.flag: backups,
        BUCKETS.flag: S3 if environment.get(S3_ENDPOINT_VARIABLE) else buckets,
    }


BACKUP_STORE = Setting(
    flag="--backup-store",
    of=PROCESSES,
    kind=store_place,
    default="",
    unit="WHERE",
    is_in_up=True,
    help="where backups and archives are stored, the same for all processes: a directory that they share, "
    "s3://BUCKET/PREFIX, or none",
    default_text="none",
    up_default_text="the folder backups in --data-dir; memory in `quorate local` without --data-dir",
)
BUCKETS = Setting(
    flag="--buckets",
    of=(ROUTER, ADMIN),
    kind=buckets_place,
    default="",
    unit="WHERE",
    is_in_up=True,
    help="where the buckets of exports and imports are: s3, a directory whose folders are buckets, or none",
    default_text=f"s3 if {S3_ENDPOINT_VARIABLE} is set, else none",
    up_default_text=f"s3 if {S3_ENDPOINT_VARIABLE} is set, else the folder buckets in --data-dir; memory in "
    "`quorate local` without --data-dir",
)
ARCHIVE_INTERVAL = Setting(
    flag="--archive-interval",
    of=(STORAGE, ADMIN),
    kind=seconds,
    default=5.0,
    unit="SECONDS",
    is_in_up=True,
    help="how often a partition writes its changes to the backup store",
)
ARCHIVE_COPY_RATE = Setting(
    flag="--archive-copy-rate",
    of=(STORAGE,),
    kind=whole_number(0, 1 << 40),
    default=32 << 20,
    unit="BYTES",
    is_in_up=True,
    help="the most bytes that a node reads in a second to make the base copies of archives; 0: no limit",
)
BACKUP_INTERVAL = Setting(
    flag="--backup-interval",
    of=(ADMIN,),
    kind=seconds_or_none,
    default=86_400.0,
    unit="SECONDS",
    is_in_up=True,
    help="how often the acting admin makes a cluster backup, if it has a store; 0: never",
    up_default_text="86400 = 24 h; 0 in `quorate local`",
)
BACKUP_RETENTION_DAYS: Setting[float | None] = Setting(
    flag="--backup-retention-days",
    of=(ADMIN,),
    kind=days,
    default=None,
    unit="DAYS",
    is_in_up=True,
    help="how long the backups of --backup-interval are kept, apart from the last verified one, which never "
    "expires; 0: for ever",
    default_text=f"{RETENTION_DAYS} days; a backup that was made under another period keeps that",
)
BACKUP_VERIFY_INTERVAL = Setting(
    flag="--backup-verify-interval",
    of=(ADMIN,),
    kind=seconds_or_none,
    default=86_400.0,
    unit="SECONDS",
    is_in_up=True,
    help="how often the acting admin verifies each backup, and each table with point-in-time recovery, by "
    "reading it; 0: never",
)
BACKUP_VERIFY_RATE: Setting[int | None] = Setting(
    flag="--backup-verify-rate",
    of=(ADMIN,),
    kind=whole_number(0, 1 << 40),
    default=None,
    unit="BYTES",
    is_in_up=True,
    help="the most bytes of items that the admin reads in a second to verify backups; 0: no limit",
    default_text="what is needed to finish in time, and at least 4 MiB",
)
ARCHIVE_BACKLOG_MAX = Setting(
    flag="--archive-backlog-max",
    of=(STORAGE,),
    kind=whole_number(1, 1 << 40),
    default=10_000_000,
    unit="CHANGES",
    is_in_up=True,
    help="the most changes that a partition keeps while the backup store is unreachable; beyond that, its "
    "archive gets a gap",
)
