"""Notes the backup store's marker in the catalog, and guards every call of an admin to the store by it.

    the catalog has      the store                                   the admin
    a marker             has it                                      uses the store
    a marker             lacks it, at another place than before,     takes the store, as at a first start
                         and the cluster has stored no backup
    a marker             lacks it otherwise                          treats the store as away
    no marker            has the cluster's oldest backup, if any     takes the store
    no marker            lacks that backup                           treats the store as away

To take a store is to note a marker that it has, or else to write a new one first. Any admin may do so, because
the acting one may be of a release without markers.
"""

import asyncio
import logging
from dataclasses import replace
from typing import Final

from admin.control.encryption.landmarks import Landmark, is_shown, landmarks
from admin.control.features import AdminContext, Feature
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.rows import BACKUP_STORE, SettingRow
from runtime.archive.formats import is_under_prefix
from runtime.archive.identity import (
    MARKER_TEXT,
    MARKERS,
    WAY_OUT,
    NotedStore,
    noted_store,
    wrong_store,
)
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, insert, update
from runtime.objects.directory import DirectoryStore
from runtime.objects.markers import GuardedStore, WrongStore, markers_in
from runtime.objects.store import ObjectStore, StoreError, StoreRefused, StoreUnavailable
from runtime.process.stores import new_sightings

log = logging.getLogger(__name__)

INTERVAL_S: Final = 30.0
"""Seconds between looks at a store that is there. They only serve `quorate status`, since every call looks too."""
RETRY_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0)
STORE_TIMEOUT_S: Final = 10.0
"""How long a look may take. A store that hangs must not keep the trouble from being reported."""


class _ReadOnly(StoreRefused):
    """The store may be the cluster's, but it takes no marker."""


class StoreKeeper(Reconciler):
    """The guard of an admin's store, and the reconciler that records whether the store is there.

    Attributes:
        place: Where the store is, for people.
        unguarded: The store as the process was given it.
        store: The same behind the guard. All other parts must use this one.
    """

    name = "identity of the store"

    def __init__(self, context: AdminContext, store: ObjectStore) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self.unguarded, self.store = store, GuardedStore(store, self.check)
        self._context, self._catalog = context, context.catalog
        self.place = context.platform.archive_place
        self._sightings = new_sightings(context.platform)
        self._noting = asyncio.Lock()

    async def check(self, *, is_write: bool = False, afresh: bool = False) -> None:
        """Raise a `StoreError` unless the store is the cluster's, or becomes so now. See `Guard`."""
        noted = noted_store(self._catalog.view)
        if noted.marker and await self._sightings.shows(
            self.unguarded, noted.marker, afresh=afresh
        ):
            return
        try:
            if noted.marker and not self._is_free(noted):
                raise wrong_store(self.place, noted.marker)
            await self._take_on_proof()
        except WrongStore:
            if not noted.trouble:
                self.schedule.wake()
            raise
        except _ReadOnly:
            if is_write:  # another cluster's backups can still be listed and verified
                raise
        except (CatalogUnavailable, WriteConflict) as error:
            raise StoreUnavailable(f"the catalog does not note the store yet: {error}") from error

    async def reconcile(self) -> None:
        """Look at the store, and record where it is or what is wrong with it."""
        before, trouble = noted_store(self._catalog.view), ""
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                await self.check(is_write=True, afresh=True)
        except (StoreError, TimeoutError) as error:
            trouble = str(error) or "it does not answer"
            self.schedule.run_again()
        async with self._noting:
            noted = noted_store(self._catalog.view)
            if noted.marker != before.marker:
                self.schedule.run_again()  # the look was for another marker
            elif not trouble:
                await self._note(replace(noted, place=self.place, trouble=""))
            # The text of an outage can differ with each call, and each new one would be a write.
            elif not noted.trouble or (
                WAY_OUT in trouble + noted.trouble and trouble != noted.trouble
            ):
                log.warning("the backup store is away", extra={"reason": trouble})
                await self._note(replace(noted, trouble=trouble))

    async def take(self) -> None:
        """Make the store the cluster's, whatever it lacks.

        Raises:
            StoreError, CatalogUnavailable, WriteConflict: The call may be repeated.
        """
        async with self._noting:
            await self._catalog.fetch(SettingRow, BACKUP_STORE)
            await self._take()

    async def _take_on_proof(self) -> None:
        async with self._noting:
            await self._catalog.fetch(SettingRow, BACKUP_STORE)
            await self._catalog.catch_up()
            noted = noted_store(self._catalog.view)
            if noted.marker:
                if await self._sightings.shows(self.unguarded, noted.marker, afresh=True):
                    return
                if not self._is_free(noted):
                    raise wrong_store(self.place, noted.marker)
            # Only the oldest counts: without a marker, newer ones may have been written into an empty mount point.
            for mark in self._own_landmarks()[:1]:
                if not await is_shown(self.unguarded, mark):
                    raise wrong_store(self.place, mark.name)
            await self._take()

    async def _take(self) -> None:
        store, noted = self.unguarded, noted_store(self._catalog.view)
        markers = await markers_in(store, MARKERS)
        if not markers:
            markers = [MARKERS + self._context.platform.random_bytes(16).hex()]
            try:
                if isinstance(store, DirectoryStore):
                    await store.make_folder()
                await store.put(markers[0], MARKER_TEXT)
            except StoreError as error:
                raise _ReadOnly(str(error)) from error
        await self._note(
            NotedStore(noted.marker if noted.marker in markers else markers[0], self.place)
        )

    def _is_free(self, noted: NotedStore) -> bool:
        """Whether the operator has named another place, and the cluster leaves no backup behind at the old one."""
        return noted.place != self.place and not self._own_landmarks()

    def _own_landmarks(self) -> list[Landmark]:
        """Return the landmarks of the cluster's own folder. A copy need not have its original's store."""
        cluster_id = self._context.client.cluster_id
        return [
            each
            for each in landmarks(self._catalog.view)
            if not cluster_id or is_under_prefix(each.place, cluster_id)
        ]

    async def _note(self, noted: NotedStore) -> None:
        view = self._catalog.view
        if noted != noted_store(view):
            row = view.settings.get(BACKUP_STORE)
            write = insert(noted.row(1)) if row is None else update(noted.row(row.version + 1))
            await self._catalog.write([write])


class StoreIdentity(Feature):
    """The admin's feature for the identity of its store.

    Attributes:
        keeper: None if the admin has no store.
        context: The admin's context, with the store behind its guard. Other features must use this.
    """

    def __init__(self, context: AdminContext) -> None:
        given = context.platform.archive_store
        self.keeper = None if given is None else StoreKeeper(context, given)
        self.context = context
        if self.keeper is not None:
            self.reconcilers = (self.keeper,)
            platform = replace(context.platform, archive_store=self.keeper.store)
            self.context = replace(context, platform=platform)
