"""Elects the one admin that acts, by a lease in the settings of the catalog.

The holder writes the lease's row anew every third of its duration, under the condition that nobody else has.
Another admin takes it over when it has seen the same version of the row for a whole duration on its own clock:
no two clocks are ever compared. A holder that cannot renew stops acting when the duration has passed since it
*began* its last successful renewal. The overlap that a stopped process can still cause harms nothing: every
step of every job is idempotent and conditional.

A restarted admin of the same name takes the lease from its dead self without waiting. An admin whose clock or
master key is wrong gives the lease up, and does not compete for it.

An admin is in one of these states:

    standing by  Another admin holds the lease, or nobody does yet. A successful write of the row makes it act.
    acting       Its last successful write began less than a duration ago.
    expired      No write has succeeded for that long. It does not act, but `on_change` has not been told yet. The
                 end of the next attempt makes it act again or stand by.

Invariants:

1. An admin writes the row only if it is free, its own, or has been seen unchanged for a whole duration.
2. An admin acts for no longer than a duration after the beginning of its last successful write.
3. `on_change` is told True and False in turn, True first.

This is not the lease of `runtime.cluster.membership`. There, each process has a row of its own, all hold their
leases at once, and a silent one's row is deleted. Here all compete for one row, which is never deleted but taken
over, and a refused write means that another admin has won.
"""

import asyncio
import logging
import math
from collections.abc import Callable
from typing import Final

from catalog.rows import ADMIN_LEASE, SettingRow
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    WriteConflict,
    insert,
    update,
)
from runtime.process.relay import ADDRESS

log = logging.getLogger(__name__)

LEASE_S: Final = 5.0
"""The lease's duration. Jobs stand still for this long when the acting admin dies. A shorter one would be lost in
every election of the catalog's group."""
RENEWALS_PER_LEASE: Final = 3
"""How many renewals fit into a duration. Three leave time for a second attempt if one is refused."""
VACANT_AFTER_LEASES: Final = 3
"""After how many durations without a renewal the lease counts as vacant. A takeover needs less than two."""
UNFIT_POLL_S: Final = 0.05
"""How often an admin that may not act looks whether it may again. A starting one waits here for the time."""


class Lease:
    """Acquires, renews and releases the lease for one admin.

    Attributes:
        address: Where routers reach this admin; the row tells them while it holds the lease.
    """

    def __init__(
        self,
        catalog: CatalogClient,
        name: str,
        incarnation: str,
        now: Callable[[], float],
        on_change: Callable[[bool], None],
        duration_s: float = LEASE_S,
        may_act: Callable[[], bool] = lambda: True,
    ) -> None:
        """Create it; `run` competes for the lease.

        Args:
            catalog: Where the lease is.
            name: This admin's name.
            incarnation: Unique for this process.
            now: Monotonic seconds.
            on_change: Called when this admin begins (True) and ceases (False) to act.
            duration_s: How long a lease is good.
            may_act: Returns whether this admin is fit to hold it.
        """
        self._may_act = may_act
        self.address = ""
        self._catalog = catalog
        self._name = name
        self._incarnation = incarnation
        self._now = now
        self._on_change = on_change
        self._duration_s = duration_s
        self._valid_until = -1.0
        self._is_held = False
        self._held_before = False
        self._seen_version = -1
        self._seen_at = -math.inf
        # Apart from `_seen_at`, on which a takeover rests: these come from a copy of the catalog that may lag.
        self._renewal: SettingRow | None = None
        self._renewal_seen_at = now()

    @property
    def is_held(self) -> bool:
        """Whether this admin may act now."""
        return self._is_held and self._now() < self._valid_until

    @property
    def has_holder(self) -> bool:
        """Whether this admin acts, or has seen another one renew the lease within its duration."""
        return self.is_held or self._now() - self._seen_at < self._duration_s

    def is_vacant(self) -> bool:
        """Whether no admin has acted for longer than a takeover needs. An admin that may not act can tell too."""
        self._watch_renewals()
        return self._now() - self._renewal_seen_at > VACANT_AFTER_LEASES * self._duration_s

    def _watch_renewals(self) -> None:
        row = self._catalog.view.settings.get(ADMIN_LEASE)
        # Without the catalog nobody can renew, and a renewal could not be seen.
        if row != self._renewal or not self._catalog.is_current:
            self._renewal, self._renewal_seen_at = row, self._now()

    async def run(self) -> None:
        """Compete for the lease, and renew it, until cancelled."""
        while True:
            self._watch_renewals()
            while not self._may_act():
                await self.release()
                self._watch_renewals()
                await asyncio.sleep(UNFIT_POLL_S)
            began = self._now()
            try:
                got = await self._try()
            except CatalogUnavailable as error:
                log.debug("lease cannot be renewed", extra={"reason": str(error)})
                got = None
            if got:
                self._valid_until = began + self._duration_s
                self._set(True)
            elif got is False or self._now() >= self._valid_until:
                self._set(False)
            assert self._valid_until <= began + self._duration_s, "the lease outlasts its renewal"
            # The holder counts from the attempt's beginning. A full pause after a timeout would outlast its lease.
            spent_s = self._now() - began if self._is_held else 0.0
            await asyncio.sleep(max(self._duration_s / RENEWALS_PER_LEASE - spent_s, 0.0))

    async def release(self) -> None:
        """Let another admin act at once, if this one holds the lease."""
        was_held = self.is_held
        self._set(False)
        row = self._catalog.view.settings.get(ADMIN_LEASE)
        if was_held and row is not None:
            try:
                await self._catalog.write([update(self._row("", row.version + 1))], 1.0)
            except (CatalogUnavailable, WriteConflict) as error:
                log.info("lease was not released", extra={"reason": str(error)})

    async def _try(self) -> bool | None:
        """Renew or take the lease: True if it is ours now, False if it is another's."""
        row = await self._catalog.fetch(SettingRow, ADMIN_LEASE, self._duration_s / 3)
        if row is not None and not self._may_take(row):
            return False
        try:
            if row is None:
                await self._catalog.write([insert(self._row(self._name, 1))], self._duration_s / 3)
            else:
                following = self._row(self._name, row.version + 1)
                await self._catalog.write([update(following)], self._duration_s / 3)
        except WriteConflict:
            return False
        return True

    def _may_take(self, row: SettingRow) -> bool:
        """Return whether this admin may write the row (invariant 1), and time the silence of its holder."""
        if row.values.get("incarnation") == self._incarnation or not row.values.get("holder"):
            return True
        if row.values["holder"] == self._name and not self._held_before:
            return True
        if row.version != self._seen_version:
            self._seen_version = row.version
            self._seen_at = self._now()
            return False
        return self._now() - self._seen_at >= self._duration_s

    def _row(self, holder: str, version: int) -> SettingRow:
        values: dict[str, str | int] = {
            "holder": holder,
            "incarnation": self._incarnation if holder else "",
        }
        if holder and self.address:
            values[ADDRESS] = self.address
        return SettingRow(ADMIN_LEASE, values, version)

    def _set(self, is_held: bool) -> None:
        if is_held != self._is_held:
            self._is_held = is_held
            self._held_before = self._held_before or is_held
            log.info("this admin acts" if is_held else "this admin acts no more")
            self._on_change(is_held)
