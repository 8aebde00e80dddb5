"""The objects of cluster backups and of restores. Each is encoded with a format version
(`runtime.archive.formats`).

    <prefix>/access                              AccessCopy             rewritten when it would differ
    <prefix>/clusters/<id>/code/<zip id>         bytes                  the zip file of a function or a layer
    <prefix>/clusters/<id>/dashboards-<moment>   list[SavedDashboard]   only if there are any
    <prefix>/clusters/<id>/catalog-<moment>      CatalogCopy            written when the moment is chosen
    <prefix>/clusters/<id>/manifest              ClusterManifest        written last: without it there is no backup
    <prefix>/clusters/restores/<id>              RestorePlan            there while the restore runs

The copy has the moment in its key, so an admin that has lost its lease cannot overwrite the one that counts. The
names of fields are stored. A new field needs a default.
"""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final, TypeVar

from catalog.alarms.rows import AlarmRow
from catalog.backups.rows import Moment
from catalog.cluster_backups.identities import SavedIdentities
from catalog.cluster_backups.kms_keys import SavedKms
from catalog.cluster_backups.omissions import Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.cluster_backups.settings import Attachments
from catalog.dax.rows import DaxConfiguration
from catalog.quotas.rows import Quotas
from catalog.triggers.rows import DestinationRow, FunctionRow, MappingRow
from catalog.triggers.version_rows import AliasRow, LayerRow, VersionCounter, VersionRow
from runtime.archive.formats import Damaged, encode_document
from runtime.archive.listing import read_object
from runtime.encryption.objects import KeyMissing
from runtime.objects.store import NoSuchObject, ObjectStore

COPY_VERSION: Final = 2
"""The version of `CatalogCopy`. Version 1 is read too."""
NOT_IN_VERSION_1: Final = Omission(
    "functions, triggers, DAX clusters, dashboards and Contributor Insights",
    "",
    "a cluster backup of release 0.8.0 or older holds none; if there were any, create them again",
    is_accepted=True,
)

_PLANS: Final = "restores"
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class SavedTable:
    """A table of a cluster backup: its description (`json_rows.table_text`), and the backup that has its items."""

    table: str
    backup_id: str
    attachments: Attachments


@dataclass(frozen=True, slots=True)
class CatalogCopy:
    """What a cluster backup keeps of the catalog.

    Attributes:
        auth_mode: That of the admin that made it.
        rows: The rows that are kept as they are (`saved_rows.py`).
        without_code: The functions, versions and layers among them whose zip files could not be saved
            (`ZipUser.label`).
        dashboards: The names of the dashboards, which have an object of their own.
        is_encrypted: Whether the cluster encrypted all that it stored; false in version 1.
        replicas: The replica rows of strong tables. They have no backup of items.
    """

    account_id: str
    auth_mode: str
    identities: SavedIdentities
    tables: tuple[SavedTable, ...]
    alarms: tuple[AlarmRow, ...] = ()
    kms: SavedKms = field(default_factory=SavedKms)
    rows: tuple[bytes, ...] = ()
    without_code: tuple[str, ...] = ()
    dashboards: tuple[str, ...] = ()
    is_encrypted: bool = False
    version: int = 1
    replicas: tuple[SavedTable, ...] = ()

    def table_texts(self) -> Iterable[str]:
        """See `DescribesTables`."""
        return [each.table for each in (*self.tables, *self.replicas)]


@dataclass(frozen=True, slots=True)
class KnownTable:
    """A table of an `AccessCopy`. `has_items` is false for a deleted one, and for a strong table's replica row.

    After a key conversion there are two, for the backups of both TableIds. The old one has no items.
    """

    uuid: str
    table_id: int
    name: str
    created_ms: int
    attachments: Attachments
    has_items: bool
    converted_from: int = 0


@dataclass(frozen=True, slots=True)
class AccessCopy:
    """Who may do what in a cluster, and the names of all else that it has (`access_copy.py`).

    Attributes:
        kms: Without the keys of `kms_key_ids`, each of which has an object of its own.
        services: The kind and name of each function, layer, trigger, alarm and DAX cluster.
    """

    written_ms: int
    account_id: str
    auth_mode: str
    is_encrypted: bool
    identities: SavedIdentities
    kms: SavedKms
    kms_key_ids: tuple[str, ...]
    tables: tuple[KnownTable, ...]
    services: tuple[tuple[str, str], ...]
    version: int = 1


@dataclass(frozen=True, slots=True)
class ClusterManifest:
    """A finished cluster backup. Of the copy's tables it has those whose backups are in `backup_ids`."""

    row: ClusterBackupRow
    backup_ids: tuple[str, ...]
    item_count: int
    size_bytes: int


