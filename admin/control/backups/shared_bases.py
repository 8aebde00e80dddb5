"""Lets a scheduled backup refer to the base copies of the one before it, where a partition has not changed.

A table without point-in-time recovery is copied anew for each backup. Its partitions record no changes in between,
so their positions prove nothing: the parts' digests are compared instead. An unused new copy is swept.

The sweeper deletes nothing of a table while one of its backups is being made, and then finds the shared objects
in the new manifest. So the older backup may expire at any moment.
"""

from contextlib import suppress

from msgspec.structs import replace

from admin.control.backups.cuts import Cuts
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, row_name
from catalog.backups.verifications import VerificationRow
from catalog.tables.table_descriptions import TableDescription
from runtime.archive.formats import Base, BaseName, Damaged, Piece, Plan, store_prefix_in
from runtime.archive.listing import missing_parts, read_backup, read_base
from runtime.cluster.catalog import CatalogClient
from runtime.encryption.objects import EncryptedStore
from runtime.objects.store import NoSuchObject, ObjectStore, StoreRefused


async def with_shared_bases(
    catalog: CatalogClient,
    cuts: Cuts,
    store: ObjectStore,
    table: TableDescription,
    row: BackupRow,
    plan: Plan,
) -> Plan:
    """Return a plan of the same items that needs as few new objects as possible. Raises as `Cuts.erased`."""
    last = await _last_whole(catalog, row)
    if last is None:
        return plan
    erased_us = (await cuts.erased(Moment(table.table_id, plan.at_us), table, from_us=0)).last_us
    # Whatever is wrong with the older backup, this one has copies of its own.
    with suppress(NoSuchObject, Damaged, StoreRefused):
        older = {
            (piece.start, piece.end): piece
            for piece in (await read_backup(store, last.manifest)).plan.pieces
            # A report would take a copy from before an erasure for one that holds the erased items.
            if (name := BaseName.of(piece.base)) and erased_us < name.time_us <= plan.at_us
        }
        pieces = []
        for piece in plan.pieces:
            old = older.get((piece.start, piece.end))
            pieces.append(old if old and await _are_same(store, old, piece) else piece)
        return replace(plan, pieces=pieces)
    return plan


async def _last_whole(catalog: CatalogClient, row: BackupRow) -> BackupRow | None:
    """Return the scheduled backup before this scheduled one, if its latest verification has found it whole."""
    view = catalog.view
    archive = view.rows(ArchiveRow).get(row_name(row.table_id))
    if not row.is_scheduled or (archive is not None and archive.period_days):
        return None  # an open window shares its copies anyway
    earlier = (
        each
        for each in view.rows(BackupRow).values()
        if each.table_id == row.table_id and each.is_scheduled and each.status == "AVAILABLE"
    )
    last = max(earlier, key=lambda each: each.created_ms, default=None)
    verified = last and view.rows(VerificationRow).get(f"backup/{last.backup_id}")
    if last is None or not verified or verified.problems:
        return None
    # A sweep that began before this backup may be deleting what the view still shows.
    is_there = await catalog.fetch(BackupRow, last.backup_id) == last
    return last if is_there else None


async def _are_same(store: ObjectStore, old: Piece, new: Piece) -> bool:
    """Return whether two pieces are base copies of the same items, under the same key, and the old one is there."""
    assert isinstance(store, EncryptedStore), "admins reach the store through their keys"
    if old.runs or new.runs or store_prefix_in(old.base) != store_prefix_in(new.base):
        return (
            False  # a copy of a cluster must not rely on the original, which sweeps its own objects
        )
    before, now = await read_base(store, old.base), await read_base(store, new.base)
    if _content(before) != _content(now) or await missing_parts(store, before):
        return False
    # Parts are written in order, so the first has the oldest key. A new backup must not need a replaced one.
    return not now.parts or (
        await store.table_key_of(before.parts[0].key) == await store.table_key_of(now.parts[0].key)
    )


def _content(base: Base) -> object:
    return base.start, base.end, [part.digest or part.key for part in base.parts]
