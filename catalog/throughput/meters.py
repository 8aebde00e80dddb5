"""A router's side of sharing throughput: its meters, its reports, and the portions that it receives.

About once a second the router reports to the ledger (`catalog.throughput.ledger`) what it used and what
is left, and receives its share of each table's throughput. In between, and while the ledger is unreachable, its
meters refill at that share. Without a share yet, it uses at most a second's worth in advance, and pays that back
from what it is given.
"""

from collections.abc import Sequence
from typing import Final

import msgspec

from catalog.throughput.allowances import Allowance
from catalog.throughput.marks import Mark

ADVANCE_S: Final = 1.0
"""The seconds' worth of units that a router may use before the ledger's first answer."""
SOON_S: Final = 0.02
"""The delay before reporting a meter's first request, or a throttled request, to the ledger."""
REPORT_S: Final = 1.0
"""The usual interval between reports to the ledger."""
ASK_AGAIN_S: Final = 0.2
"""The minimum interval between reports to the ledger."""

CLOSED: Final = float("-inf")
RETURNED: Final = -1.0


class Use(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A router's report on the reads or the writes of one table or index.

    Attributes:
        table_id: The table.
        index: Number of the global index; 0: the table itself.
        is_write: Whether writes are meant.
        version: The sum of the versions of the table's row and of the quotas, which give the next three fields.
            The highest one wins.
        rate: See `Allowance`.
        ceiling: See `Allowance`.
        depth_s: See `Allowance`.
        age_s: How old the table is.
        limit: What the router knows of the limit of all; 0: nothing yet.
        share: Which part of that it has.
        level: What is left of what it was given.
        used: Units since the last report.
        refused: Requests since then that were throttled.
        is_wanted: Whether anybody asked for it since then.
    """

    table_id: int
    index: int
    is_write: bool
    version: int
    rate: float
    ceiling: float
    depth_s: float
    age_s: float
    limit: float
    share: float
    level: float
    used: float
    refused: int
    is_wanted: bool = True


class Portion(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """The ledger's answer to one `Use`. Portions come in the order of the report.

    Attributes:
        limit: Units per second that all routers may have together.
        share: Which part of that it may have; 0: none yet; `RETURNED`: it gave its share back and has nothing left.
        change: Units to add to what it has left; below zero: to give up.
    """

    limit: float
    share: float
    change: float


class Meter(Mark):
    """One router's counter of the reads or the writes of a table or index, with its share of their limit.

    It is closed until it is used (`stop` is below everything), and again when it has not been for a while.

    Attributes:
        table_id: The table; another one of the same name begins anew.
        index: Number of the global index; 0: the table itself.
        is_write: Whether writes are meant.
        allowance: What the table's row allows.
        used: Units so far, ever.
        refused: Requests that came when there was nothing left, ever.
        limit: What all routers together may have per second.
        share: Which part of that this one may have.
    """

    __slots__ = (
        "_created_s",
        "_is_new",
        "_lent",
        "_owes_until",
        "_told_refused",
        "_told_used",
        "_version",
        "allowance",
        "index",
        "is_write",
        "limit",
        "refused",
        "share",
        "table_id",
        "used",
    )

    def __init__(self, index: int, *, is_write: bool) -> None:
        """Create a closed meter that allows nothing."""
        super().__init__(0.0, 0.0, 0.0)
        self.stop = CLOSED
        self.table_id = -1
        self.index = index
        self.is_write = is_write
        self.allowance = Allowance(0.0, 0.0, 0.0)
        self.used = 0.0
        self.refused = 0
        self.limit = 0.0
        self.share = 0.0
        self._created_s = 0.0
        self._version = -1
        self._is_new = False  # opened since the last report
        self._lent = 0.0  # taken in advance, before anything was given
        self._owes_until = 0.0  # the ledger has a debt of ours, and nothing is to be had in advance
        self._told_used = 0.0
        self._told_refused = 0

    @property
    def is_open(self) -> bool:
        """Whether the meter is in use."""
        return self.stop != CLOSED

    @property
    def level(self) -> float:
        """The units left while the meter is open; negative when it is overdrawn."""
        return self.stop - self.used - self._lent

    def allow(self, allowance: Allowance, table_id: int, version: int, created_s: float) -> None:
        """Follow the table's row.

        Args:
            allowance: What it allows.
            table_id: The table's id.
            version: See `Use`.
            created_s: When the table was made, unix seconds.
        """
        if table_id != self.table_id:
            self.table_id, self._created_s = table_id, created_s
            self.stop, self.limit, self._owes_until = CLOSED, 0.0, 0.0
        elif version <= self._version:
            return
        elif allowance != self.allowance and self.limit:
            has_grown = allowance.is_on_demand and self.allowance.is_on_demand
            limit = max(allowance.rate, self.limit if has_grown else 0.0)
            self._set(min(limit, allowance.ceiling), self.share, allowance)
        self.allowance = allowance
        self._version = version

    def _set(self, limit: float, share: float, allowance: Allowance) -> None:
        self.limit = limit
        self.share = share
        self.rate = limit * share
        self.depth = self.rate * allowance.depth_s

    def open(self, now: float) -> None:
        """Open the meter with an advance of units."""
        self._set(self.limit or self.allowance.rate, 0.0, self.allowance)
        self.stop = self._told_used  # (what was under way when it was closed is still to be paid)
        self.filled_at = now
        self._is_new = True
        if now >= self._owes_until:
            self._lend()

    def want(self) -> None:
        """Ask for a share with the next report, even if nothing is used until then."""
        self._is_new = True

    def _lend(self) -> None:
        self._lent = self.limit * ADVANCE_S
        self.stop += self._lent

    def tell(self, now: float, unix_s: float) -> Use:
        """Return this meter's report to the ledger."""
        self.fill(self.used, now)
        allowance = self.allowance
        use = Use(
            self.table_id,
            self.index,
            self.is_write,
            self._version,
            allowance.rate,
            allowance.ceiling,
            allowance.depth_s,
            max(unix_s - self._created_s, 0.0),
            self.limit,
            self.share,
            self.level,
            self.used - self._told_used,
            self.refused - self._told_refused,
            self._is_new or self.used > self._told_used or self.refused > self._told_refused,
        )
        self._is_new = False
        self._told_used = self.used
        self._told_refused = self.refused
        return use

    def take(self, portion: Portion, now: float) -> bool:
        """Apply the ledger's answer, and return whether the meter stays open."""
        self.fill(self.used, now)
        self.stop += portion.change - self._lent
        self._lent = 0.0
        self._set(portion.limit, max(portion.share, 0.0), self.allowance)
        is_used = self.used > self._told_used or self.refused > self._told_refused
        if portion.share == RETURNED and not is_used:
            self.stop = CLOSED
            # A returned portion names what was overdrawn.
            self._owes_until = now + portion.change / max(portion.limit, 1.0)
            return False
        if portion.share <= 0:
            self._lend()
        return True

    def go_on_alone(self, now: float) -> None:
        """Continue without the ledger's answer, taking what was never granted."""
        if not self.share:
            self.fill(self.used, now)
            # Drop the advance too: a router with little demand meanwhile would have nothing left after repaying it.
            self._lent = 0.0
            self._set(self.limit, 1.0, self.allowance)

    def forgive(self) -> None:
        """Cancel the overdraft because throttling is off, so that later requests do not pay for it."""
        self.stop = max(self.stop, self.used + self._lent - self.rate)


class Meters:
    """All open meters of a router.

    Attributes:
        number: The number of the last report to the ledger.
        last_answered: The number of the last report that the ledger answered.
    """

    def __init__(self) -> None:
        self.number = 0
        self.last_answered = 0
        self._open: dict[Meter, None] = {}
        self._told: list[tuple[Meter, int]] = []

    def __len__(self) -> int:
        return len(self._open)

    def want(self, meter: Meter, now: float) -> None:
        """Open a meter if it is closed, and ask for its share with the next report."""
        if not meter.is_open:
            meter.open(now)
            self._open[meter] = None
        meter.want()

    def skip(self, seconds: float, now: float) -> None:
        """Fill the open meters as if `seconds` more had passed without a request."""
        for meter in self._open:
            meter.filled_at -= seconds
            meter.fill(meter.used, now)

    def admits(self, meter: Meter, now: float) -> bool:
        """Whether a meter has units left, counting refusals. Call it when `used < stop` does not hold."""
        if not meter.is_open:
            meter.open(now)
            self._open[meter] = None
        if meter.fill(meter.used, now):
            return True
        meter.refused += 1
        return False

    def tell(self, now: float, unix_s: float) -> list[Use]:
        """Return the next report to the ledger."""
        self.number += 1
        for meter in [meter for meter in self._open if not meter.is_open]:
            del self._open[meter]  # its table has gone
        self._told = [(meter, meter.table_id) for meter in self._open]
        return [meter.tell(now, unix_s) for meter in self._open]

    def take(self, portions: Sequence[Portion], now: float) -> None:
        """Apply the ledger's answer to the last report."""
        self.last_answered = self.number
        for (meter, table_id), portion in zip(self._told, portions, strict=True):
            if meter.table_id == table_id and not meter.take(portion, now):
                self._open.pop(meter, None)

    def go_on_alone(self, now: float) -> None:
        """The ledger did not answer: see `Meter.go_on_alone`."""
        for meter, _ in self._told:
            meter.go_on_alone(now)

    def forgive(self) -> None:
        """See `Meter.forgive`."""
        for meter in self._open:
            meter.forgive()
