"""What a table or an index may have per second, by its description.

Provisioned: what it was given, and what it left unused in the last 300 s. On demand: its warm throughput (twice the
highest use so far, and 12,000 read and 4,000 write units at least), which grows with use: it doubles in half an
hour at most. Never more than its OnDemandThroughput says, or the quota of a table.

Sources: the developer guide, "Burst capacity", "On-demand capacity mode" ("if you need more than double your
previous peak within 30 minutes ..."), "Maximum throughput for on-demand tables", "Quotas".
"""

from dataclasses import dataclass
from typing import Final

from catalog.tables.table_descriptions import (
    ON_DEMAND_WARM_READ_UNITS,
    ON_DEMAND_WARM_WRITE_UNITS,
    BillingMode,
    Provisioned,
)

BURST_S: Final = 300.0
"""The seconds of unused provisioned capacity that are kept as burst capacity."""
ON_DEMAND_BURST_S: Final = 1.0
"""The seconds of burst capacity on demand: a second's units may all be used at any moment of it."""
RAMP_S: Final = 1800.0
"""The time in which the limit of an on-demand table can at most double."""
HEADROOM: Final = 2.0
"""The multiple of its previous peak that an on-demand table may use at once."""


@dataclass(frozen=True, slots=True)
class Allowance:
    """The read or write limit of a table or an index.

    Attributes:
        rate: The initial limit in units per second.
        ceiling: The rate up to which the limit grows with use. If it is not above `rate`, the limit is fixed.
        depth_s: The seconds of unused capacity that may be used later.
        is_on_demand: Whether the table is on demand.
        is_capped: Whether `ceiling` is the owner's own limit.
    """

    rate: float
    ceiling: float
    depth_s: float
    is_on_demand: bool = False
    is_capped: bool = False


def allowances(
    of: Provisioned, mode: BillingMode, ceilings: tuple[int, int]
) -> tuple[Allowance, Allowance]:
    """Return the read and the write allowance of a table or an index.

    Args:
        of: The table or the index.
        mode: The table's billing mode.
        ceilings: The read and write units that the quotas allow on demand, where no maximum is set.
    """
    if mode == "PROVISIONED":
        reads, writes = float(of.read_units), float(of.write_units)
        return Allowance(reads, reads, BURST_S), Allowance(writes, writes, BURST_S)
    return (
        _on_demand(
            max(of.warm_read_units, ON_DEMAND_WARM_READ_UNITS), of.max_read_units, ceilings[0]
        ),
        _on_demand(
            max(of.warm_write_units, ON_DEMAND_WARM_WRITE_UNITS), of.max_write_units, ceilings[1]
        ),
    )


def _on_demand(warm: int, own_limit: int | None, ceiling: int) -> Allowance:
    if own_limit is not None:
        return Allowance(
            min(float(warm), own_limit),
            own_limit,
            ON_DEMAND_BURST_S,
            is_on_demand=True,
            is_capped=True,
        )
    return Allowance(min(warm, ceiling), ceiling, ON_DEMAND_BURST_S, is_on_demand=True)


def grown(limit: float, ceiling: float, used: float, passed_s: float) -> float:
    """The limit of a table on demand after it was used for a while.

    Args:
        limit: Before that, units per second.
        ceiling: The most that it may become.
        used: Units per second that were used meanwhile.
        passed_s: The duration of that use.
    """
    wanted = min(HEADROOM * used, ceiling)
    if wanted <= limit:
        return limit
    growth: float = 2.0 ** (passed_s / RAMP_S)
    return min(wanted, limit * growth)