@dataclass(frozen=True, slots=True)
class PlannedTable:
    """One table of a restore.

    Attributes:
        name: The new table's name.
        uuid: Its TableId.
        source: The description of the table that it is a copy of (`json_rows.table_text`), with the KMS key and
            the time to live that the new table is to get.
        moment: What it is to hold.
        at_ms: The time of that moment; 0 for the latest.
        source_arn: The source table's ARN.
        backup_id: The id of the backup that is read; empty for a point in time.
        attachments: None if the table gets no settings.
        is_replica: Whether it is the replica row of a strong table, which gets only settings.
    """

    name: str
    uuid: str
    source: str
    moment: Moment
    at_ms: int
    source_arn: str
    backup_id: str = ""
    attachments: Attachments | None = None
    is_replica: bool = False

    @property
    def backup_arn(self) -> str:
        """The ARN of the backup that is read; empty for a point in time."""
        return self.backup_id and f"{self.source_arn}/backup/{self.backup_id}"


@dataclass(frozen=True, slots=True)
class PlannedFunction:
    """A function of a restore, and the key of the object with its zip file, if it has one."""

    row: FunctionRow
    code_key: str = ""


@dataclass(frozen=True, slots=True)
class PlannedServices:
    """What a restore adds after the tables.

    Attributes:
        mappings, destinations: They name their tables, and get those tables' new ids when they are added.
        dax: The backup's configuration; None if the cluster has all of it.
        dashboards_key: The key of the object with the dashboards; empty if none is added.
        newer_functions: Those that an admin without layers would restore wrongly. It ignores the fields from here.
        code_keys: The key of the object with each zip file, by the file's new id.
        quotas: The backup's; None if the cluster has quotas for each of its prefixes.
    """

    functions: tuple[PlannedFunction, ...] = ()
    mappings: tuple[MappingRow, ...] = ()
    destinations: tuple[DestinationRow, ...] = ()
    dax: DaxConfiguration | None = None
    dashboards_key: str = ""
    newer_functions: tuple[PlannedFunction, ...] = ()
    versions: tuple[VersionRow, ...] = ()
    aliases: tuple[AliasRow, ...] = ()
    layers: tuple[LayerRow, ...] = ()
    counters: tuple[VersionCounter, ...] = ()
    code_keys: dict[str, str] = field(default_factory=dict)
    quotas: Quotas | None = None


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """All that a restore adds to the cluster, and what it leaves out."""

    tables: tuple[PlannedTable, ...]
    identities: SavedIdentities = field(default_factory=SavedIdentities)
    alarms: tuple[AlarmRow, ...] = ()
    kms: SavedKms = field(default_factory=SavedKms)
    services: PlannedServices = field(default_factory=PlannedServices)
    omissions: tuple[Omission, ...] = ()

    def table_texts(self) -> Iterable[str]:
        """See `DescribesTables`."""
        return [each.source for each in self.tables]


def folder_of(prefix: str, backup_id: str) -> str:
    """The key prefix of a cluster backup's objects."""
    return f"{prefix}/clusters/{backup_id}/"


def manifest_key(prefix: str, backup_id: str) -> str:
    """The key of a `ClusterManifest`."""
    return f"{folder_of(prefix, backup_id)}manifest"


def copy_key(prefix: str, row: ClusterBackupRow) -> str:
    """The key of a `CatalogCopy`."""
    return f"{folder_of(prefix, row.backup_id)}catalog-{row.at_us}"


def dashboards_key(prefix: str, row: ClusterBackupRow) -> str:
    """The key of a backup's dashboards."""
    return f"{folder_of(prefix, row.backup_id)}dashboards-{row.at_us}"


def code_key(prefix: str, backup_id: str, zip_id: str) -> str:
    """The key of a function's zip file. An id always names the same file."""
    return f"{folder_of(prefix, backup_id)}code/{zip_id}"


def plan_key(prefix: str, restore_id: str) -> str:
    """The key of a `RestorePlan`."""
    return f"{prefix}/clusters/{_PLANS}/{restore_id}"


async def write(store: ObjectStore, key: str, value: object) -> None:
    """Encode and store an object. Raises `StoreError`."""
    await store.put(key, await asyncio.to_thread(encode_document, value))


async def read(store: ObjectStore, key: str, kind: type[_T]) -> _T:
    """Read an object. Raises `Damaged`, also if it is missing, or another `StoreError`."""
    try:
        return await read_object(store, key, kind)
    except NoSuchObject:
        raise Damaged(f"{key} is missing") from None


async def read_copy(store: ObjectStore, prefix: str, backup_id: str) -> CatalogCopy:
    """Read the copy of a finished cluster backup, with only the tables that the backup has. Raises as `read`."""
    manifest = await read(store, manifest_key(prefix, backup_id), ClusterManifest)
    copy = await read(store, copy_key(prefix, manifest.row), CatalogCopy)
    kept = set(manifest.backup_ids)
    return replace(copy, tables=tuple(each for each in copy.tables if each.backup_id in kept))


async def manifests(store: ObjectStore, prefix: str) -> tuple[list[ClusterManifest], list[str]]:
    """Return a cluster's finished cluster backups, the oldest first, and what is wrong with unreadable ones."""
    found, problems = [], []
    for name in await store.folders(f"{prefix}/clusters/"):
        if name == _PLANS:
            continue
        try:
            found.append(await read_object(store, manifest_key(prefix, name), ClusterManifest))
        except NoSuchObject:
            continue  # it is being made, or deleted
        except (Damaged, KeyMissing) as error:
            problems.append(str(error))
    return found, problems
