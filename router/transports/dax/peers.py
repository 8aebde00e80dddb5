"""Keeps a router's cache in step with the writes through other routers, by way of the catalog.

Each router rewrites its `DaxNodeRow` with the cache keys of the items that were written through it, and the other
routers drop those items. Each such write renews its lease as a member (`runtime.cluster.membership`). A router is
in one of these states:

    absent       There is no DAX cluster, so it has no row. When one is created, it begins to renew.
    in step      It holds the lease: lately, a renewal wrote its row and caught up with the catalog. It answers from
                 its cache.
    out of step  Its lease has expired, or it has none yet. It sends all reads to the tables, until the next renewal
                 succeeds. It takes writes only for `UNHEARD_WRITES_S` after its last renewal.

A router that may have missed a write empties its whole cache. That happens when:

- another router's row skips a version;
- that row says that any item may have been written, because its router has lost track;
- that row is removed, because its router has stopped or fallen silent, perhaps with writes unpublished;
- its own copy of the catalog is loaded anew, or it is in step again.

Each version of a row also has all its router's `suspect_keys`, and every router respects those of all. A router
suspects all items while another is silent, and for `SUSPECT_S` after a row is removed whose router has not said
that it stopped.

So a cached item outlives a write through another router by about `PUBLISH_S`, and by about a lease if that router
dies or is cut off.

Invariants:

1. Every key given to `publish` gets into a version of the row, or that version says that any item was written.
2. At most `UNPUBLISHED_MAX` keys wait for that.
3. A router is in step only after a renewal since it was last absent.
4. A router takes writes only while the others hear of them, or suspect all items.
5. An entry that was stored while its key was suspect is dropped when that ends.

Change feeds would also cover writes beside DAX, but every table would have to record them, and tests could not see
DAX's staleness. Refusing all writes without the lease would be simpler than suspect keys, but each election in the
catalog could then stop them.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from math import inf
from typing import Final

from catalog.dax.rows import CONFIGURATION, DaxConfiguration, DaxNodeRow
from datamodel.errors import DynamoDBError
from router.transports.dax.cache import Cache
from router.transports.dax.suspect_keys import SUSPECT_TTL_S, SuspectKeys
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    WriteConflict,
    insert,
    remove,
    update,
)
from runtime.cluster.catalog_view import CatalogView, RowChange
from runtime.cluster.membership import LEASE_S, MembershipLease

PUBLISH_S: Final = 0.2
"""The pause between two versions of a router's row while items are written.

It trades how long other caches are stale against the load on the catalog, which every router and admin follows.
"""
RENEW_S: Final = 1.5
"""How long an idle router waits before it renews its row, and the timeout of each request of a renewal.

It is under a third of the lease, which leaves time for a second renewal if one is refused.
"""
KEYS_PER_VERSION: Final = 2000
"""The most keys in one version of a row.

At 27 bytes each, the row stays far below an item's 400 KB. If more are waiting, the next version follows without a
pause.
"""
UNPUBLISHED_MAX: Final = 20_000
"""The most keys that wait to be published: ten full versions.

A router that is further behind drops the list, and has the others empty their caches instead.
"""
UNHEARD_WRITES_S: Final = 60.0
"""How long after its last renewal a router takes writes. Later ones are refused until it reaches the catalog.

It cannot tell whether the catalog is away for all, or whether another router serves its cache, perhaps a new one.
That router suspects all items for `SUSPECT_S`, which must be well above this.
"""
IDLE_WAIT_S: Final = 3600.0
"""The timeout of one wait for a DAX cluster to be created.

