"""A node's uploads to the object store: encoding off the loop, retries while the store is down, and metrics."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from prometheus_client import CollectorRegistry, Counter

from proto.wire.archive_messages import NOT_SHARED
from runtime.archive.formats import encode_document, sentinel_key
from runtime.objects.markers import GuardedStore, Sightings, WrongStore
from runtime.objects.store import ObjectStore, StoreError

RETRY_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0)


class Uploads:
    """Writes objects for all partitions of a node.

    Attributes:
        store: Where they go.
    """

    def __init__(
        self, store: ObjectStore, sightings: Sightings, registry: CollectorRegistry
    ) -> None:
        self.store = store
        self._sightings = sightings
        self._written = Counter(
            "quorate_storagenode_archive_written_bytes",
            "Bytes written to the backup store, compressed, by kind: changes or base.",
            ["kind"],
            registry=registry,
        )
        self._failures = Counter(
            "quorate_storagenode_archive_failures",
            "Writes that the backup store did not take.",
            registry=registry,
        )

    def of_window(self, folder: str) -> ObjectStore:
        """Return the store for a window. It is away while it lacks the window's sentinel."""
        return GuardedStore(self.store, partial(self._guard, folder))

    async def check_shared(self, folder: str) -> None:
        """Raise `StoreError` unless this node has seen a window's sentinel. An idle table costs no further look."""
        if not self._sightings.was_seen(sentinel_key(folder)):
            await self._guard(folder)

    async def _guard(self, folder: str, *, is_write: bool = False, afresh: bool = False) -> None:
        del is_write
        key = sentinel_key(folder)
        if key and not await self._sightings.shows(self.store, key, afresh=afresh):
            raise WrongStore(NOT_SHARED)

    async def put(self, kind: str, folder: str, key: str, value: object) -> None:
        """Write an object of the window with this folder. Raises `StoreError`."""
        try:
            await self.check_shared(folder)  # spares the encoding while the store is away
            data = await asyncio.to_thread(encode_document, value)
            await self.of_window(folder).put(key, data)
        except StoreError:
            self._failures.inc()
            raise
        self._written.labels(kind).inc(len(data))

    async def insist(
        self, kind: str, folder: str, key: str, value: object, goes_on: Callable[[], bool]
    ) -> bool:
        """Write an object, retrying while `goes_on` returns True; return whether it was written."""
        failures = 0
        while goes_on():
            try:
                await self.put(kind, folder, key, value)
                return True
            except StoreError:
                await asyncio.sleep(RETRY_S[min(failures, len(RETRY_S) - 1)])
                failures += 1
        return False
