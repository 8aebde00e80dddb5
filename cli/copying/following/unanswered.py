"""The keys of a replicator's writes that got no answer, or a server's error.

Such an attempt may wait in a gateway, and arrive after its repetition and after later changes of the same item. So
the replicator copies these items from the source once more: at the end of each drain, and for the last time when
the attempt can no longer arrive.

The keys are stored together with the positions, so a successor knows those of all writes before the positions. What
a crashed replicator has sent beyond them is stored nowhere, and the successor must assume the worst:

- If it was following, it has sent only changes that were made before its end. The successor reads these again, so
  it notes every key that it meets until it has drained the stream once.
- If it was loading, it may have sent any item. That does harm only to an item that changes, so the successor notes
  the key of every change for as long as such a write can arrive.

Keys that are lost for lack of room leave a mark in the state, for which the replicator asks for a comparison.
"""

import threading
from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.client.endpoints import Timing
from cli.client.replicator_state import Phase, Row, SuspectKeys
from cli.client.writing import key_of_request

ARRIVAL_S_MAX: Final = 900.0
"""A signature expires after this time, so the target refuses an attempt that is older."""
KEYS_MAX: Final = 100_000
"""Bounds the memory of a long load into a target that fails often."""
STORED_BYTES_MAX: Final = 50_000
"""The keys are stored up to this size, because they share the state's item with the positions."""


def inherited(row: Row, now_s: float, skew_s: float) -> SuspectKeys:
    """Return the suspect keys that a new replicator takes over. Its clock may lead the last one's by `skew_s`."""
    state = row.state
    has_crashed = bool(row.holder) and not state.is_skipping
    suspect_keys = state.suspect_keys or SuspectKeys(needs_comparison=has_crashed)
    if suspect_keys.has_more_keys:
        suspect_keys = replace(suspect_keys, has_more_keys=False, needs_comparison=True)
    if not has_crashed:
        return suspect_keys
    return replace(
        suspect_keys,
        crashed_in=suspect_keys.crashed_in or state.progress.phase,
        crashed_until=min(now_s, row.stored_at + row.lease_s + skew_s) + ARRIVAL_S_MAX,
    )


class Unanswered:
    """The keys, as JSON. Threads share it.

    Attributes:
        needs_comparison: Whether keys were left out, or their items could not be copied.
    """

    def __init__(self, key_names: Sequence[str], timing: Timing, suspect_keys: SuspectKeys) -> None:
        self.needs_comparison = suspect_keys.needs_comparison
        self._key_names = key_names
        self._timing = timing
        self._crashed_in, self._crashed_until = suspect_keys.crashed_in, suspect_keys.crashed_until
        self._lock = threading.Lock()
        self._failed_at: dict[str, float] = {}  # the oldest first
        self.add_keys(suspect_keys.keys)

    @property
    def crashed_in(self) -> Phase | None:
        """The phase in which an earlier replicator has crashed, while the keys of all changes must be added."""
        return self._crashed_in if self._timing.now_s() <= self._crashed_until else None

    def note_drained(self) -> None:
        """Note that the keys of all changes from before this replicator's start have been added."""
        with self._lock:
            if self._crashed_in is Phase.FOLLOWING:
                self._crashed_in = None

    def add(self, batch: list[msgspec.Raw]) -> None:
        """Note the keys of a batch."""
        self.add_keys(key_of_request(each, self._key_names) for each in batch)

    def add_keys(self, keys: Iterable[str]) -> None:
        """Note keys for which a write that has been sent by now may still arrive."""
        with self._lock:
            for key in keys:
                self._failed_at.pop(key, None)
                if len(self._failed_at) < KEYS_MAX:
                    self._failed_at[key] = self._timing.monotonic_s()
                else:
                    self.needs_comparison = True
                    if newest := next(reversed(self._failed_at), None):
                        # A switch waits while any key is here, so one must stay until this write is settled too.
                        self._failed_at[newest] = self._timing.monotonic_s()

    def keys(self) -> list[str]:
        """Return all keys, the newest last."""
        with self._lock:
            return list(self._failed_at)

    def settled(self) -> dict[str, float]:
        """Return the keys whose attempts can no longer arrive, with the times at which they were noted."""
        before = self._timing.monotonic_s() - ARRIVAL_S_MAX
        with self._lock:
            return dict(takewhile(lambda each: each[1] < before, self._failed_at.items()))

    def forget(self, settled: dict[str, float]) -> None:
        """Remove settled keys whose items have been copied, unless that copy had no answer either."""
        with self._lock:
            for key, failed_at in settled.items():
                if self._failed_at.get(key) == failed_at:
                    del self._failed_at[key]

    def suspect_keys(self) -> SuspectKeys:
        """Return what is to be stored. It covers the positions that were read before this call."""
        with self._lock:
            keys, size, crashed_in = [], 0, self.crashed_in
            for key in self._failed_at:
                size += len(key.encode())
                if size > STORED_BYTES_MAX:
                    break
                keys.append(key)
            return SuspectKeys(
                keys=keys,
                has_more_keys=len(keys) < len(self._failed_at),
                crashed_in=crashed_in,
                crashed_until=self._crashed_until if crashed_in else 0.0,
                needs_comparison=self.needs_comparison,
            )
