"""Ends of transactions that a leader has received, held back to share the next log entry with other writes."""

from collections import deque
from collections.abc import Callable
from typing import Final

from raft.group import Environment
from storagenode.replicas.leading.pending_writes import PendingWrite

WAIT_S: Final = 0.005
"""How long such steps wait for an entry with other writes. A read of their items ends the wait."""


class DeferredSteps:
    """Transaction steps that nobody waits for.

    They go first in the next entry, so that every later write sees them done.

    Attributes:
        steps: The steps that wait, oldest first.
    """

    __slots__ = ("_ask", "_environment", "steps")

    def __init__(self, environment: Environment, ask: Callable[[], None]) -> None:
        """Create; `ask` requests a log entry soon."""
        self._environment = environment
        self._ask = ask
        self.steps: list[PendingWrite] = []

    def take(self, step: PendingWrite) -> None:
        """Hold a step back for the next entry."""
        if not self.steps:
            self._environment.call_later(WAIT_S, self._ask)
        self.steps.append(step)

    def join(self, queue: deque[PendingWrite]) -> None:
        """Put the waiting steps before everything that is queued."""
        if self.steps:
            queue.extendleft(reversed(self.steps))
            self.steps.clear()
