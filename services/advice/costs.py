"""What a table's usage would have cost on AWS, under each plan and in each table class."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from math import fsum
from typing import Final

from services.advice.prices import ClassPrices, Price, PriceList, ReservedPrices, Unsure, amount
from services.advice.usage import Held, SideUsage, TableUsage

STANDARD: Final = "STANDARD"
INFREQUENT_ACCESS: Final = "STANDARD_INFREQUENT_ACCESS"
MONTH_HOURS: Final = 730
YEAR_HOURS: Final = 12 * MONTH_HOURS
ITEM_OVERHEAD_BYTES: Final = 100
"""The bytes that AWS bills for each item in addition to its size."""

LEFT_OUT: Final = (
    "streams, backups, exports, other regions, data transfer, taxes, savings plans and the free tier",
    "requests that this cluster throttled, and peaks that last less than a minute",
    "the minutes that AWS takes to scale: the replay scales at once",
    "rounding: fixed capacity comes in whole units, and reserved capacity in hundreds for the whole account",
    "growth: storage is priced at its present size",
)


class Plan(StrEnum):
    """How throughput is paid for. Reserved capacity lies under auto scaling."""

    PRESENT = "present"
    ON_DEMAND = "on_demand"
    PROVISIONED = "provisioned"
    AUTO_SCALING = "auto_scaling"
    RESERVED_1_YEAR = "reserved_1_year"
    RESERVED_3_YEARS = "reserved_3_years"


@dataclass(frozen=True, slots=True)
class Cost:
    """The cost of a table and its indexes over its span, in the currency of the price list.

    Attributes:
        plan, table_class: What is priced.
        reads, writes, storage: The parts of the bill.
        throttled_minutes: The number of minutes in which some request would have been throttled.
        is_unsure: Whether it includes an unconfirmed price.
    """

    plan: Plan
    table_class: str
    reads: float
    writes: float
    storage: float
    throttled_minutes: int
    is_unsure: bool

    @property
    def throughput(self) -> float:
        """The cost of reads and writes together."""
        return self.reads + self.writes

    @property
    def total(self) -> float:
        """The cost of reads, writes and storage together."""
        return self.throughput + self.storage


def class_of(usage: TableUsage) -> str:
    """The class that the table has."""
    return usage.table.table_class or STANDARD


def other_class(table_class: str) -> str:
    """Return the other of the two table classes."""
    return INFREQUENT_ACCESS if table_class == STANDARD else STANDARD


def class_prices(prices: PriceList, table_class: str) -> ClassPrices:
    """Return the prices of one table class."""
    return prices.standard if table_class == STANDARD else prices.infrequent_access


def table_costs(usage: TableUsage, prices: PriceList) -> list[Cost]:
    """Price every plan in the table's class, then in the other. Only the standard class has reserved capacity."""
    own = class_of(usage)
    return [
        _cost(usage, plan, table_class, prices)
        for table_class in (own, other_class(own))
        for plan in Plan
        if plan not in _YEARS or (table_class == STANDARD and _term(plan, prices) is not None)
    ]


_YEARS: Final = {Plan.RESERVED_1_YEAR: 1, Plan.RESERVED_3_YEARS: 3}


def _term(plan: Plan, prices: PriceList) -> ReservedPrices | None:
    return prices.reserved_1_year if plan is Plan.RESERVED_1_YEAR else prices.reserved_3_years


def _cost(usage: TableUsage, plan: Plan, table_class: str, prices: PriceList) -> Cost:
    of_class, hours = class_prices(prices, table_class), usage.span.minutes / 60
    reads: list[tuple[float, Price]] = []
    writes: list[tuple[float, Price]] = []
    throttled: set[int] = set()
    for part in usage.parts:
        for side, is_write in ((part.reads, False), (part.writes, True)):
            held, lines = _held(side, plan, hours), writes if is_write else reads
            if held is None:
                price = (
                    of_class.million_write_requests if is_write else of_class.million_read_requests
                )
                lines.append((side.consumed / 1e6, price))
                continue
            throttled.update(held.throttled)
            price = of_class.write_unit_hour if is_write else of_class.read_unit_hour
            lines.append((held.unit_hours, price))
            if plan in _YEARS and (term := _term(plan, prices)) is not None:
                lines += _reserved(side.reserved_units * hours, term, _YEARS[plan], is_write)
    stored_gb = (usage.size_bytes + usage.item_count * ITEM_OVERHEAD_BYTES) / 2**30
    storage = (stored_gb * hours / MONTH_HOURS, of_class.gb_month)
    is_unsure = any(
        count and isinstance(price, Unsure) for count, price in (*reads, *writes, storage)
    )
    sums = _sum(reads), _sum(writes), _sum([storage])
    return Cost(plan, table_class, *sums, len(throttled), is_unsure)


def _held(side: SideUsage, plan: Plan, hours: float) -> Held | None:
    """The capacity that is paid for by the hour, at the full price; None if requests are paid for."""
    match plan:
        case Plan.PRESENT:
            return side.present
        case Plan.ON_DEMAND:
            return None
        case Plan.PROVISIONED:
            return Held(side.needed_units * hours)
        case Plan.AUTO_SCALING:
            return side.scaled
        case Plan.RESERVED_1_YEAR | Plan.RESERVED_3_YEARS:
            return Held(side.unreserved_unit_hours, side.scaled.throttled)


def _reserved(
    unit_hours: float, term: ReservedPrices, years: int, is_write: bool
) -> list[tuple[float, Price]]:
    """Price reserved capacity, with the upfront payment spread over the term."""
    upfront = term.hundred_write_units_upfront if is_write else term.hundred_read_units_upfront
    hourly = term.hundred_write_units_hour if is_write else term.hundred_read_units_hour
    return [(unit_hours / 100 / (years * YEAR_HOURS), upfront), (unit_hours / 100, hourly)]


def _sum(lines: Iterable[tuple[float, Price]]) -> float:
    return fsum(count * amount(price) for count, price in lines)
