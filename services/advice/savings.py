"""Settings under which a table would have cost less on AWS: another capacity mode, or the other class."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from catalog.scaling.targets import Place, Side
from datamodel.formatting import duration
from datamodel.plurals import counted
from services.advice.commands import Commands, in_turn, throughput
from services.advice.costs import (
    MONTH_HOURS,
    STANDARD,
    Cost,
    Plan,
    class_of,
    class_prices,
    other_class,
)
from services.advice.findings import Finding, money
from services.advice.prices import PriceList, amount
from services.advice.replay import TARGET_PERCENT
from services.advice.usage import TableUsage

SAVING_MIN: Final = 0.15
"""Minimum saving that is advised, as a share of the bill."""
SAVED_WRITE_UNITS_MIN: Final = 2
"""Minimum saving that is advised, as the cost of provisioned write units: about a dollar a month in any currency.
"""
MINUTES_MIN: Final = 24 * 60
"""Minimum history for advice on savings. Less than a day does not show a table's pattern."""
THROTTLED_SHARE_MAX: Final = 0.001
"""Maximum share of minutes in which an advised plan would have throttled."""

_PLAN_WORDS: Final = {
    Plan.ON_DEMAND: "on demand",
    Plan.PROVISIONED: "with fixed capacity for its peak",
    Plan.AUTO_SCALING: "with auto scaling",
}
_SIDES: Final[tuple[Side, Side]] = ("read", "write")


def savings(
    usage: TableUsage,
    costs: Sequence[Cost],
    prices: PriceList,
    commands: Commands,
    spare_units: tuple[int, int],
) -> Iterator[Finding]:
    """Yield the changes that save money. A table with replicas gets none: other regions' traffic is unknown.

    Args:
        usage: The table's usage.
        costs: The costs of that usage.
        prices: The price list behind `costs`.
        commands: Writes the commands.
        spare_units: Read and write units that the account's quota leaves for this table.
    """
    has_replicas = usage.table.replication is not None or usage.table.strong is not None
    if usage.span.minutes < MINUTES_MIN or has_replicas:
        return
    by_choice = {(cost.plan, cost.table_class): cost for cost in costs}
    own = class_of(usage)
    present = by_choice[Plan.PRESENT, own]
    plans = [by_choice[plan, own] for plan in _possible_plans(usage, spare_units)]
    best = min(
        (
            _in_whole_units(cost, usage, prices) if cost.plan is Plan.PROVISIONED else cost
            for cost in plans
            if cost.throttled_minutes <= THROTTLED_SHARE_MAX * usage.span.minutes
        ),
        key=lambda cost: cost.throughput,
    )
    if _is_worth_it(present.throughput, best.throughput, usage, prices):
        yield _cheaper_plan(usage, present, best, prices, commands)
    other = by_choice[Plan.PRESENT, other_class(own)]
    if _is_worth_it(present.total, other.total, usage, prices):
        yield _cheaper_class(usage, present, other, prices, commands)


def _possible_plans(usage: TableUsage, spare_units: tuple[int, int]) -> list[Plan]:
    """Return the plans that neither replace an existing scaling policy nor exceed a quota."""
    reads, writes = _whole_units(usage)
    if (
        any(side.is_scaled for side in usage.sides)
        or any(part.reads.whole_units > usage.ceilings[0] for part in usage.parts)
        or any(part.writes.whole_units > usage.ceilings[1] for part in usage.parts)
        or reads > spare_units[0]
        or writes > spare_units[1]
    ):
        return [Plan.ON_DEMAND]
    return [Plan.ON_DEMAND, Plan.PROVISIONED, Plan.AUTO_SCALING]


def _in_whole_units(cost: Cost, usage: TableUsage, prices: PriceList) -> Cost:
    of_class = class_prices(prices, cost.table_class)
    (reads, writes), hours = _whole_units(usage), usage.span.minutes / 60
    return replace(
        cost,
        reads=reads * hours * amount(of_class.read_unit_hour),
        writes=writes * hours * amount(of_class.write_unit_hour),
    )


