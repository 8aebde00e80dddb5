"""How far the streaming destinations of a partition are, as its leader has been told, and what the disk allows.

Only the list of holders is replicated (`FeedState.holders`). Their positions change all the time, and would cost
a log entry each. So a new leader keeps all records until it is told.
"""

from collections.abc import Callable, Iterable
from typing import Final

from proto.wire.feed_messages import Hold
from storagenode.engines.engine import APPLIED, FEED, Engine
from storagenode.feed.feed_state import FeedChange, FeedState

SILENCE_S_MAX: Final = 86_400.0
"""How long a leader keeps records for a holder that it does not hear of.

An admin repeats its hold every few seconds, also while the destination is away. Silence means that the release was
lost, for example with the holder's region.
"""
BACKLOG_BYTES_TIGHT: Final = 32 << 20
"""The most bytes that a partition keeps for a consumer that is away, once the node's feeds take more than the room
that is left. A full disk would stop all tables."""


def crowds_disk(engine: Engine, backlog_bytes: int, room_bytes: int | None) -> bool:
    """Return whether a partition must drop a backlog. `room_bytes` is the disk's free space less its reserve."""
    return (
        backlog_bytes > BACKLOG_BYTES_TIGHT
        and room_bytes is not None
        and engine.approximate_size_bytes(FEED, APPLIED) > room_bytes
    )


def with_hold(state: FeedState, hold: Hold) -> FeedChange | None:
    """Return the change that adds or removes a holder; None if the state has that already."""
    if (hold.holder in state.holders) == (hold.after is not None):
        return None
    others = [each for each in state.holders if each != hold.holder]
    return FeedChange(holders=others if hold.after is None else [*others, hold.holder])


class Holds:
    """What one leader has heard from the holders of its feed."""

    def __init__(self, now: Callable[[], float]) -> None:
        """Create; `now` returns monotonic seconds."""
        self._now = now
        self._heard: dict[str, tuple[int, float]] = {}

    def note(self, hold: Hold) -> None:
        """Remember a holder's position, or forget one that has let go."""
        if hold.after is None:
            self._heard.pop(hold.holder, None)
        else:
            self._heard[hold.holder] = hold.after, self._now()

    def clear(self) -> None:
        """Forget all, because the holders speak to another leader now."""
        self._heard.clear()

    def after(self, holders: Iterable[str]) -> int:
        """Return the position after which some of these holders need the records."""
        return min(self._last_heard(each)[0] for each in holders)

    def silent(self, holders: Iterable[str]) -> list[str]:
        """Return the holders that have not been heard of for `SILENCE_S_MAX`."""
        return [each for each in holders if self._now() - self._last_heard(each)[1] > SILENCE_S_MAX]

    def _last_heard(self, holder: str) -> tuple[int, float]:
        return self._heard.setdefault(holder, (0, self._now()))
