"""The items that a write through DAX may still change without any router hearing of it. It does no I/O.

A write without an answer can take effect later, even after a strong read has found the old item. So its item is not
served from any cache for `SUSPECT_S`. Where the items are not known, all entries are short-lived for that time.
"""

from collections.abc import Iterable
from math import inf
from typing import Final

SUSPECT_S: Final = 300.0
"""How long a write without an answer is expected to take effect, if it ever does."""
KEYS_MAX: Final = 200
"""The most items that a router names, in each version of its row. With more, it suspects all."""
SUSPECT_TTL_S: Final = 5.0
"""How long an entry lives while all items are suspect. The cache then still shields the table from hot items."""


class SuspectKeys:
    """One router's suspect keys, which are cleared only in `expire`. Times are monotonic seconds.

    Attributes:
        keys: Until when each cache key is suspect.
    """

    def __init__(self) -> None:
        self.keys: dict[bytes, float] = {}
        self._all_until = -inf

    @property
    def has_all(self) -> bool:
        """Whether any item is suspect, beside those in `keys`."""
        return self._all_until > -inf

    def add(self, keys: Iterable[bytes], now: float) -> None:
        """Note the items of a write that got no answer."""
        for key in keys:
            if key in self.keys or len(self.keys) < KEYS_MAX:
                self.keys[key] = now + SUSPECT_S
            else:
                self.add_all(now)

    def add_all(self, now: float) -> None:
        """Note that unknown items may be written unheard."""
        self._all_until = now + SUSPECT_S

    def expire(self, now: float) -> None:
        """Clear the keys whose time is over."""
        self.keys = {key: until for key, until in self.keys.items() if now < until}
        if now >= self._all_until:
            self._all_until = -inf
