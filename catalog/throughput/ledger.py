"""The ledger, which divides each table's throughput among the routers. `meters.py` is the routers' side.

About once a second each router reports what it used and what it has left, and receives its share: its recent
demand, throttled requests included, and an even part of the unclaimed rest. Units are only moved, from one router
to the pool and from there to another one. But a router that needs units which others still hold gets them at once,
before they are returned: its debt and a second's worth, at most half of what the others hold. If they use theirs in
that second too, the excess passes beyond the limit and is paid back.

The ledger knows tables only from the routers' reports, and stores nothing. A new ledger learns the shares within a
second; until then it may give away units that a router holds, so that some tables exceed their limit for that
second.

A router that does not report for `SILENCE_S` is presumed dead, and others get its share and its remaining units.
If it is merely cut off from the ledger, it keeps using both, so that all routers together may use at most twice the
limit. When it is back, that excess is deducted.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final

import msgspec

from catalog.throughput.allowances import grown
from catalog.throughput.meters import ADVANCE_S, RETURNED, SOON_S, Portion, Use

SILENCE_S: Final = 2.5
"""The time without a report after which a router loses its share."""
FORGOTTEN_S: Final = 600.0
"""The time after which a silent router is forgotten."""
RESTS_MAX: Final = 8
"""The number of consecutive reports without demand after which a router gives up its share."""
ACCOUNTS_MAX: Final = 20_000
"""The number of accounts above which unused ones are dropped. They count as unused from then on."""
INTERVAL_MIN_S: Final = 0.05
"""The shortest interval from which a rate is computed."""


@dataclass(slots=True)
class _Holder:
    """A router's part of an account, as of its last report.

    Attributes:
        at: The time of that report.
        number: The number of that report.
        share: The share that it was granted.
        level: The units that it had left, including `change`.
        change: The units that it was given then; negative if units were taken.
        used_s: Units per second that it used.
        wanted_s: Units per second that it used or was refused.
        rests: The number of consecutive reports without demand.
        lost: The units that it had left when it was presumed dead; None while it is alive.
    """

    at: float
    number: int = 0
    share: float = 0.0
    level: float = 0.0
    change: float = 0.0
    used_s: float = 0.0
    wanted_s: float = 0.0
    rests: int = 0
    lost: float | None = None

    def end(self) -> float:
        """Presume the router dead, and return the units that it had left."""
        self.lost = max(self.level - self.used_s, 0.0)  # (it has used some since)
        self.share = self.level = self.used_s = self.wanted_s = 0.0
        return self.lost


@dataclass(slots=True)
class _Sums:
    """Sums over holders, so that a report costs the same however many routers there are.

    Attributes:
        share, level, used_s, wanted_s: The sums of the holders' figures of these names.
        held: The sum of the levels above zero.
        wanting: How many holders have demand.
    """

    share: float = 0.0
    level: float = 0.0
    used_s: float = 0.0
    wanted_s: float = 0.0
    held: float = 0.0
    wanting: int = 0

    def add(self, holder: _Holder, sign: int = 1) -> None:
        """Count a holder in, or out if `sign` is -1."""
        self.share += sign * holder.share
        self.level += sign * holder.level
        self.used_s += sign * holder.used_s
        if holder.level > 0:
            self.held += sign * holder.level
        if holder.wanted_s:
            self.wanted_s += sign * holder.wanted_s
            self.wanting += sign


@dataclass(slots=True)
class _Account:
    """The ledger's account of the reads, or the writes, of a table or an index.

    Attributes:
        version: The version of the table's row that `rate`, `ceiling` and `depth_s` come from.
        limit: Units per second, now.
        pool: Units that no router has; below zero: the overdraft.
        filled_at: When `pool` was last brought up to date.
        holders: Each router's part.
        sums: The sums over `holders`.
        oldest_at: No living holder's last report is older than this.
        used: Units used, ever.
        refused: Requests refused, ever.
    """

    version: int
    rate: float
    ceiling: float
    depth_s: float
    limit: float
    pool: float
    filled_at: float
    holders: dict[str, _Holder] = field(default_factory=dict)
    sums: _Sums = field(default_factory=_Sums)
    oldest_at: float = -inf
    used: float = 0.0
    refused: int = 0

    def learn(self, use: Use) -> None:
        """Adopt the limits that a router reports, if they come from a newer version of the table's row."""
        if use.version > self.version:
            grows = use.ceiling > use.rate and self.ceiling > self.rate
            self.limit = min(max(use.rate, self.limit if grows else 0.0), use.ceiling)
            self.version, self.rate = use.version, use.rate
            self.ceiling, self.depth_s = use.ceiling, use.depth_s

    def fill(self, now: float) -> None:
        """Refill the pool for the time that has passed."""
        passed_s = now - self.filled_at
        self.filled_at = now
        if now - self.oldest_at > SILENCE_S:
            self._end_silent(now)
        sums = self.sums
        if self.ceiling > self.limit:
            self.limit = grown(self.limit, self.ceiling, sums.used_s, passed_s)
        gained = self.pool + max(1.0 - sums.share, 0.0) * self.limit * passed_s
        self.pool = min(gained, max(self.limit * self.depth_s - sums.held, 0.0))

    def _end_silent(self, now: float) -> None:
        """End the holders that are silent, and add up the rest anew, so that errors of rounding do not last."""
        self.sums, self.oldest_at = _Sums(), now
        for name, holder in list(self.holders.items()):
            if now - holder.at > SILENCE_S and holder.lost is None:
                self.pool += holder.end()
            elif now - holder.at > FORGOTTEN_S:
                del self.holders[name]
            if holder.lost is None:
                self.sums.add(holder)
                self.oldest_at = min(self.oldest_at, holder.at)

    def give(self, router: str, number: int, last_answered: int, use: Use, now: float) -> Portion:
        """Process a router's report, and return its portion."""
        holder = self.holders.get(router)
        if holder is None:
            holder = self.holders[router] = _Holder(now - SOON_S)  # (it has just begun)
        elif holder.lost is not None:
            self.pool -= holder.lost
            holder.lost = None
        if len(self.holders) == 1:
            self.sums = _Sums()
        else:
            self.sums.add(holder, -1)
        others = self.sums
        if holder.number and holder.number != last_answered:
            self.pool += holder.change  # the last answer never reached it
            holder.level -= holder.change
        if holder.number != number:
            self.used += use.used
            self.refused += use.refused
            passed_s = max(now - holder.at, INTERVAL_MIN_S)
            holder.used_s = use.used / passed_s
            wanted_s = max(use.used + use.refused, float(use.is_wanted)) / passed_s
            # Average with the previous demand, so that a short pause does not cost the share.
            holder.wanted_s = max(wanted_s, (wanted_s + holder.wanted_s) / 2)
            holder.rests = 0 if use.is_wanted else holder.rests + 1
            if holder.rests == RESTS_MAX:
                holder.wanted_s = 0.0
            holder.at = now
        holder.number = number
        self.oldest_at = min(self.oldest_at, holder.at)

        fair = self._fair(holder, others)
        holder.share = min(fair, max(1.0 - others.share, 0.0))
        left = self.pool + use.level + others.level
        change = fair * left - use.level
        if fair:
            # Other routers return their excess with their next report. A router that needs some of it now gets it
            # at once: its debt, and a second's worth.
            needed = max(-use.level, 0.0) + fair * self.limit * ADVANCE_S
            change = min(change, max(self.pool, 0.0, min(others.held / 2, needed)))
        self.pool -= change
        holder.change = change
        holder.level = use.level + change
        if not fair:
            del self.holders[router]
            return Portion(self.limit, RETURNED, change)
        self.sums.add(holder)
        return Portion(self.limit, holder.share, change)

    def _fair(self, holder: _Holder, others: _Sums) -> float:
        """Return a router's fair share: its demand, plus an even part of what no router wants.

        The rest is split evenly because present demand says little about the next moment's.
        """
        if not holder.wanted_s:
            return 0.0
        wanted_s = holder.wanted_s + (max(others.wanted_s, 0.0) if others.wanting else 0.0)
        spare_s = max(self.limit - wanted_s, 0.0)
        return (holder.wanted_s + spare_s / (others.wanting + 1)) / (wanted_s + spare_s)