def _whole_units(usage: TableUsage) -> tuple[int, int]:
    reads = sum(part.reads.whole_units for part in usage.parts)
    return reads, sum(part.writes.whole_units for part in usage.parts)


def _is_worth_it(present: float, other: float, usage: TableUsage, prices: PriceList) -> bool:
    unit = amount(prices.standard.write_unit_hour) * usage.span.minutes / 60
    return present - other > max(SAVING_MIN * present, SAVED_WRITE_UNITS_MIN * unit)


def _comparison(
    usage: TableUsage, present: float, other: float, prices: PriceList, is_unsure: bool
) -> str:
    monthly = (present - other) * MONTH_HOURS * 60 / usage.span.minutes
    return (
        f"{money(other, prices.currency)} instead of {money(present, prices.currency)} in"
        f" {duration(usage.span.minutes * 60)}, which is {money(monthly, prices.currency)} less a month"
        f" (prices of {prices.date}{', some of them unsure' if is_unsure else ''})."
    )


def _cheaper_plan(
    usage: TableUsage, present: Cost, best: Cost, prices: PriceList, commands: Commands
) -> Finding:
    name, is_unsure = usage.table.name, present.is_unsure or best.is_unsure
    reason = "Its throughput would have cost "
    reason += _comparison(usage, present.throughput, best.throughput, prices, is_unsure)
    if best.plan is Plan.ON_DEMAND:
        steps = [commands.update_table(name, billing_mode="PAY_PER_REQUEST")]
    else:
        reason += (
            f" Capacity is set so that {TARGET_PERCENT:.0f} % of it is used, and would have been too little in"
            f" {counted(best.throttled_minutes, 'minute')}. This cluster throttles by it too."
        )
        steps = list(_provisioning(usage, best.plan, commands))
    return Finding(
        kind="cheaper_mode",
        title=f"On AWS, table {name} is cheaper {_PLAN_WORDS[best.plan]}",
        reason=reason,
        command=in_turn(steps),
        table_name=name,
    )


def _provisioning(usage: TableUsage, plan: Plan, commands: Commands) -> Iterator[str]:
    """Yield a plan's commands. Auto scaling begins at the peak's capacity, so the change throttles nothing."""
    table = usage.table
    if table.billing_mode != "PROVISIONED":
        yield commands.update_table(table.name, billing_mode="PROVISIONED", **_capacities(usage))
    elif plan is Plan.PROVISIONED:
        yield commands.update_table(table.name, **_capacities(usage))
    if plan is Plan.AUTO_SCALING:
        for part in usage.parts:
            for side in _SIDES:
                place = Place(table.name, part.index_name or None, side)
                yield commands.bounds(place, 1, usage.ceilings[side == "write"])
                yield commands.policy(place)


def _capacities(usage: TableUsage) -> dict[str, Any]:
    """Flags of `update-table`. It refuses units that a part has already."""
    flags: dict[str, Any] = {}
    for part in usage.parts:
        described = usage.table.global_index(part.index_name) or usage.table
        units = (part.reads.whole_units, part.writes.whole_units)
        if units == (described.read_units, described.write_units):
            continue
        if part.index_name:
            update = {"IndexName": part.index_name, "ProvisionedThroughput": throughput(*units)}
            flags.setdefault("global_secondary_index_updates", []).append({"Update": update})
        else:
            flags["provisioned_throughput"] = throughput(*units)
    return flags


def _cheaper_class(
    usage: TableUsage, present: Cost, other: Cost, prices: PriceList, commands: Commands
) -> Finding:
    name, is_unsure = usage.table.name, present.is_unsure or other.is_unsure
    larger = "Throughput" if other.table_class == STANDARD else "Storage"
    return Finding(
        kind="cheaper_class",
        title=f"On AWS, table {name} is cheaper in the class {other.table_class}",
        reason=f"{larger} decides its bill. In the other class it would have cost "
        + _comparison(usage, present.total, other.total, prices, is_unsure),
        command=commands.update_table(name, table_class=other.table_class),
        table_name=name,
    )
