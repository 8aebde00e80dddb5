"""Keeps a new backup from pinning objects that hold erased items.

After an erasure the partitions make new base copies. A backup whose moment comes before those would pin the old
ones, for as long as it is kept. It gets base copies of its own instead, which the admin writes from the archive.
They lie in a folder that is no window, so the sweeper deletes them with the backup.
"""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from hashlib import blake2b
from typing import Final

import msgspec

from admin.control.backups.cuts import Cuts, Lost
from admin.control.backups.key_ranges import ALL_KEYS
from admin.control.backups.long_steps import LongSteps
from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.rows import BackupRow, Moment
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import KEYSPACE_SIZE
from runtime.archive.erasures import Erased, first_change_us, is_unsure
from runtime.archive.formats import (
    ArchivedItem,
    Base,
    BaseName,
    Part,
    PartEntry,
    Piece,
    Plan,
    encode_document,
    part_digest,
    table_folder,
)

PART_BYTES: Final = 2 << 20
"""A part ends with the item that brings it to this size, as those of storage nodes do."""


class CleanPlans:
    """Makes the plans of backups."""

    def __init__(self, cuts: Cuts, prefix: StorePrefix, long_steps: LongSteps) -> None:
        self._cuts = cuts
        self._prefix = prefix
        self._long_steps = long_steps

    async def cleaned(self, table: TableDescription, row: BackupRow, plan: Plan) -> Plan:
        """Return a plan of the same moment, none of whose objects holds an erased item.

        Raises:
            Lost: An object or a record cannot be read.
            Waits: Other jobs are moving data.
            StoreError: The store fails.
        """
        moment = Moment(table.table_id, plan.at_us)
        erased = await self._cuts.erased(moment, table, from_us=0)
        # A copy without the items that may be later writes would hide that loss from whoever restores it.
        erased = replace(
            erased, rows=tuple(row for row in erased.rows if not is_unsure(row, plan.at_us))
        )
        if not erased.rows:
            return plan
        store, erased_us, pieces = self._prefix.store, erased.last_us, []
        for number, piece in enumerate(plan.pieces):
            if (
                plan.at_us <= erased_us
                or await first_change_us(store, piece, plan.at_us) <= erased_us
            ):
                # Two admins that copy at once write the same objects, or else to different folders.
                # The name leaves out the piece's bounds, since it would confirm a guess of those keys.
                source = msgspec.msgpack.encode(
                    (row.backup_id, number, piece.base, piece.runs, erased.count(plan.at_us))
                )
                name = blake2b(source, digest_size=8).hexdigest()
                folder = f"{table_folder(self._prefix.folder, table.uuid)}/copy-{name}"
                one = msgspec.structs.replace(plan, pieces=[piece])
                with self._long_steps.turn():
                    pieces.append(await self._copy(moment, one, erased, folder))
            else:
                pieces.append(piece)
        return msgspec.structs.replace(plan, pieces=pieces)

    async def _copy(self, moment: Moment, plan: Plan, erased: Erased, folder: str) -> Piece:
        """Write the items of a plan's only piece as a base copy, and return the piece that has just that."""
        (piece,), store, name = plan.pieces, self._prefix.store, BaseName(plan.at_us, 0, 0)
        base = Base(piece.start, piece.end, [], name.key(folder))
        pages = self._cuts.items_in(moment, erased, plan, ALL_KEYS, _refuse)
        async for part in _parts(piece.start[:KEYSPACE_SIZE], pages):
            key, items = f"{name.parts_prefix(folder)}{len(base.parts):06d}", part.items
            await store.put(key, await asyncio.to_thread(encode_document, part))
            size_bytes = sum(size for _, _, size in items)
            digest = await asyncio.to_thread(part_digest, part)
            base.parts.append(
                PartEntry(key, items[0][0], items[-1][0], len(items), size_bytes, digest)
            )
        await store.put(base.key, encode_document(base))
        return Piece(piece.start, piece.end, base.key, [])


def _refuse(loss: str) -> None:
    raise Lost(loss)


async def _parts(prefix: bytes, pages: AsyncIterator[list[ArchivedItem]]) -> AsyncIterator[Part]:
    part, size = Part([]), 0
    async for page in pages:
        for item in page:
            part.items.append((prefix + item.key, item.body, item.size))
            size += len(item.key) + len(item.body)
            if size >= PART_BYTES:
                yield part
                part, size = Part([]), 0
    if part.items:
        yield part
