"""Writes the reports and the manifest of a bulk put that has stopped writing items, from its notes."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from itertools import count

from admin.control.backups.bulk_puts.notes import Notes
from catalog.backups.bulk_puts import BulkRow
from datamodel.files.bulk_reports import (
    REPORT_FILE_BYTES,
    Processed,
    manifest_key,
    manifest_line,
    object_arn,
    report_key,
)
from datamodel.files.gzip_writer import GzipWriter
from runtime.objects.store import Listed, ObjectStore


async def write_report(
    store: ObjectStore, folder: str, output_type: str, row: BulkRow, notes: Notes
) -> None:
    """Write the files of one report; none if it has no lines."""
    pieces = (
        note.reports[output_type]
        async for note in notes.read(row.tally.notes)
        if output_type in note.reports
    )

    async def chunks(piece: bytes | None) -> AsyncIterator[bytes]:
        file = GzipWriter()
        while piece is not None:
            yield await asyncio.to_thread(file.write, piece)
            piece = await anext(pieces, None) if file.size_bytes < REPORT_FILE_BYTES else None
        yield file.close()

    for number in count():
        first = await anext(pieces, None)
        if first is None:
            return
        await store.upload(report_key(folder, output_type, number), chunks(first))


async def write_manifest(
    store: ObjectStore, folder: str, row: BulkRow, notes: Notes, objects: Sequence[Listed]
) -> None:
    """Write the manifest: a line for each input object, also for those that were not reached."""

    def unfinished() -> bytes:
        lines = []
        records, is_refused = row.tally.records, row.failure_code.startswith("S3")
        for source in objects[row.tally.objects :]:
            status = Processed.PARTIALLY if records else Processed.NOT
            arn = object_arn(row.source.bucket, source.key)
            lines.append(
                manifest_line(
                    arn, Processed.UNAVAILABLE if is_refused else status, records, source.etag
                )
            )
            records, is_refused = 0, False
        return b"".join(lines)

    async def chunks() -> AsyncIterator[bytes]:
        async for note in notes.read(row.tally.notes):
            yield note.manifest
        yield await asyncio.to_thread(unfinished)

    await store.upload(manifest_key(folder), chunks())
