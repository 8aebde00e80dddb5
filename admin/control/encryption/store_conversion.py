"""Rewrites the objects of the backup store under the keys that they would get now, in background tasks.

A *sweep* lists one folder and converts each object in it. The folder is a table's, or the cluster's whole *store
prefix*.

    blocked   there is no store to work on; `note` says why, and each call of `sweep` tries again
    running   `task` makes passes over the folder, and retries every failure of the store
    done      a pass has reached the end, and has met every landmark

A sweep is cancelled when its target changes, or when the reconciler no longer asks for it. Nothing of it is stored.

Invariants:

- A sweep is done only if it has met every backup and window that the catalog lists (`landmarks.py`). Otherwise an
  empty mount point would pass for a converted store.
- A finished sweep is reported once. It says nothing about objects that appear later, so it is never reused.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from admin.control.backups.store_prefix import StorePrefix
from admin.control.encryption.landmarks import (
    Landmark,
    Lookout,
    StoreLacks,
    landmarks,
    unmet,
)
from catalog.kms.encryption_rows import TableKeysRow
from runtime.archive.formats import Damaged, is_under_prefix, table_folder
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.objects import EncryptedStore, KeyMissing
from runtime.objects.store import NoSuchObject, StoreError

log = logging.getLogger(__name__)

OBJECTS_AT_ONCE: Final = 4
"""Objects that all sweeps together convert at a time. Each is held in memory whole, so only a few overlap."""
RETRY_S: Final = 5.0
"""Seconds before a sweep goes on after a failure of the store. It retries without limit, so it must not spin."""
COUNT_STEP: Final = 1000
"""Progress is reported in steps of this many objects, because each new figure is a write to the catalog."""
WHOLE_PREFIX: Final = 0
"""Stands for a table's id in the sweep of all the cluster's objects. No table that is archived has this id."""


@dataclass(slots=True)
class Sweep:
    """The conversion of one folder.

    Attributes:
        target: What it converts to. A sweep for another target starts again.
        note: The message for operators: how far it is, or what holds it up.
        lacking_key_ids: The master keys of the objects that it skipped, because the admin lacks those keys.
        task: Does the work; None if there is no store to work on.
    """

    target: object
    is_done: bool = False
    note: str = ""
    lacking_key_ids: set[str] = field(default_factory=set)
    task: asyncio.Task[None] | None = None


class StoreConversion:
    """The sweeps of one admin. A new admin begins them again, but does not rewrite what is converted already."""

    def __init__(
        self,
        store: EncryptedStore | None,
        prefix: StorePrefix,
        view: CatalogView,
        on_done: Callable[[], None],
    ) -> None:
        self._store, self._prefix, self._view, self._on_done = store, prefix, view, on_done
        self._sweeps: dict[int, Sweep] = {}  # by table id
        self._turns = asyncio.Semaphore(OBJECTS_AT_ONCE)

    @property
    def note(self) -> str:
        """The note of a sweep that is under way; empty if none has one."""
        return next((each.note for each in self._sweeps.values() if each.note), "")

    def sweep(self, target: object, table: TableKeysRow | None = None) -> Sweep:
        """Return the sweep of a table's folder, or without a table of the whole store prefix. Begin it if need be.

        The caller must know that no writer uses an older key any more. A sweep that is done is returned once; the
        next call begins another.
        """
        table_id = WHOLE_PREFIX if table is None else table.table_id
        sweep = self._sweeps.get(table_id)
        if sweep is None or sweep.target != target or sweep.task is None:
            self.keep_only(self._sweeps.keys() - {table_id})
            sweep = self._sweeps[table_id] = Sweep(target)
            if self._store is None and not self._landmarks(table_id):
                sweep.is_done = True
            elif self._store is None or self._prefix.why_not:
                sweep.note = self._prefix.why_not
            else:
                prefix = self._prefix.folder
                folder = prefix if table is None else table_folder(prefix, table.table_uuid)
                sweep.task = asyncio.create_task(self._run(self._store, folder, sweep, table_id))
        if sweep.is_done:
            assert sweep.task is None or sweep.task.done(), "a sweep that is done converts nothing"
            del self._sweeps[table_id]
        return sweep

    def keep_only(self, table_ids: Collection[int]) -> None:
        """Cancel and forget the sweeps of all tables but these."""
        for table_id in [each for each in self._sweeps if each not in table_ids]:
            if (task := self._sweeps.pop(table_id).task) is not None:
                task.cancel()

    def _landmarks(self, table_id: int) -> list[Landmark]:
        """Return the landmarks that a sweep must meet.

        A cluster that was copied from another also lists backups under that one's store prefix, which no sweep
        visits.
        """
        cluster_id = self._prefix.cluster_id()
        return [
            each
            for each in landmarks(self._view)
            if table_id in (WHOLE_PREFIX, each.table_id)
            and (not cluster_id or is_under_prefix(each.place, cluster_id))
        ]

    async def _run(self, store: EncryptedStore, folder: str, sweep: Sweep, table_id: int) -> None:
        """Repeat passes over a folder until one has provably seen the real store."""
        while True:
            lookout = Lookout(store, partial(self._landmarks, table_id))
            try:
                # Asking first is cheap, and spares a pass over everything that could not count.
                await lookout.require(lookout.expected())
                await self._pass(store, folder, sweep, lookout, is_table=table_id != WHOLE_PREFIX)
                inside = (each for each in lookout.expected() if each.place.startswith(folder))
                if missing := unmet(inside, lookout.first_keys):
                    raise StoreLacks(missing)
                await lookout.check_is_there()
                break
            except StoreError as error:
                sweep.note = str(error)
                await asyncio.sleep(RETRY_S)
        assert self._sweeps.get(table_id) is sweep, "a sweep that was replaced has been cancelled"
        sweep.is_done, sweep.note = True, ""
        self._on_done()

    async def _pass(
        self, store: EncryptedStore, folder: str, sweep: Sweep, lookout: Lookout, *, is_table: bool
    ) -> None:
        """Convert every object in a folder. After a failure of the store, go on behind the last converted object.

        Raises:
            StoreLacks: The store has gone, so the pass must begin again.
        """
        after, count = "", 0

        async def convert(keys: list[str]) -> None:
            nonlocal after, count
            calls = (self._convert(store, key, sweep, lookout, is_table=is_table) for key in keys)
            for error in filter(None, await asyncio.gather(*calls, return_exceptions=True)):
                raise error
            after, count = max([after, *keys]), count + len(keys)
            sweep.note = (
                f"{count - count % COUNT_STEP:,} objects are done" if count >= COUNT_STEP else ""
            )
            keys.clear()

        while True:
            try:
                keys: list[str] = []
                async for listed in store.objects(f"{folder}/", after):
                    lookout.note(listed.key)
                    keys.append(listed.key)
                    if len(keys) == OBJECTS_AT_ONCE:
                        await convert(keys)
                await convert(keys)
            except StoreLacks:
                raise
            except StoreError as error:
                sweep.note = str(error)
                await asyncio.sleep(RETRY_S)
            else:
                return

    async def _convert(
        self, store: EncryptedStore, key: str, sweep: Sweep, lookout: Lookout, *, is_table: bool
    ) -> None:
        """Convert one object, or skip it if it is deleted, damaged, or under a master key that the admin lacks."""
        try:
            async with self._turns:
                await store.convert(key)
        except NoSuchObject:
            await lookout.check_is_there()  # it was deleted, unless the whole store has gone
        except Damaged as error:
            log.warning(
                "cannot re-encrypt a damaged object in the backup store",
                extra={"reason": str(error)},
            )
        except KeyMissing as error:
            if error.master_key_id:
                sweep.lacking_key_ids.add(error.master_key_id)
            elif is_table:
                # The object's KMS key is refused. The table's own sweep waits for that key, whereas the sweep
                # of the whole store prefix skips the object: one locked table must not hold everything up.
                raise
