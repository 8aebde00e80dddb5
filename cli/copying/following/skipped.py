"""The keys whose items a replicator has gone past, because a side refuses them as the source has them.

They are stored with the positions. A key leaves the list when the target takes a write of it, or when neither side
has its item. A switch is refused until the list is empty.
"""

import threading
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from cli.client.keys import key_text
from cli.client.replicator_state import Key
from cli.copying.following.changes import value_of
from cli.copying.following.failures import ItemRefused

STORED_BYTES_MAX: Final = 100_000
"""The keys share the state's item with the positions. So many refusals have a cause that is not in one item."""


class Skipped:
    """The list of one table. Threads share it."""

    def __init__(self, keys: Iterable[Key], say: Callable[[str], None], *, may_grow: bool) -> None:
        """Create it from stored keys, which need no new consent. `may_grow` is `--skip-refused`."""
        self._keys = {value_of(key): key for key in keys}
        self._say, self._may_grow = say, may_grow
        self._lock = threading.Lock()

    def __len__(self) -> int:
        return len(self._keys)

    def keys(self) -> list[Key]:
        """Return the keys, the oldest first."""
        with self._lock:
            return list(self._keys.values())

    def add(self, key: Key, url: str, reason: str) -> None:
        """Note a key that the side at `url` refuses. Raises `ItemRefused` if it may not be skipped."""
        refusal = f"{url} refuses the item {key_text(key)}: {reason}"
        advice = (
            "Change or delete that item at the source, or remove the cause at the target."
            " Then the same command resumes"
        )
        with self._lock:
            if value_of(key) in self._keys:
                return
            if not self._may_grow:
                raise ItemRefused(
                    f"{refusal}. {advice}. With --skip-refused, it goes on without it"
                )
            if len(msgspec.json.encode([*self._keys.values(), key])) > STORED_BYTES_MAX:
                raise ItemRefused(
                    f"{refusal}, and no more than the {len(self):,} skipped keys can be stored. {advice}"
                )
            self._keys[value_of(key)] = key
        self._say(f"SKIPS an item, because {refusal}")

    def discard(self, key: Key) -> None:
        """Note that the target has followed the source in a key."""
        with self._lock:
            was_listed = self._keys.pop(value_of(key), None)
        if was_listed:
            self._say(f"no longer skips {key_text(key)}")
