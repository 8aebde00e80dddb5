"""The lease under which an admin runs triggers, and the assignment of triggers to admins.

An admin that runs triggers is a member in the sense of `runtime.cluster.membership`, which lists the lease's states
and invariants. Its row is a `WorkerRow`, which it rewrites every `RENEW_S`. Its triggers call their targets only
while the lease is held, and the deletion of its row frees them for the other admins.

This adds one invariant: an id whose row was deleted is never used again. An admin that finds its row gone takes a
new id, so it cannot go on with triggers that another admin has claimed meanwhile.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from typing import Final

from admin.triggers.context import TriggerContext
from catalog.triggers.rows import WorkerRow
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, insert, remove, update
from runtime.cluster.membership import LEASE_S, MembershipLease

RENEW_S: Final = LEASE_S / 3
"""The interval of renewals, and the timeout of each of their requests.

It is a third of the lease, which leaves time for a second renewal if one is refused.
"""


def worker_for(trigger_id: str, workers: Iterable[str]) -> str:
    """Return the worker to which a trigger is assigned; empty if there are no workers.

    This is rendezvous hashing, so a worker that joins or leaves moves only its own share of the triggers.
    """
    return max(
        workers, key=lambda worker: sha256(f"{trigger_id}/{worker}".encode()).digest(), default=""
    )


class WorkerLease:
    """One admin's lease.

    Attributes:
        id: Its `WorkerRow`; empty while it has none. What was claimed under an earlier id is lost.
    """

    def __init__(self, context: TriggerContext) -> None:
        self.id = ""
        self._context, self._catalog = context, context.catalog
        self._lease = MembershipLease[WorkerRow](context.catalog, context.platform.now, RENEW_S)
        self._is_first = True

    def is_held(self, worker: str) -> bool:
        """Return whether the lease is held under this id, so that no other admin can have its triggers."""
        return worker == self.id and self._lease.is_held

    async def renew(self) -> None:
        """Take or renew the lease, and delete the rows of admins that have stopped renewing theirs.

        An admin with a wrong clock or master key lets its lease expire, so that the others take its triggers.
        """
        if not self._context.admin.may_act():
            return
        with suppress(CatalogUnavailable, WriteConflict):
            await self._lease.renew(self._write, self._is_from_before_restart)
            self._is_first = False

    async def _write(self) -> tuple[WorkerRow, list[WorkerRow]]:
        """Write this admin's row, under a new id if it has none. Return it, and the rows of the others."""
        rows = await self._catalog.fetch_all(WorkerRow, timeout_s=RENEW_S)
        if (own := next((row for row in rows if row.id == self.id), None)) is None:
            self._lease.give_up()
            self.id = self._context.new_id()
            own = WorkerRow(self.id, self._context.admin.name)
            await self._catalog.write([insert(own)], RENEW_S)
        else:
            own = replace(own, version=own.version + 1)
            await self._catalog.write([update(own)], RENEW_S)
        return own, [row for row in rows if row.id != own.id]

    def _is_from_before_restart(self, row: WorkerRow) -> bool:
        return self._is_first and row.admin == self._context.admin.name

    async def release(self) -> None:
        """Let other admins take over at once."""
        own, self.id = self.id, ""
        with suppress(CatalogUnavailable, WriteConflict):
            if own and (row := await self._catalog.fetch(WorkerRow, own, 1.0)) is not None:
                await self._catalog.write([remove(row)], 1.0)