class Usage(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """The ledger's figures for the reads, or the writes, of a table or an index.

    Attributes:
        table_id, index, is_write: Identify the account.
        limit: Units per second that it may have now.
        left: Units that were not used and may be.
        used_s: Units per second that are used.
        used: Units since this ledger began.
        refused: Requests refused since then.
    """

    table_id: int
    index: int
    is_write: bool
    limit: float
    left: float
    used_s: float
    used: float
    refused: int


class Ledger:
    """The accounts of all tables. One that no router reported counts as unused since the ledger or table began."""

    def __init__(self, now: float) -> None:
        """Create an empty ledger. `now` is in monotonic seconds, as in all calls."""
        self._began = now
        self._accounts: dict[tuple[int, int, bool], _Account] = {}

    def take(
        self, router: str, number: int, last_answered: int, uses: Sequence[Use], now: float
    ) -> list[Portion]:
        """Process a router's report, and return its portion for each entry of `uses`.

        Args:
            router: The router's unique name.
            number: The report's sequence number. A repeated report has the same one.
            last_answered: The number of the last report whose answer the router received.
            uses: What it uses.
            now: Monotonic seconds.
        """
        portions = []
        for use in uses:
            account = self._account(use, now)
            account.learn(use)
            account.fill(now)
            portions.append(account.give(router, number, last_answered, use, now))
        return portions

    def _account(self, use: Use, now: float) -> _Account:
        key = use.table_id, use.index, use.is_write
        account = self._accounts.get(key)
        if account is None:
            if len(self._accounts) >= ACCOUNTS_MAX:
                self._forget_unused()
            limit = min(max(use.rate, use.limit), use.ceiling)
            # A router that already has a share also has its remaining units. A new table has a second's worth.
            unused_s = max(min(now - self._began, use.age_s, use.depth_s), ADVANCE_S)
            unused_s = 0.0 if use.share else unused_s
            account = self._accounts[key] = _Account(
                use.version, use.rate, use.ceiling, use.depth_s, limit, limit * unused_s, now
            )
        return account

    def _forget_unused(self) -> None:
        for key in [key for key, account in self._accounts.items() if not account.holders]:
            del self._accounts[key]

    def usage(self, now: float) -> Iterator[Usage]:
        """What is known of everything that was used since this ledger began."""
        for (table_id, index, is_write), account in self._accounts.items():
            account.fill(now)
            holders = account.holders.values()
            yield Usage(
                table_id,
                index,
                is_write,
                account.limit,
                account.pool + sum(holder.level for holder in holders),
                sum(holder.used_s for holder in holders),
                account.used,
                account.refused,
            )
