"""Finds out what can be restored of a cluster: of this one from the catalog, of another from the store alone."""

from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups import stored
from admin.control.cluster_backups.choice import Archived, Holdings, Source, of_backup
from admin.control.cluster_backups.context import BackupContext, Malformed, NotFound, Refused
from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.json_rows import table_of_text
from datamodel.wording import some
from runtime.archive import listing
from runtime.archive.formats import BackupManifest, Damaged, ListedArchive, backup_key, listed_key
from runtime.objects.store import NoSuchObject

PREFIX_LENGTH_MIN: Final = 6
"""Minimum length of a prefix that can stand for a cluster's id."""


async def find_store_prefix(context: BackupContext, cluster: str) -> str:
    """Return the prefix of the cluster whose id, or `region/id`, begins with `cluster`; without that, this one's.

    Raises:
        Refused: No cluster matches, or several do.
    """
    if cluster in ("", context.cluster_id(), context.store_prefix):
        return context.store_prefix
    region, _, start = cluster.rstrip("/").rpartition("/")
    if len(start) < PREFIX_LENGTH_MIN:
        raise Malformed(
            f"--from takes at least the first {PREFIX_LENGTH_MIN} characters of a cluster's id"
        )
    prefixes = {context.store_prefix, *await listing.store_prefixes(context.store)}
    found = [
        prefix
        for prefix in prefixes
        if region in ("", prefix.partition("/")[0]) and prefix.partition("/")[2].startswith(start)
    ]
    if not found:
        raise NotFound(f"the store has no cluster {cluster}; it has {some(prefixes)}")
    if len(found) > 1:
        raise Refused(f"{cluster} fits several clusters: {some(found)}")
    return found[0]


async def holdings_for(context: BackupContext, cluster: str, named: str) -> Holdings:
    """Return the holdings of `cluster`.

    Without one they are this cluster's, unless only another cluster has a cluster backup of that name.
    """
    holdings = await holdings_of(context, await find_store_prefix(context, cluster))
    if not cluster and named and not holdings.knows(named):
        with suppress(NotFound):
            prefix, _ = await find_cluster_backup(context, named, "")
            return await holdings_of(context, prefix)
    return holdings


async def find_cluster_backup(
    context: BackupContext, named: str, cluster: str
) -> tuple[str, ClusterBackupRow]:
    """Return a cluster backup's store prefix and row. Without `cluster`, this one's counts first, then others'.

    Raises:
        Refused: There is none, or several clusters have one of that name.
    """
    first = await find_store_prefix(context, cluster)
    found, problems = await _cluster_backups(context, [first], named)
    if not found and not cluster:
        others = [
            prefix for prefix in await listing.store_prefixes(context.store) if prefix != first
        ]
        found, problems = await _cluster_backups(context, others, named)
    if not found:
        unread = f" (not all could be read: {some(problems)})" if problems else ""
        where = f"cluster {first}" if cluster else "the store"
        raise NotFound(f"{where} has no finished cluster backup {named}{unread}")
    if len(found) > 1:
        raise Refused(
            f"several clusters have a backup {named}; add --from with one of {some(found)}"
        )
    return next(iter(found.items()))


async def _cluster_backups(
    context: BackupContext, prefixes: list[str], named: str
) -> tuple[dict[str, ClusterBackupRow], list[str]]:
    found, problems = {}, []
    for prefix in prefixes:
        if prefix == context.store_prefix:
            rows = await context.catalog.fetch_all(ClusterBackupRow)
        else:
            manifests, unread = await stored.manifests(context.store, prefix)
            rows = [each.row for each in manifests]
            problems += unread
        for row in rows:  # the newest comes last
            if row.status == "AVAILABLE" and named in (row.name, row.backup_id):
                found[row.home] = row
    return found, problems


