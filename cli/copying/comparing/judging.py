"""Decides about suspects, the keys whose items did not match, from further looks at both tables. Pure.

A look reads every open key strongly on both sides. A round is a series of looks that spans the lag. Within one
round:

- A key is *equal* as soon as both sides have shown the same item, or none, in any two looks. So an item that is
  written all the time is found equal when the target shows a version that the source has shown.
- A key *differs* if neither side has changed in any look, and the lag has passed. Then every write that the first
  look saw at the source should have arrived.
- Any other key is *changing*, and goes into the next round.

Reads cannot show a change that is undone before the next read. An item that flips between two versions could thus
seem to stand still on both sides. So a round goes on until its last looks have shown no change.
"""

import math
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

from cli.copying.comparing.results import Kind

CHEAP_UNITS_MAX: Final = 2000
"""A look is cheap up to this many read units, for which AWS charges a fortieth of a cent. Others are kept few."""
CHEAP_UNITS_MIN: Final = 20
"""A look at a few keys is cheap at any pace."""
LOOKS_MAX: Final = 100
"""The most looks before the lag has passed, and again after it. They take some seconds, about the usual lag."""
QUIET_LOOKS_CHEAP: Final = 20
"""Looks without a change that end a round. An item that flips at random escapes once in 4 ** 20 times."""
QUIET_LOOKS_MIN: Final = 2
"""The same where looks are not cheap. These come after the lag, so that each side is read after the other once."""


class Seen(NamedTuple):
    """An item as one look saw it on one side.

    Attributes:
        is_expired: Whether time to live deletes it on both sides.
        units: The read units that it costs.
    """

    digest: bytes
    is_expired: bool = False
    units: int = 1


_ABSENT: Final = Seen(b"")
_Versions: TypeAlias = tuple[bytes, ...]
"""The digests that one side has shown for a key. An empty one stands for no item."""


class Round:
    """One round of looks at a group of suspects.

    Attributes:
        settled: The keys that need no further look: `Kind.EQUAL` or `Kind.EXPIRED`.
    """

    def __init__(self, keys: Iterable[bytes], units_per_s: float = math.inf) -> None:
        """Begin a round. Where reads are paced at `units_per_s`, a look of over a second is not cheap."""
        self._cheap_units = max(CHEAP_UNITS_MIN, min(CHEAP_UNITS_MAX, units_per_s))
        self.settled: dict[bytes, Kind] = {}
        self._open: dict[bytes, tuple[_Versions, _Versions]] = dict.fromkeys(keys, ((), ()))
        self._units = 0
        self._looks_before = self._looks_after = self._quiet_looks = 0

    @property
    def open_keys(self) -> list[bytes]:
        """The keys that the next look reads."""
        return list(self._open)

    @property
    def has_still_keys(self) -> bool:
        """Whether some open key has not changed on either side, and so may be called different."""
        return any(_kind(*versions) is not Kind.CHANGING for versions in self._open.values())

    @property
    def is_cheap(self) -> bool:
        """Whether the next look costs little."""
        return self._units <= self._cheap_units

    @property
    def wants_look_within_lag(self) -> bool:
        """Whether a look is worth its cost although the lag has not passed."""
        return self.is_cheap and self._looks_before < LOOKS_MAX

    @property
    def is_over(self) -> bool:
        """Whether `outcomes` may be believed."""
        quiet_enough = QUIET_LOOKS_CHEAP if self.is_cheap else QUIET_LOOKS_MIN
        is_calm = self._quiet_looks >= quiet_enough or self._looks_after >= LOOKS_MAX
        return not self._open or (self._looks_after >= QUIET_LOOKS_MIN and is_calm)

    def note(
        self, source: Mapping[bytes, Seen], target: Mapping[bytes, Seen], *, is_after_lag: bool
    ) -> None:
        """Take a look: the items that each side has for the open keys. `is_after_lag` holds for its start."""
        has_changed, self._units = False, 0
        for key, (sources, targets) in list(self._open.items()):
            left, right = source.get(key, _ABSENT), target.get(key, _ABSENT)
            stood_still = len(sources) <= 1 and len(targets) <= 1
            sources, targets = _with(sources, left.digest), _with(targets, right.digest)
            if left.digest in targets or right.digest in sources:
                self.settled[key] = Kind.EQUAL
            elif _ABSENT in (left, right) and (left.is_expired or right.is_expired):
                self.settled[key] = Kind.EXPIRED
            else:
                self._open[key] = sources, targets
                self._units += left.units + right.units
                has_changed |= stood_still and len(sources) + len(targets) > 2
                continue
            del self._open[key]
            has_changed = True
        self._quiet_looks = 0 if has_changed else self._quiet_looks + 1
        self._looks_after += is_after_lag
        self._looks_before += not is_after_lag

    def outcomes(self) -> dict[bytes, Kind]:
        """Return what the looks so far say about each key."""
        return self.settled | {key: _kind(*versions) for key, versions in self._open.items()}


def _with(versions: _Versions, digest: bytes) -> _Versions:
    return versions if digest in versions else (*versions, digest)


def _kind(sources: _Versions, targets: _Versions) -> Kind:
    assert sources, "a round begins with a look"
    if len(sources) > 1 or len(targets) > 1:
        return Kind.CHANGING
    if not targets[0]:
        return Kind.MISSING
    return Kind.DIFFERS if sources[0] else Kind.EXTRA
