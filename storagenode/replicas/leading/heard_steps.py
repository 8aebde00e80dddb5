"""Ends of transactions that a leader has heard of, until the next log entry: they can wait for one with others."""

from collections import deque
from collections.abc import Callable
from typing import Final

from raft.group import Environment
from storagenode.replicas.leading.pending_writes import PendingWrite

WAIT_S: Final = 0.005
"""How long they wait for an entry with others. Who reads what they change hurries them."""


class HeardSteps:
    """Transaction steps that nobody waits for.

    They go first in the next entry, so that every later write sees them done.

    Attributes:
        steps: Those that wait, oldest first.
    """

    __slots__ = ("_ask", "_environment", "steps")

    def __init__(self, environment: Environment, ask: Callable[[], None]) -> None:
        """Create; `ask` wants an entry soon."""
        self._environment = environment
        self._ask = ask
        self.steps: list[PendingWrite] = []

    def take(self, step: PendingWrite) -> None:
        """Keep one."""
        if not self.steps:
            self._environment.call_later(WAIT_S, self._ask)
        self.steps.append(step)

    def join(self, queue: deque[PendingWrite]) -> None:
        """Put them before everything that is queued."""
        if self.steps:
            queue.extendleft(reversed(self.steps))
            self.steps.clear()