async def holdings_of(context: BackupContext, store_prefix: str) -> Holdings:
    """Return what a cluster has. Raises `StoreError` or `CatalogUnavailable`."""
    if store_prefix == context.store_prefix:
        wholes = await context.catalog.fetch_all(ClusterBackupRow)
        await context.catalog.catch_up()
        view = context.catalog.view
        return Holdings(
            store_prefix,
            is_own=True,
            archives=tuple(
                Archived(row, view.tables_by_id[row.table_id])
                for row in view.rows(ArchiveRow).values()
                if row.period_days and row.table_id in view.tables_by_id
            ),
            backups=tuple(r for r in view.rows(BackupRow).values() if r.status == "AVAILABLE"),
            cluster_backups=tuple(r for r in wholes if r.status == "AVAILABLE"),
        )
    manifests, problems = await stored.manifests(context.store, store_prefix)
    archives = await listing.archives(context.store, store_prefix, problems.append)
    backups = await listing.backups(context.store, store_prefix)
    # Listings skip damaged objects, and a table must not be left out silently.
    read = {backup_key(store_prefix, each.row.backup_id) for each in backups}
    read |= {
        listed_key(store_prefix, each.row.table_name, each.row.table_uuid) for each in archives
    }
    listed_keys = set()
    for prefix, kind in (("backups", BackupManifest), ("archives", ListedArchive)):
        async for listed in context.store.objects(f"{store_prefix}/{prefix}/"):
            listed_keys.add(listed.key)
            if listed.key not in read:
                try:
                    await listing.read_object(context.store, listed.key, kind)
                except Damaged as error:
                    problems.append(str(error))
                except NoSuchObject:
                    continue
    # A deletion takes a cluster backup's manifest first, and may have begun since that was read.
    manifests = [
        whole
        for whole in manifests
        if all(backup_key(store_prefix, each) in read for each in whole.backup_ids)
        or await is_listed(context, store_prefix, whole.row)
    ]
    # A manifest that is missing altogether shows only in the cluster backup that lists it.
    lacking = {
        backup_key(store_prefix, backup_id): whole.row.backup_id
        for whole in manifests
        for backup_id in whole.backup_ids
        if backup_key(store_prefix, backup_id) not in read
    }
    problems += [f"{key} is missing" for key in lacking if key not in listed_keys]
    return Holdings(
        store_prefix,
        is_own=False,
        archives=tuple(Archived(each.row, table_of_text(each.table)) for each in archives),
        backups=tuple(each.row for each in backups),
        cluster_backups=tuple(each.row for each in manifests),
        problems=tuple(dict.fromkeys(problems)),
        incomplete=frozenset(lacking.values()),
    )


async def is_listed(
    context: BackupContext, prefix: str, row: ArchiveRow | BackupRow | ClusterBackupRow
) -> bool:
    """Return whether the store still has the object by which other clusters find a row. Raises `StoreError`."""
    if isinstance(row, ArchiveRow):
        key = listed_key(prefix, row.table_name, row.table_uuid)
    elif isinstance(row, BackupRow):
        key = backup_key(prefix, row.backup_id)
    else:
        key = stored.manifest_key(prefix, row.backup_id)
    return key in [each.key async for each in context.store.objects(key)]


async def parts_of_copy(
    context: BackupContext, prefix: str, copy: stored.CatalogCopy
) -> tuple[list[Source], dict[str, str]]:
    """Return the tables of a cluster backup whose manifests can be read, and why not for each other, by name."""
    holdings, sources, lost = Holdings(prefix, prefix == context.store_prefix), [], {}
    for saved in copy.tables:
        table, key = table_of_text(saved.table), backup_key(prefix, saved.backup_id)
        try:
            manifest = await listing.read_backup(context.store, key)
        except NoSuchObject:
            lost[table.name] = f"{key} is missing"
        except Damaged as error:
            lost[table.name] = str(error)
        else:
            sources.append(replace(of_backup(holdings, manifest.row), table=table))
    return sorted(sources, key=lambda each: each.table.name), lost
