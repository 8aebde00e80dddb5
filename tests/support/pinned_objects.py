"""Decrypts the objects of a backup store, to search them for what they must not hold."""

import msgspec

from runtime.archive.formats import BackupManifest, SegmentName
from runtime.archive.listing import read_object


async def _content(store, keys):
    """Return all that the segments and parts among some objects hold, whether a reader would use it or not."""
    wanted = [key for key in keys if "/changes/" in key or "/parts/" in key]
    return b"".join([msgspec.msgpack.encode(await read_object(store, key, list)) for key in wanted])


async def all_bodies(store):
    return await _content(store, [each.key async for each in store.objects("")])


async def pinned_bodies(store, manifest_key):
    """Return the content of every object that a backup's manifest needs."""
    keys = []
    for piece in (await read_object(store, manifest_key, BackupManifest)).plan.pieces:
        parts = piece.base.replace("/bases/", "/parts/") + "/"
        keys += [each.key async for each in store.objects(parts)]
        for run in piece.runs:
            async for each in store.objects(run.prefix):
                name = SegmentName.of(each.key)
                if name.upto > run.after and name.after < run.upto:
                    keys.append(each.key)
    return await _content(store, keys)
