"""Turns `--backup-store` and `--buckets` into the object stores of a process."""

import argparse
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from runtime.objects.buckets import FolderBuckets
from runtime.objects.directory import DirectoryStore
from runtime.objects.store import Bucket, Buckets, ObjectStore, StoreRefused
from runtime.settings.backups import BUCKETS, NONE, S3, S3_SCHEME, default_places

if TYPE_CHECKING:
    from runtime.objects.s3_service import RenewedKey
    from runtime.process.platform import Platform  # commands open stores too, and need no gRPC

log = logging.getLogger(__name__)


def open_store(
    place: str, environment: Mapping[str, str], key: "RenewedKey | None" = None
) -> ObjectStore | None:
    """Return the store that a value of `--backup-store` names, or None. Nothing is created or asked yet.

    A `key` signs for S3 in place of the one that the variables name.
    """
    if place in ("", NONE):
        return None
    if place.startswith(S3_SCHEME):
        from runtime.objects.s3 import Clients, S3Store

        bucket, prefix = _bucket_and_prefix(place)
        return S3Store(Clients(environment, key), Bucket(bucket), prefix)
    return DirectoryStore(Path(place))


def open_buckets(place: str, archive: str, environment: Mapping[str, str]) -> Buckets | None:
    """Return the buckets that a value of `--buckets` names, or None. They keep out of the store `archive`."""
    if place in ("", NONE):
        return None
    if place == S3:
        from runtime.objects.s3 import S3Buckets

        return S3Buckets(environment, _bucket_and_prefix(archive))
    return FolderBuckets(Path(place), Path(archive) if _is_directory(archive) else None)


def prepare_places(places: Sequence[str], environment: Mapping[str, str]) -> None:
    """Create the directories, and check the variables of S3. Failures are only logged: tables need no store."""
    if any(place == S3 or place.startswith(S3_SCHEME) for place in places):
        from runtime.objects.s3_service import read_service

        try:
            read_service(environment)
        except StoreRefused as error:
            log.warning("cannot use S3", extra={"reason": str(error)})
    for place in filter(_is_directory, places):
        try:
            Path(place).mkdir(parents=True, exist_ok=True)
        except OSError as error:
            log.warning("cannot make an object store's folder", extra={"reason": str(error)})


def with_stores(
    platform: "Platform", flags: argparse.Namespace, environment: Mapping[str, str]
) -> "Platform":
    """Return the platform with the stores that the flags of a process name, and create their directories."""
    buckets = NONE
    if BUCKETS.dest in flags:
        buckets = flags.buckets or default_places(None, environment)[BUCKETS.flag]
    prepare_places((flags.backup_store, buckets), environment)
    return replace(
        platform,
        archive_store=open_store(flags.backup_store, environment),
        buckets=open_buckets(buckets, flags.backup_store, environment),
    )


def _bucket_and_prefix(place: str) -> tuple[str, str]:
    if not place.startswith(S3_SCHEME):
        return "", ""
    bucket, _, prefix = place.removeprefix(S3_SCHEME).partition("/")
    return bucket, prefix and f"{prefix}/"


def _is_directory(place: str) -> bool:
    return place not in ("", NONE, S3) and not place.startswith(S3_SCHEME)
