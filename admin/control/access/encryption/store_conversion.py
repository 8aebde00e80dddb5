"""Brings the objects of the backup store under the keys that they would get now, in background tasks."""

import asyncio
import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Final

from runtime.archive.formats import Damaged
from runtime.encryption.objects import EncryptedStore, KeyMissing
from runtime.objects.store import NoSuchObject, StoreError

log = logging.getLogger(__name__)

OBJECTS_AT_ONCE: Final = 4
RETRY_S: Final = 5.0
COUNT_STEP: Final = 1000
"""Progress is stored in the catalog, so it is told in steps of this many objects."""


@dataclass(slots=True)
class Sweep:
    """One pass over a folder.

    Attributes:
        target: What it converts to. A pass for another target starts again.
        note: For people: how far it is, or what keeps it.
        lacking_key_ids: The master keys of the objects that it had to leave.
    """

    target: object
    is_done: bool = False
    note: str = ""
    lacking_key_ids: set[str] = field(default_factory=set)


class StoreConversion:
    """The passes of one admin. A new admin begins them again, and only reads what is converted already."""

    def __init__(self, store: EncryptedStore | None, on_done: Callable[[], None]) -> None:
        self._store, self._on_done = store, on_done
        self._sweeps: dict[str, tuple[Sweep, asyncio.Task[None]]] = {}
        self._turns = asyncio.Semaphore(OBJECTS_AT_ONCE)

    @property
    def note(self) -> str:
        """The note of a pass that is under way; empty if none has one."""
        return next(
            (sweep.note for sweep, _ in self._sweeps.values() if sweep.note and not sweep.is_done),
            "",
        )

    def sweep(self, folder: str, target: object, *, is_table: bool) -> Sweep:
        """Return the pass over a folder, and begin it if need be. No writer may use an older key any more."""
        if self._store is None:
            return Sweep(target, is_done=True)
        if folder not in self._sweeps or self._sweeps[folder][0].target != target:
            self.keep_only(self._sweeps.keys() - {folder})
            sweep = Sweep(target)
            self._sweeps[folder] = (
                sweep,
                asyncio.create_task(self._run(self._store, folder, sweep, is_table)),
            )
        return self._sweeps[folder][0]

    def keep_only(self, folders: Collection[str]) -> None:
        """Cancel and forget the passes over all other folders."""
        for folder in [each for each in self._sweeps if each not in folders]:
            self._sweeps.pop(folder)[1].cancel()

    async def _run(self, store: EncryptedStore, folder: str, sweep: Sweep, is_table: bool) -> None:
        after, count = "", 0

        async def convert(keys: list[str]) -> None:
            nonlocal after, count
            calls = (self._convert(store, key, sweep, is_table) for key in keys)
            for error in filter(None, await asyncio.gather(*calls, return_exceptions=True)):
                raise error
            after, count = max([after, *keys]), count + len(keys)
            sweep.note = (
                f"{count - count % COUNT_STEP:,} objects are done" if count >= COUNT_STEP else ""
            )
            keys.clear()

        while not sweep.is_done:
            try:
                keys: list[str] = []
                async for listed in store.objects(f"{folder}/", after):
                    keys.append(listed.key)
                    if len(keys) == OBJECTS_AT_ONCE:
                        await convert(keys)
                await convert(keys)
                sweep.is_done = True
            except StoreError as error:
                sweep.note = str(error)
                await asyncio.sleep(RETRY_S)
        self._on_done()

    async def _convert(self, store: EncryptedStore, key: str, sweep: Sweep, is_table: bool) -> None:
        try:
            async with self._turns:
                await store.convert(key)
        except NoSuchObject:
            pass
        except Damaged as error:
            log.warning("a damaged object keeps its key", extra={"reason": str(error)})
        except KeyMissing as error:
            if error.master_key_id:
                sweep.lacking_key_ids.add(error.master_key_id)
            elif is_table:  # one locked table must not hold up the pass over everything
                raise