The wait is simply repeated, so any long time would do.
"""

_FAILURES: Final = (CatalogUnavailable, WriteConflict, DynamoDBError)


def _is_needed(view: CatalogView) -> bool:
    configuration = view.rows(DaxConfiguration).get(CONFIGURATION)
    return configuration is not None and bool(configuration.clusters)


class Peers:
    """One router's part in keeping all caches in step.

    Attributes:
        row: This router's own row, as it was last written.
        has_tried: Set after the first renewal since there is a DAX cluster, whether it succeeded or not. Requests
            wait for this.
        has_acknowledged_all: Whether all writes through DAX so far were this process's, and got an answer.
    """

    def __init__(
        self, catalog: CatalogClient, cache: Cache, now: Callable[[], float], row: DaxNodeRow
    ) -> None:
        self.row = row
        self.has_tried = asyncio.Event()
        self.has_acknowledged_all = not _is_needed(catalog.view)
        self._catalog, self._cache, self._now = catalog, cache, now
        self._renewed_at = -inf
        self._own_suspects = SuspectKeys()
        # The suspect keys of all routers.
        self._suspects: set[bytes] = set()
        self._suspects_all = False
        # When each other router's row last changed, and when the first of them will count as silent.
        self._heard_at: dict[str, float] = {}
        self._silence_at = inf
        # The keys to publish, as an ordered set. None means that any item may have been written.
        self._written: dict[bytes, None] | None = {}
        self._wakeup = asyncio.Event()
        self._lease = MembershipLease[DaxNodeRow](catalog, now, RENEW_S)
        catalog.subscribe(self._handle_changes)
        catalog.subscribe_to_loads(self._handle_load)
        self._review()

    @property
    def is_in_step(self) -> bool:
        """Whether the cache may be used."""
        return self._lease.is_held

    @property
    def takes_writes(self) -> bool:
        """Whether a write may begin."""
        return self._now() < self._renewed_at + UNHEARD_WRITES_S

    def item_ttl_s(self, key: bytes) -> float:
        """Return the greatest age at which an item's entry can be trusted."""
        if key in self._suspects:
            return 0
        return SUSPECT_TTL_S if self._suspects_all or self._now() > self._silence_at else inf

    def suspect(self, keys: Iterable[bytes]) -> None:
        """Have no router serve these items from its cache while a write without an answer may take effect."""
        self.has_acknowledged_all = False
        self._own_suspects.add(keys, self._now())
        self._review()
        self._wakeup.set()

    def _review(self) -> None:
        """Gather the suspect keys of all routers, and drop what was cached under those that are cleared."""
        own, others, now = self._own_suspects, self.others(), self._now()
        own.expire(now)
        suspects = set(own.keys).union(*(row.in_doubt for row in others))
        suspects_all = own.has_all or any(row.doubts_all for row in others)
        self._cache.invalidate(self._suspects - suspects)
        if self._suspects_all and not suspects_all:
            self._cache.clear()
        self._suspects, self._suspects_all = suspects, suspects_all
        self._heard_at = {row.id: self._heard_at.get(row.id, now) for row in others}
        self._silence_at = min(self._heard_at.values(), default=inf) + LEASE_S

    def others(self) -> list[DaxNodeRow]:
        """Return the rows of the other routers."""
        return [
            row for row in self._catalog.view.rows(DaxNodeRow).values() if row.id != self.row.id
        ]

    def publish(self, keys: Iterable[bytes]) -> None:
        """Have the other routers forget these items soon."""
        if self._written is not None:
            self._written.update(dict.fromkeys(keys))
            if len(self._written) > UNPUBLISHED_MAX:
                self._written = None
        self._wakeup.set()

    def _handle_load(self) -> None:
        self._cache.clear()  # a router may have come and gone unseen
        self.has_acknowledged_all &= not _is_needed(self._catalog.view)
        if self._heard_at.keys() - {row.id for row in self.others()}:
            self._own_suspects.add_all(self._now())
        self._review()

    def _handle_changes(self, changes: list[RowChange]) -> None:
        has_heard = False
        for change in changes:
            row = change.new or change.old
            if isinstance(row, DaxNodeRow) and row.id != self.row.id:
                has_heard, self._heard_at[row.id] = True, self._now()
                self.has_acknowledged_all = False
                if change.new is None and not row.has_stopped:
                    self._own_suspects.add_all(self._now())
                if (
                    row.written is None
                    or row.version != (change.old.version if change.old else 0) + 1
                ):
                    self._cache.clear()
                else:
                    self._cache.invalidate(row.written)
        if has_heard:
            self._review()

    async def run(self) -> None:
        """Renew this router's row whenever there is a DAX cluster, until cancelled."""
        while True:
            assert self.has_tried.is_set() or not self.is_in_step, "an absent router is not in step"
            if not await self._catalog.wait_for(_is_needed, IDLE_WAIT_S):
                continue
            self._wakeup.clear()
            await self.renew()
            self.has_tried.set()
            if len(self._written or ()) < KEYS_PER_VERSION:
                await asyncio.sleep(PUBLISH_S)
            if self._written == {}:
                with suppress(TimeoutError):
                    async with asyncio.timeout(RENEW_S):
                        await self._wakeup.wait()
            if not _is_needed(self._catalog.view):
                self.has_tried.clear()
                self._own_suspects = SuspectKeys()  # they were about the caches of deleted clusters
                await self.leave()

    async def renew(self) -> None:
        """Publish the writes so far, catch up with those of others, and remove the rows of silent routers."""
        try:
            await self._lease.renew(self._write)
        except _FAILURES:
            self._written = None  # the keys of this version may be lost

    async def _write(self) -> tuple[DaxNodeRow, list[DaxNodeRow]]:
        """Write this router's row with the next keys, and apply those of the others. Return it, and their rows."""
        assert len(self._written or ()) <= UNPUBLISHED_MAX, "the keys that wait are bounded"
        catalog, began = self._catalog, self._now()
        # The row is read first, because another router may have removed it, or an unanswered write changed it.
        stored = await catalog.fetch(DaxNodeRow, self.row.id, RENEW_S)
        written = None if self._written is None else tuple(islice(self._written, KEYS_PER_VERSION))
        self._written = dict.fromkeys(islice(self._written or (), KEYS_PER_VERSION, None))
        self._review()
        self.row = replace(
            self.row,
            written=written,
            in_doubt=tuple(self._own_suspects.keys),
            doubts_all=self._own_suspects.has_all,
            version=(stored or self.row).version + 1,
        )
        await catalog.write([update(self.row) if stored else insert(self.row)], RENEW_S)
        await catalog.catch_up(RENEW_S)
        if self._renewed_at > -inf and not self.is_in_step:
            self._cache.clear()  # a router that is still cut off may have written meanwhile
        self._renewed_at = began
        return self.row, self.others()

    async def leave(self) -> None:
        """Remove this router's row, so that clients and other routers need not wait for its lease to end.

        A router with suspect keys leaves its row behind. Whoever removes it, perhaps its own successor, takes them
        over.
        """
        self._lease.give_up()
        self._renewed_at = -inf
        self._review()
        row = self._catalog.view.rows(DaxNodeRow).get(self.row.id)
        if row is not None and not (self._own_suspects.keys or self._own_suspects.has_all):
            row = replace(row, has_stopped=True, version=row.version + 1)
            with suppress(*_FAILURES):
                await self._catalog.write([update(row)], RENEW_S)
                await self._catalog.write([remove(row)], RENEW_S)
