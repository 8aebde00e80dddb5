"""Reads suspects again on both sides, round after round, until `judging.py` can tell what they are."""

from collections.abc import Sequence
from typing import Final, TypeAlias

from cli.base.failures import Stopped
from cli.client.scanning import in_parallel
from cli.copying.comparing.canonical import digest_of
from cli.copying.comparing.judging import Round, Seen
from cli.copying.comparing.lags import Behind, Lag
from cli.copying.comparing.reading import BATCH_KEYS, Table
from cli.copying.comparing.results import Kind
from datamodel.items.items import Item
from datamodel.items.time_to_live import expired_range, expiry_of

ROUNDS_MAX: Final = 4
"""A key that has changed in so many rounds stays undecided. Each round takes the lag, and a little more."""
PAUSE_S_MAX: Final = 0.05
"""The longest pause between two looks. Its length is random, so that no writer's rhythm can match it."""

Expiry: TypeAlias = tuple[str, str]
"""The attributes of the source's and of the target's time to live; empty where that is off."""


class Examiner:
    """Settles groups of suspects. Its methods raise `CommandFailed` or `Stopped`."""

    def __init__(
        self,
        tables: tuple[Table, Table],
        lag: Lag | None,
        expiries: tuple[Expiry, Expiry],
        parallel: int,
    ) -> None:
        """Create it.

        Args:
            tables: The source and the target.
            lag: Tells when writes have arrived. With None nobody writes, so the first look decides.
            expiries: What excuses an item that only the source has, and one that only the target has.
            parallel: The number of reads at a time on each side.
        """
        self._tables = tables
        self._lag = lag
        self._expiries = expiries
        self._parallel = parallel
        self._timing = tables[0].endpoint.timing

    def examine(self, keys: Sequence[bytes]) -> dict[bytes, Kind]:
        """Return what each of the distinct keys is."""
        kinds: dict[bytes, Kind] = {}
        for _ in range(ROUNDS_MAX):
            kinds |= self._round(keys)
            keys = [key for key in keys if kinds[key] is Kind.CHANGING]
        return kinds

    def _round(self, keys: Sequence[bytes]) -> dict[bytes, Kind]:
        pace = self._tables[0].pace
        looks = Round(keys, min(pace.rate, pace.units))
        self._look(looks, is_after_lag=False)
        if self._lag is None or looks.is_over:
            return looks.outcomes()
        self._lag.begin()
        is_after_lag = False
        while not looks.is_over:
            pause_s = self._timing.uniform(0, PAUSE_S_MAX)
            if self._timing.wait(self._tables[0].endpoint.stop, pause_s):
                raise Stopped
            try:
                is_after_lag = is_after_lag or self._lag.has_passed(
                    is_decisive=looks.has_still_keys
                )
            except Behind:
                return looks.settled | dict.fromkeys(looks.open_keys, Kind.LAGGING)
            if is_after_lag or looks.wants_look_within_lag:
                self._look(looks, is_after_lag=is_after_lag)
        return looks.outcomes()

    def _look(self, looks: Round, *, is_after_lag: bool) -> None:
        keys = looks.open_keys
        seen: tuple[dict[bytes, Seen], dict[bytes, Seen]] = {}, {}

        size = min(BATCH_KEYS, self._tables[0].pace.page_items(self._parallel))

        def read(first: int) -> None:
            for table, found, expiry in zip(self._tables, seen, self._expiries, strict=True):
                for key, item, units in table.get(keys[first : first + size]):
                    found[key] = Seen(digest_of(item), self._is_expired(item, expiry), units)

        endpoints = [each.endpoint for each in self._tables]
        in_parallel(read, range(0, len(keys), size), self._parallel, endpoints)
        looks.note(*seen, is_after_lag=is_after_lag)

    def _is_expired(self, item: Item, expiry: Expiry) -> bool:
        """Return whether both tables delete the item by themselves. Only then is it no loss if one has done so."""
        first, last = expired_range(int(self._timing.now_s()))
        return all(name and first <= expiry_of(item, name) <= last for name in expiry)
