"""Decides how much of a table's queued writes goes into the next entry, so that a load holds up no other table.

A write waits for the entries that are being evaluated, synced and applied before it. So entries are short while
several tables write. And when the engine falls behind, a load waits before the log, not in it, where everything
behind it would wait too.
"""

from collections.abc import Callable
from typing import Final

from storagenode.engines.write_budget import WriteBudget

COMPANY_S: Final = 2.0
"""How long entries stay short after another table has written."""
SHORT_ENTRY_BYTES: Final = 64 << 10
"""A short entry ends at this size, since every replica copies its bytes several times."""
STALLED_BYTES_MAX: Final = 64 << 10
"""What each table may propose while the engine's write budget is used up."""
POLL_S: Final = 0.005
"""How often a table that has used this up asks again."""
LOOK_UP_S: Final = 3.0
"""How long the id of the history's table is taken as known."""


class WriteTurns:
    """What the tables that are led on one node have proposed lately.

    Attributes:
        find_history: Returns the id of the history's table, if it is known. That is written every few seconds and
            no client waits for it, so it shortens no entries of others.
    """

    def __init__(self) -> None:
        self.find_history: Callable[[], int | None] = lambda: None
        self._history: int | None = None
        self._looked_up_at = float("-inf")
        self._last_table = 0
        self._last_at = self._company_until = float("-inf")
        self._stall = -1
        self._stalled_bytes: dict[int, int] = {}

    def is_history(self, table_id: int, now: float) -> bool:
        """Whether a table is the history's."""
        if now - self._looked_up_at > LOOK_UP_S:
            self._history, self._looked_up_at = self.find_history(), now
        return table_id == self._history

    def has_company(self, table_id: int, now: float) -> bool:
        """Record that a table writes, and return whether its entry must be short."""
        if table_id != self._last_table:
            if self.is_history(table_id, now):
                return True
            self._last_table, self._company_until = table_id, self._last_at + COMPANY_S
        self._last_at = now
        return now < self._company_until

    def stalled_bytes_left(self, table_id: int, budget: WriteBudget) -> int:
        """Return what a table may still propose until the budget, which is used up, is renewed."""
        if budget.waits != self._stall:
            self._stall = budget.waits
            self._stalled_bytes.clear()
        return STALLED_BYTES_MAX - self._stalled_bytes.get(table_id, 0)

    def charge(self, table_id: int, size_bytes: int) -> None:
        """Record what a table has proposed after asking `stalled_bytes_left`."""
        self._stalled_bytes[table_id] = self._stalled_bytes.get(table_id, 0) + size_bytes
