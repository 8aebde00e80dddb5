"""Finding backups and archives in the store alone, without the catalog of the cluster that wrote them.

Every function raises `StoreError` when the store fails.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final, TypeAlias, TypeVar

from catalog.backups.rows import Window
from runtime.archive.formats import (
    BackupManifest,
    Base,
    Damaged,
    IdleWindows,
    ListedArchive,
    NewerArchive,
    Part,
    PartEntry,
    Progress,
    Segment,
    SegmentName,
    decode_document,
    idle_key,
    listed_key,
    part_digest,
)
from runtime.archive.idle import PROGRESS_AGE_US_MAX, extended
from runtime.objects.store import NoSuchObject, ObjectStore

log = logging.getLogger(__name__)

LISTINGS_MAX: Final = 3
"""Maximum attempts to read a progress object that is replaced between listing and reading."""
INLINE_BYTES_MAX: Final = 16 << 10
"""Maximum size of an object that is decoded on the event loop. Larger ones are decoded in a thread."""

T = TypeVar("T")
OnDamage: TypeAlias = Callable[[str], None]
"""Is told what is wrong with each object that a reader passes over."""


def log_damage(reason: str) -> None:
    """The `OnDamage` of a reader that finds out by itself whether something is lost."""
    log.warning("a damaged object of the backup store is passed over", extra={"reason": reason})


async def read_object(store: ObjectStore, key: str, kind: type[T]) -> T:
    """Read and check an object.

    Raises:
        NoSuchObject: It is not there.
        Damaged: It is not what was written.
    """
    data = await store.get(key)
    if len(data) <= INLINE_BYTES_MAX:
        return decode_document(data, kind, key)
    return await asyncio.to_thread(decode_document, data, kind, key)


async def read_backup(store: ObjectStore, key: str) -> BackupManifest:
    """Read a backup's manifest. Raises as `read_object`, also if another backup's lies in its place."""
    manifest = await read_object(store, key, BackupManifest)
    if not key.endswith(f"/{manifest.row.backup_id}"):
        raise Damaged(f"{key} holds another backup")
    return manifest


async def read_base(store: ObjectStore, key: str) -> Base:
    """Read a base copy's list of parts. Raises as `read_object`, also if another copy's lies in its place."""
    base = await read_object(store, key, Base)
    folder, _, name = key.rpartition("/bases/")
    prefix = f"{folder}/parts/{name}/"
    if base.key not in ("", key) or not all(part.key.startswith(prefix) for part in base.parts):
        raise Damaged(f"{key} holds another base copy")
    return base


async def missing_parts(store: ObjectStore, base: Base) -> list[str]:
    """Return the keys of a base copy's parts that the store does not list."""
    if not base.parts:
        return []
    prefix = f"{base.parts[0].key.rpartition('/')[0]}/"
    stored = {each.key async for each in store.objects(prefix)}
    return [part.key for part in base.parts if part.key not in stored]


async def read_part(store: ObjectStore, entry: PartEntry) -> Part:
    """Read a part of a base copy. Raises as `read_object`, also if it is not the part that `entry` describes."""
    part = await read_object(store, entry.key, Part)
    items = part.items
    found = len(items), items[0][0], items[-1][0], sum(size for _, _, size in items)
    if found != (entry.item_count, entry.first, entry.last, entry.size_bytes) or (
        entry.digest and entry.digest != await asyncio.to_thread(part_digest, part)
    ):
        raise Damaged(f"{entry.key} holds other items")
    return part


async def read_segment(store: ObjectStore, key: str, name: SegmentName) -> Segment:
    """Read a segment. Raises as `read_object`, also if it is not the segment that its key describes."""
    segment = await read_object(store, key, Segment)
    times = [time_us for _, _, time_us in segment.changes]
    if (segment.after + len(times), segment.after, min(times), max(times)) != name[:4]:
        raise Damaged(f"{key} holds other changes")
    if segment.group and str(segment.group) != key.split("/")[-2]:
        raise Damaged(f"{key} holds changes of another partition")
    return segment


