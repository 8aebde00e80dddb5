"""What goes wrong in a table, or lies idle: throttles, items near the limit, unused tables and indexes."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from catalog.scaling.targets import Side
from catalog.tables.table_descriptions import Provisioned, TableDescription
from datamodel.formatting import duration, size
from datamodel.limits import (
    ITEM_SIZE_BYTES_MAX,
    PARTITION_READ_UNITS_MAX,
    PARTITION_WRITE_UNITS_MAX,
)
from datamodel.plurals import counted
from services.advice.commands import Commands, throughput
from services.advice.coverage import LATE_S_MAX
from services.advice.findings import Finding, moment, subject
from services.advice.hot_keys import KeyLoad, has_hot_key
from services.advice.replay import TARGET_PERCENT
from services.advice.usage import PartUsage, Span, TableUsage

PROVISIONED: Final = "ProvisionedThroughput"
KEY_RANGE: Final = "KeyRangeThroughput"
OWN_MAXIMUM: Final = "MaxOnDemandThroughput"
QUOTA: Final = "AccountLimit"
THROTTLE_CAUSES: Final = (PROVISIONED, KEY_RANGE, OWN_MAXIMUM, QUOTA)
"""The causes of throttling, spelled as in the names of the metrics."""

RECENT_S: Final = 3600
"""Maximum age of the last throttle for which the finding is urgent."""
LARGE_BYTES: Final = 300 << 10
URGENT_BYTES: Final = ITEM_SIZE_BYTES_MAX * 95 // 100


@dataclass(frozen=True, slots=True)
class Throttles:
    """The refusals of one part of a table, on one side and for one cause.

    Attributes:
        index_name: Empty for the table itself.
        side: Reads or writes.
        cause: One of `THROTTLE_CAUSES`.
        events: Refused items by the first Unix second of their minute; not empty.
        partitions: How many partitions the part has now; 0 if they are in the stretch cluster.
        loads: The samples of its busiest keys.
    """

    index_name: str
    side: Side
    cause: str
    events: Mapping[int, float]
    partitions: int = 0
    loads: Sequence[KeyLoad] = ()


@dataclass(frozen=True, slots=True)
class ThrottledKeys:
    """The most refused partition keys by Contributor Insights; None if the reader may not know them."""

    names: Sequence[str] | None


def throttling(
    usage: TableUsage,
    throttles: Throttles,
    keys: ThrottledKeys | None,
    commands: Commands,
    spare_units: tuple[int, int],
) -> Iterator[Finding]:
    """The advice for refusals, unless the settings that caused them were changed since.

    Args:
        usage: The table's usage.
        throttles: The refusals.
        keys: None while Contributor Insights are off for that part.
        commands: Writes the commands.
        spare_units: Read and write units that the account's quota leaves for this table.
    """
    table, index_name = usage.table, throttles.index_name
    is_of_keys = throttles.cause == KEY_RANGE and has_hot_key(throttles.loads, throttles.events)
    if is_of_keys:
        remedy: tuple[str, str] | None = _for_hot_keys(table, throttles, keys, commands)
    elif throttles.cause == KEY_RANGE:
        remedy = _for_partitions(usage, throttles, commands)
    elif throttles.cause == PROVISIONED:
        remedy = _for_provisioned(usage, throttles, commands, spare_units)
    elif throttles.cause == OWN_MAXIMUM:
        remedy = _for_maximum(usage, throttles, commands)
    else:
        said = "It has reached the quota of a table, which the command shows. `quorate quota set` raises it."
        remedy = said, commands.quorate("quota", "list", name=table.name)
    if remedy is None:
        return
    last_s = max(throttles.events)
    reason = (
        f"It refused {counted(sum(throttles.events.values()), throttles.side)} in"
        f" {counted(len(throttles.events), 'minute')}, last at {moment(last_s)}. {remedy[0]}"
    )
    if keys is not None and keys.names is None:
        reason += " The names of the keys need the permission cloudwatch:GetInsightRuleReport."
    throttled = subject(table.name, index_name)
    yield Finding(
        kind="hot_keys" if is_of_keys else "throttled",
        is_urgent=usage.span.end_s - last_s <= RECENT_S,
        title=f"Hot keys throttle {throttles.side}s of {throttled}"
        if is_of_keys
        else f"Too little throughput throttles {throttles.side}s of {throttled}",
        reason=reason,
        command=remedy[1],
        table_name=table.name,
        index_name=index_name,
        keys=tuple(keys.names or ()) if keys is not None else (),
    )


def _for_hot_keys(
    table: TableDescription, throttles: Throttles, keys: ThrottledKeys | None, commands: Commands
) -> tuple[str, str]:
    most = PARTITION_READ_UNITS_MAX if throttles.side == "read" else PARTITION_WRITE_UNITS_MAX
    said = (
        f"A partition serves {most:,} {throttles.side} units a second, and a table on demand twice its earlier"
        " peak. More capacity does not help a single key: spread it over several, or cache it."
    )
    if keys is not None:
        command = commands.quorate("top", "--once", name=table.name)
        return f"{said} The command shows the keys that are hot now.", command
    command = commands.aws(
        "dynamodb",
        "update-contributor-insights",
        table_name=table.name,
        index_name=throttles.index_name,
        contributor_insights_action="ENABLE",
    )
    return f"{said} The command switches Contributor Insights on, which name the keys.", command


def _for_partitions(usage: TableUsage, throttles: Throttles, commands: Commands) -> tuple[str, str]:
    """Advise more partitions, where no hot key is known. Warm throughput also ends a wait for growth on demand."""
    table, is_read = usage.table, throttles.side == "read"
    part, used = _part(usage, throttles.index_name)
    most = PARTITION_READ_UNITS_MAX if is_read else PARTITION_WRITE_UNITS_MAX
    said = f"A partition serves {most:,} {throttles.side} units a second"
    if table.is_remote:
        said += ". Ask the stretch cluster whether a key is hot."
    else:
        has = counted(throttles.partitions, "partition")
        said += f", and it has {has}. No sample of that time shows a hot key."
    warm = part.warm_read_units if is_read else part.warm_write_units
    # A minute's mean hides a burst, so at least twice the present partitions are asked for.
    needed = max(_wanted_units(used, throttles, 0), 2 * most * max(throttles.partitions, 1))
    wanted = max(min(needed, usage.ceilings[not is_read]), warm)
    if wanted > usage.ceilings[not is_read] or wanted <= most * throttles.partitions:
        said += " Its quota allows no more warm throughput. The command shows the quotas."
        return said, commands.quorate("quota", "list", name=table.name)
    units = {f"{throttles.side.capitalize()}UnitsPerSecond": wanted}
    if throttles.index_name:
        command = commands.update_index(table.name, throttles.index_name, WarmThroughput=units)
    else:
        command = commands.update_table(table.name, warm_throughput=units)
    said += f" Unless it was split since, run the command, which splits it for {wanted:,} units."
    return said, command


def _part(usage: TableUsage, index_name: str) -> tuple[Provisioned, PartUsage]:
    used = next(part for part in usage.parts if part.index_name == index_name)
    return usage.table.global_index(index_name) or usage.table, used


def _wanted_units(used: PartUsage, throttles: Throttles, present: int) -> int:
    """Return the units for the peak plus one for each refused item, and at least 1.5 times the present units."""
    side = used.reads if throttles.side == "read" else used.writes
    demand = side.peak + max(throttles.events.values()) / 60
    return ceil(max(demand * 100 / TARGET_PERCENT, present * 1.5))


def _for_provisioned(
    usage: TableUsage, throttles: Throttles, commands: Commands, spare_units: tuple[int, int]
) -> tuple[str, str] | None:
    table, is_read = usage.table, throttles.side == "read"
    if table.billing_mode != "PROVISIONED":
        return None
    part, used = _part(usage, throttles.index_name)
    on_demand = commands.update_table(table.name, billing_mode="PAY_PER_REQUEST")
    if (used.reads if is_read else used.writes).is_scaled:
        said = "Auto scaling was too slow, or at its maximum. The command makes the table one on demand."
        return said, on_demand
    present = part.read_units if is_read else part.write_units
    is_raised = (part.increased_ms or 0) >= max(throttles.events) * 1000
    if is_raised and present >= _wanted_units(used, throttles, 0):
        return None
    wanted = _wanted_units(used, throttles, present)
    parts: tuple[Provisioned, ...] = (table, *table.global_indexes)
    held = sum(each.read_units if is_read else each.write_units for each in parts)
    if wanted > min(usage.ceilings[not is_read], spare_units[not is_read] - held + present):
        return (
            "The quota allows too few units. The command makes the table one on demand.",
            on_demand,
        )
    units = throughput(wanted, part.write_units) if is_read else throughput(part.read_units, wanted)
    if throttles.index_name:
        command = commands.update_index(
            table.name, throttles.index_name, ProvisionedThroughput=units
        )
    else:
        command = commands.update_table(table.name, provisioned_throughput=units)
    has = counted(present, f"{throttles.side} unit")
    return f"It has {has}. The command gives it {wanted:,}.", command


def _for_maximum(
    usage: TableUsage, throttles: Throttles, commands: Commands
) -> tuple[str, str] | None:
    part, used = _part(usage, throttles.index_name)
    present = part.max_read_units if throttles.side == "read" else part.max_write_units
    if usage.table.billing_mode == "PROVISIONED" or present is None:
        return None
    wanted = min(_wanted_units(used, throttles, present), usage.ceilings[throttles.side == "write"])
    said = f"Its maximum is {counted(present, f'{throttles.side} unit')} a second."
    if present >= _wanted_units(used, throttles, 0):
        said += " That covers its busiest minute: either it was raised since, or the bursts were shorter."
    if wanted <= present:
        return f"{said} The command shows the quotas.", commands.quorate(
            "quota", "list", name=usage.table.name
        )
    name, limit = usage.table.name, {f"Max{throttles.side.capitalize()}RequestUnits": wanted}
    if throttles.index_name:
        command = commands.update_index(name, throttles.index_name, OnDemandThroughput=limit)
    else:
        command = commands.update_table(name, on_demand_throughput=limit)
    return f"{said} The command raises the maximum to {wanted:,}.", command


def large_items(
    table: TableDescription, writes: float, largest_bytes: float, commands: Commands
) -> Finding:
    """Return the finding for `writes` writes of items above `LARGE_BYTES`."""
    types = dict(table.attribute_definitions)
    keys = ", ".join(f"{json.dumps(name)}.{types[name]}" for name in table.key_schema.names)
    query = f"Items[?length(to_string(@)) > `{LARGE_BYTES}`].[{keys}]"
    return Finding(
        kind="large_items",
        is_urgent=largest_bytes >= URGENT_BYTES,
        title=f"Table {table.name} has items near the limit of 400 KB",
        reason=f"{counted(writes, 'write')} left an item above {LARGE_BYTES >> 10} KB; the largest had"
        f" {size(largest_bytes)}. A write that takes an item beyond 400 KB fails, and every write costs by the"
        " whole item. Split such items, or compress them. The command scans the whole table and prints the keys of"
        " the items whose JSON is that long.",
        command=commands.aws("dynamodb", "scan", table_name=table.name, query=query, output="text"),
        table_name=table.name,
    )


def unused(
    usage: TableUsage, asked: Span, index_seen_s: Mapping[str, int], commands: Commands
) -> Iterator[Finding]:
    """Yield a finding for an unused table, or else for each of its indexes that nobody has read.

    Call it only if the history covers `asked`. What is younger than those days is left alone, and so is a table
    with replicas, which other regions may use.

    Args:
        usage: The table's usage.
        asked: The days that were asked for.
        index_seen_s: For indexes that were added later, the first Unix second at which history knows them.
        commands: Writes the commands.
    """
    table, span = usage.table, usage.span
    latest_s = asked.start_s + LATE_S_MAX
    if table.replication is not None or table.strong is not None or span.start_s > latest_s:
        return
    if not any(side.consumed for side in usage.sides):
        yield _unused_table(usage, commands)
        return
    for part in usage.parts[1:]:
        index = table.global_index(part.index_name)
        assert index is not None
        since_s = index_seen_s.get(index.name, span.end_s) if index.is_added else span.start_s
        if not part.reads.consumed and index.status == "ACTIVE" and since_s <= latest_s:
            yield _unused_index(table, part, span.since(since_s), commands)


def _unused_table(usage: TableUsage, commands: Commands) -> Finding:
    table, span = usage.table, usage.span
    reason = f"No request has read or written it since {moment(span.start_s)}. It holds {size(usage.size_bytes)}."
    if table.deletion_protection:
        reason += " It is protected against deletion. The command shows it."
    else:
        reason += " The command deletes it for good: back it up first if it may be needed."
    operation = "describe-table" if table.deletion_protection else "delete-table"
    return Finding(
        kind="unused_table",
        title=f"Table {table.name} has not been used for {duration(span.minutes * 60)}",
        reason=reason,
        command=commands.aws("dynamodb", operation, table_name=table.name),
        table_name=table.name,
    )


def _unused_index(
    table: TableDescription, part: PartUsage, span: Span, commands: Commands
) -> Finding:
    updates = [{"Delete": {"IndexName": part.index_name}}]
    return Finding(
        kind="unused_index",
        title=f"Index {part.index_name} of table {table.name} has not been read for"
        f" {duration(span.minutes * 60)}",
        reason=f"No request has read it since {moment(span.start_s)}, and keeping it took"
        f" {counted(part.writes.consumed, 'write unit')}. The command deletes it: make sure that no rarer job"
        " needs it.",
        command=commands.update_table(table.name, global_secondary_index_updates=updates),
        table_name=table.name,
        index_name=part.index_name,
    )
