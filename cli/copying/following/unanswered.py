"""The keys of a follower's writes that got no answer, or a server's error.

Such an attempt may wait in a gateway, and arrive after its repetition and after later changes of the same item. So
the follower copies these items from the source once more: at the end of each drain, and for the last time when the
attempt can no longer arrive.
"""

import threading
from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Final

import msgspec

from cli.client.writing import key_of_request

ARRIVAL_S_MAX: Final = 900.0
"""A signature expires after this time, so the target refuses an attempt that is older."""
KEYS_MAX: Final = 100_000
"""Bounds the memory of a long load into a target that fails often."""


class Unanswered:
    """The keys, as JSON. Threads share it.

    Attributes:
        has_overflowed: Whether keys were left out.
    """

    def __init__(self, key_names: Sequence[str], monotonic_s: Callable[[], float]) -> None:
        self.has_overflowed = False
        self._key_names = key_names
        self._now = monotonic_s
        self._lock = threading.Lock()
        self._failed_at: dict[str, float] = {}  # the oldest first

    def add(self, batch: list[msgspec.Raw]) -> None:
        """Note a batch whose attempt has just failed."""
        with self._lock:
            for key in (key_of_request(each, self._key_names) for each in batch):
                self._failed_at.pop(key, None)
                if len(self._failed_at) < KEYS_MAX:
                    self._failed_at[key] = self._now()
                else:
                    self.has_overflowed = True

    def keys(self) -> list[str]:
        """Return all keys, the newest last."""
        with self._lock:
            return list(self._failed_at)

    def take_settled(self) -> list[str]:
        """Remove and return the keys whose attempts can no longer arrive."""
        before = self._now() - ARRIVAL_S_MAX
        with self._lock:
            keys = list(takewhile(lambda key: self._failed_at[key] < before, self._failed_at))
            for key in keys:
                del self._failed_at[key]
        return keys
