"""The lease by which a process stays a member of a group, such as the admins that run triggers or DAX's routers.

Each member keeps one row in the catalog, and raises its version with every renewal. Its lease is:

    absent   It has not renewed yet, or has given the lease up. A successful renewal makes it held.
    held     Its last successful renewal began less than `LEASE_S` ago. It may act as a member.
    expired  No renewal has succeeded for that long, so it must not act. A successful renewal makes it held again.

With each renewal, a member deletes the rows of those that it has seen unchanged for longer than `LEASE_S`.

Invariants:

1. A member's lease expires before another member deletes its row as silent. The holder counts from before its
   write, and the observer from after it has read that write. So no two clocks are compared.
2. A member never deletes its own row as silent.
3. A member makes one renewal at a time, so that a slow one cannot undo what a later one has observed.

The one admin that acts has a lease of another kind (`admin/control/lease.py`).
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from math import inf
from typing import Final, Generic, TypeVar

from catalog.dax.rows import DaxNodeRow
from catalog.triggers.rows import WorkerRow
from runtime.cluster.catalog import CatalogClient, WriteConflict, remove

LEASE_S: Final = 5.0
"""How long a member may act after a renewal, and how long a row may stay unchanged before it is deleted.

A longer lease would outlast more of the catalog's outages, but the others would wait longer for a dead member.
Invariant 1 needs the same value in releases that run side by side.
"""

_Row = TypeVar("_Row", DaxNodeRow, WorkerRow)


class MembershipLease(Generic[_Row]):
    """One member's lease, and what it has observed of the other members."""

    def __init__(self, catalog: CatalogClient, now: Callable[[], float], timeout_s: float) -> None:
        """Create it absent. `now` is monotonic seconds, and `timeout_s` bounds the deletion of one row."""
        self._catalog, self._now, self._timeout_s = catalog, now, timeout_s
        self._held_until = -inf
        self._is_renewing = False
        # When each other member's present version was first seen, by id and version.
        self._seen_at: dict[tuple[str, int], float] = {}

    @property
    def is_held(self) -> bool:
        """Whether this member may act now."""
        return self._now() < self._held_until

    def give_up(self) -> None:
        """Stop acting until the next renewal. Call this before the member's row is deleted, or when it is gone."""
        self._held_until = -inf

    async def renew(
        self,
        write: Callable[[], Awaitable[tuple[_Row, Iterable[_Row]]]],
        is_dead: Callable[[_Row], bool] = lambda _: False,
    ) -> None:
        """Take or renew the lease, and delete the rows of silent members.

        Args:
            write: Writes the next version of this member's row. It returns that row, and the rows of the other
                members as the catalog has had them at some moment of the call.
            is_dead: Whether a member is known to be gone, so that its row can be deleted without waiting.

        Raises:
            CatalogUnavailable: The call may be repeated. Whatever `write` raises is passed on too.
        """
        assert not self._is_renewing, "a member makes one renewal at a time"
        self._is_renewing, began = True, self._now()
        try:
            own, rows = await write()
            self._held_until = began + LEASE_S
            others = {(row.id, row.version): row for row in rows}
            assert all(row.id != own.id for row in others.values()), "a member observes only others"
            self._seen_at = {each: self._seen_at.get(each, self._now()) for each in others}
            for each, row in others.items():
                if began - self._seen_at[each] > LEASE_S or is_dead(row):
                    # The deletion is conditional on the version, so a member that has just renewed keeps its row.
                    with suppress(WriteConflict):
                        await self._catalog.write([remove(row)], self._timeout_s)
        except Exception:
            # If the catalog was away, the others could not renew either. Their silence is timed anew.
            self._seen_at = {}
            raise
        finally:
            self._is_renewing = False
