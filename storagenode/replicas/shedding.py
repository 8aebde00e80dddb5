"""The two rules by which a node sheds load: nobody waits for the work any more, or its queue stays old.

Routers keep the queues of nodes far shorter than `TARGET_S`. The second rule is for when they fail to, because they
are very many.
"""

from math import inf
from typing import Final, TypeVar

from msgspec.structs import replace

from proto.wire.link import Link
from proto.wire.messages import Get, GetEach, Query

TARGET_S: Final = 1.0
"""A queue is old while its oldest request has waited longer than this."""
INTERVAL_S: Final = 1.0
"""How long a queue must stay old before it refuses. The backlog of a burst or a stall is gone by then."""
BACKLOG_MIN: Final = 32
"""A table with fewer requests in a queue is not the cause of its age, and is not refused for it."""

_Read = TypeVar("_Read", bound=Get | GetEach | Query)


class Shed(Exception):
    """A read was dropped. `reason` is one of `proto.wire.overload`."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class Deadline:
    """How long the sender of a read waits: until the time `at`, or until its link goes."""

    __slots__ = ("_link", "at")

    def __init__(self, link: Link, timeout_ms: int, now: float) -> None:
        self._link = link
        self.at = now + timeout_ms / 1000 if timeout_ms else inf

    def has_passed(self, now: float) -> bool:
        """Whether nobody waits for the answer any more."""
        return now > self.at or not self._link.is_up


def after_wait(request: _Read, waited_s: float) -> _Read:
    """Return a read with the `timeout_ms` that a wait has left it. That is negative if nothing is left."""
    if not request.timeout_ms:
        return request
    return replace(request, timeout_ms=request.timeout_ms - int(waited_s * 1000) or -1)


class StandingQueue:
    """Tells a queue that stays old from one that is old for a moment, as CoDel does."""

    __slots__ = ("_old_since", "_seen_old_at")

    def __init__(self) -> None:
        self._old_since = self._seen_old_at = -inf

    def refuses(self, oldest_arrived: float, now: float) -> bool:
        """Note the queue's age as a request arrives, and return whether it has been old for `INTERVAL_S`."""
        if now - oldest_arrived <= TARGET_S:
            self._seen_old_at = -inf
            return False
        if now - self._seen_old_at > INTERVAL_S:
            # Nothing is known of the time between: the queue may have drained, or the process stood still.
            self._old_since = now
        self._seen_old_at = now
        return now - self._old_since >= INTERVAL_S