async def progress_keys(store: ObjectStore, folder: str, reached_us: int = 0) -> list[str]:
    """List a window's progress objects, the newest last.

    With `reached_us`, a time that the window is known to have reached, much older objects are left out. A store
    that refuses deletes has one for every round, and a bucket with versioning has as many delete markers.
    """
    prefix = f"{folder}/progress/"
    if reached_us > PROGRESS_AGE_US_MAX:
        after = f"{prefix}{reached_us - PROGRESS_AGE_US_MAX:020d}"
        if keys := [each.key async for each in store.objects(prefix, after)]:
            return keys
    return [each.key async for each in store.objects(prefix)]


async def read_progress(
    store: ObjectStore, folder: str, reached_us: int = 0, on_damage: OnDamage = log_damage
) -> Progress | None:
    """Read a window's newest intact progress; None if there is none. See `progress_keys` for `reached_us`.

    Raises:
        NewerArchive: A newer release has written it.
    """
    for _ in range(LISTINGS_MAX):
        keys = await progress_keys(store, folder, reached_us)
        try:
            for key in reversed(keys):
                try:
                    return await read_object(store, key, Progress)
                except NewerArchive:
                    raise
                except Damaged as error:
                    on_damage(str(error))
        except NoSuchObject:
            continue
        if not keys or not reached_us:
            return None
        reached_us = 0
    return None


async def idle_windows(
    store: ObjectStore, prefix: str, on_damage: OnDamage = log_damage
) -> dict[str, Window]:
    """Read how far a cluster's idle tables are, by the folders of their windows."""
    found = await _read_if_whole(store, idle_key(prefix), IdleWindows, on_damage)
    return {} if found is None else {window.folder: window for window in found.windows}


async def store_prefixes(store: ObjectStore, region: str = "") -> list[str]:
    """The store prefixes of all clusters that write to a store, or of those of one region."""
    regions = [region] if region else await store.folders("")
    return [f"{each}/{name}" for each in regions for name in await store.folders(f"{each}/")]


async def backups(
    store: ObjectStore, prefix: str, on_damage: OnDamage = log_damage
) -> list[BackupManifest]:
    """A cluster's backups, the oldest first, without the pieces of their plans."""
    found = []
    async for each in store.objects(f"{prefix}/backups/"):
        manifest = await _read_if_whole(store, each.key, BackupManifest, on_damage)
        if manifest is not None:
            manifest.plan.pieces.clear()
            found.append(manifest)
    return found


async def archives(
    store: ObjectStore, store_prefix: str, on_damage: OnDamage, table_name: str | None = None
) -> list[ListedArchive]:
    """A cluster's tables with recovery on, or those of one name, with windows as far as the store has them.

    After `on_damage`, a table may be missing, or its latest time may be earlier than it was.
    """
    prefix = (
        f"{store_prefix}/archives/" if table_name is None else listed_key(store_prefix, table_name)
    )
    found = []
    idle = await idle_windows(store, store_prefix, on_damage)
    async for each in store.objects(prefix):
        listed = await _read_if_whole(store, each.key, ListedArchive, on_damage)
        if listed is not None and table_name in (None, listed.row.table_name):
            windows = [
                await stored_window(store, w, idle.get(w.folder), on_damage)
                for w in listed.row.windows
            ]
            found.append(ListedArchive(replace(listed.row, windows=tuple(windows)), listed.table))
    return found


async def stored_window(
    store: ObjectStore, window: Window, idle: Window | None, on_damage: OnDamage = log_damage
) -> Window:
    """Return a window with the times that the store has of it. `idle` is its entry in `idle_windows`."""
    progress = await read_progress(store, window.folder, window.latest_us, on_damage)
    if progress is None or not progress.latest_us:
        return Window(window.folder)
    progress = extended(progress, idle)
    return Window(window.folder, max(progress.earliest_us, window.earliest_us), progress.latest_us)


async def _read_if_whole(
    store: ObjectStore, key: str, kind: type[T], on_damage: OnDamage
) -> T | None:
    try:
        return await read_object(store, key, kind)
    except NoSuchObject:
        return None
    except Damaged as error:
        on_damage(str(error))
        return None
