"""Turns `--backup-store` and `--buckets` into the object stores of a process."""

import argparse
import logging
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from runtime.objects.buckets import FolderBuckets
from runtime.objects.directory import DirectoryStore
from runtime.objects.markers import Sightings
from runtime.objects.store import Bucket, Buckets, ObjectStore, StoreRefused
from runtime.process.privacy import private_folder
from runtime.settings.backups import BUCKETS, NONE, S3, S3_SCHEME, default_places

if TYPE_CHECKING:
    from runtime.objects.s3_service import RenewedKey
    from runtime.process.platform import Platform  # commands open stores too, and need no gRPC

log = logging.getLogger(__name__)

S3_TRUST_S: Final = 1.0
"""How long the sighting of a marker on S3 counts. Each look is a paid request, and no bucket can be unmounted."""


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


def prepare_places(store: str, buckets: str, environment: Mapping[str, str]) -> None:
    """Check the variables of S3, and create the buckets' directory. Failures are only logged: tables need no store.

    The backup store's directory is made by the admin that gives it an identity. Here it could be on the wrong disk.
    """
    if buckets == S3 or store.startswith(S3_SCHEME):
        from runtime.objects.s3_service import read_service

        try:
            read_service(environment)
        except StoreRefused as error:
            log.warning("cannot use S3", extra={"reason": str(error)})
    if _is_directory(buckets) and not os.path.exists(buckets):
        try:
            private_folder(Path(buckets), ["*"])  # exports are plain
        except OSError as error:
            log.warning("cannot make the folder of the buckets", extra={"reason": str(error)})


def place_of(store: str) -> str:
    """Return a value of `--backup-store` as `Platform.archive_place`, which is the same from any directory."""
    return os.path.abspath(store) if _is_directory(store) else store


def with_stores(
    platform: "Platform", flags: argparse.Namespace, environment: Mapping[str, str]
) -> "Platform":
    """Return the platform with the stores that the flags of a process name."""
    buckets = NONE
    if BUCKETS.dest in flags:
        buckets = flags.buckets or default_places(None, environment)[BUCKETS.flag]
    prepare_places(flags.backup_store, buckets, environment)
    return replace(
        platform,
        archive_store=open_store(flags.backup_store, environment),
        archive_place=place_of(flags.backup_store),
        buckets=open_buckets(buckets, flags.backup_store, environment),
    )


def new_sightings(platform: "Platform") -> Sightings:
    """Return what looks for markers in a process's backup store."""
    is_s3 = platform.archive_place.startswith(S3_SCHEME)
    return Sightings(platform.now, S3_TRUST_S if is_s3 else 0.0)


def _bucket_and_prefix(place: str) -> tuple[str, str]:
    if not place.startswith(S3_SCHEME):
        return "", ""
    bucket, _, prefix = place.removeprefix(S3_SCHEME).partition("/")
    return bucket, prefix and f"{prefix}/"


def _is_directory(place: str) -> bool:
    return place not in ("", NONE, S3) and not place.startswith(S3_SCHEME)
