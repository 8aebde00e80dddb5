"""Refused requests until their clients are told. That is at once, unless the router is saturated (`pacing`)."""

from collections import deque
from collections.abc import Callable
from typing import Final

from router.admission.answer_budget import CallLater
from router.admission.pacing import Pacer
from router.request_context import RequestContext

BURST: Final = 64
PER_ADMITTED: Final = 0.1
"""The refusals that a saturated router sends for each request that it takes from a queue."""
HELD_MAX: Final = 20_000


class Refusals:
    """The refusals that wait to be sent. The newest goes first, since its client is the likeliest to listen.

    Attributes:
        admitted: Counts the requests that have begun after a wait.
    """

    def __init__(self, now: Callable[[], float], call_later: CallLater) -> None:
        self.admitted = 0
        self._now = now
        self._held_max = HELD_MAX
        self._held: deque[tuple[RequestContext, float, Callable[[], None]]] = deque()
        self._pacer = Pacer(
            now, call_later, BURST, lambda: self.admitted * PER_ADMITTED, self._send
        )

    def add(self, context: RequestContext, until: float, send: Callable[[], None]) -> None:
        """Call `send` when the loop can afford it, or else once `until` has passed for it and all earlier ones."""
        is_due = self._now() >= until or len(self._held) >= self._held_max or context.has_left()
        if is_due or self._pacer.take():
            send()
        else:
            self._held.append((context, until, send))

    def stop_holding(self) -> None:
        """Send all refusals that are held, and each further one at once."""
        self._held_max = 0
        while self._held:
            self._held.pop()[2]()

    def _send(self) -> None:
        held = self._held
        while held and (self._now() >= held[0][1] or held[0][0].has_left()):
            held.popleft()[2]()
        while held and self._pacer.take():
            held.pop()[2]()
