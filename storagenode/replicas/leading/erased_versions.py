"""What a leader does with the versions that an exact erasure hides: it acts as if they had never been written.

A region that has not heard of an erasure can update an erased item after another region has used its key again.
That update is the newer version, and so a deletion just above it would take the later write with it. Instead:

    drop      an erased version that arrives is not stored, and leaves no tombstone
    wait      one whose region's cut is unknown is refused for now
    retract   a stored one from after the request gets a tombstone below all later writes, which a repair brings

Every region sweeps its own replica, so none needs another's deletions.
"""

from collections.abc import Sequence
from typing import Final

from datamodel.items.erased_keys import ErasureRule
from proto.wire.region_messages import Version
from storagenode.replicas.versions import RETRACTED

REMEMBERED_MAX: Final = 1_000
"""Maximum dropped and retracted versions that a leader remembers. The oldest are forgotten."""
REMEMBERED_US: Final = 120_000_000
"""How long it remembers one. No call between regions is under way for so long."""


def must_wait(version: Version, erasures: Sequence[ErasureRule]) -> bool:
    """Whether an arriving version may yet turn out to be erased, and the sweep may have passed its key."""
    return any(each.is_exact and each.has_own_cut and each.hides(version) for each in erasures)


class ErasedVersions:
    """The versions that no tombstone keeps out. A late copy of a call can bring one after its erasure has ended."""

    def __init__(self) -> None:
        self.now_us = 0
        self._remembered: dict[tuple[bytes, int], int] = {}  # by key and time stamp: until when

    def drops(self, key: bytes, version: Version, erasures: Sequence[ErasureRule]) -> bool:
        """Whether an arriving version is known to be erased. `erasures` are those with its partition key."""
        if erasures and any(each.is_exact and each.takes(version) for each in erasures):
            self._remember(key, version)
        return self._remembered.get((key, version[0]), 0) > self.now_us

    def retraction(
        self, key: bytes, stored: Version, erasures: Sequence[ErasureRule]
    ) -> Version | None:
        """Return the tombstone that retracts a stored version; None if it needs the one just above it."""
        hiding = [each for each in erasures if each.is_exact and each.hides(stored)]
        first_us = max((each.first_cut_us for each in hiding), default=stored[0])
        # The other regions have no rule against a version that has left this one after a restore.
        has_escaped = not stored[1] and any(0 < each.escaped_us < stored[0] for each in hiding)
        if stored[0] <= first_us or has_escaped:
            return None
        # An own version that another region still has after a restore is a later write, and must come back.
        if stored[1] and any(each.takes(stored) for each in hiding):
            self._remember(key, stored)
        return first_us, RETRACTED

    def _remember(self, key: bytes, version: Version) -> None:
        self._remembered[key, version[0]] = self.now_us + REMEMBERED_US
        if len(self._remembered) > REMEMBERED_MAX:
            del self._remembered[next(iter(self._remembered))]
