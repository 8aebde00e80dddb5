"""What a replicator will read and write, at which pace, and about what AWS charges for it. Pure."""

import math
from typing import Final, NamedTuple

from cli.client.definitions import Members
from cli.client.pacing import (
    READ_UNIT_BYTES,
    WRITE_UNIT_BYTES,
    capacity_of,
    default_units,
    provisioned_units,
)
from cli.copying.capacity import bottleneck
from cli.copying.following.options import Options
from datamodel import formatting
from services.advice.prices import ClassPrices, Price, PriceList, Unsure, amount

MONTH_S: Final = 30 * 86_400
GB: Final = 1 << 30
GB_OUT: Final = Unsure(0.09)
"""The price of traffic out of AWS. The price list has only what the advice on capacity needs."""
MILLION_GET_RECORDS: Final = Unsure(0.20)


class Work(NamedTuple):
    """What a run has before it.

    Attributes:
        table: The source's description.
        load: `scan`, `export`, or empty if nothing is left to load.
        items: The items that are left to load.
        open_shards: The stream's open shards, at least one.
        has_images: Whether the stream's records have the new images.
        there: The target's description; None if the run creates it, which is on demand.
    """

    table: Members
    load: str
    items: int
    open_shards: int
    has_images: bool
    is_from_aws: bool
    is_to_aws: bool
    there: Members | None = None


def scan_pace(table: Members, options: Options) -> int:
    """Return the read units that a scan of the described table may take in a second."""
    return options.read_units or default_units(table, "Read")


class Limit(NamedTuple):
    """What keeps a load from being faster: the time that it takes by that, and two phrases for the user."""

    seconds: float
    cause: str
    remedy: str


def load_limit(work: Work, options: Options) -> Limit:
    """Return the tightest of the limits that the two sides and the flags set to the load."""
    slowest = bottleneck(work.table, _target_of(work), work.items)
    cause = f"the {slowest.units:,} write units of {slowest.part}"
    limits = [
        Limit(slowest.seconds, cause, "raise them, or switch it to on demand until the switch")
    ]
    if options.rate:
        limits.append(Limit(work.items / options.rate, f"--rate {options.rate}", "raise it"))
    if work.load == "scan":
        units = min(scan_pace(work.table, options), capacity_of(work.table, "Read"))
        remedy = "raise --read-units within the source's capacity, or load with --from-export"
        seconds = _bytes_of(work) / READ_UNIT_BYTES / units
        limits.append(Limit(seconds, f"{units:,} read units of the source", remedy))
    return max(limits)


def _target_of(work: Work) -> Members:
    """Return the target's description, or the source's as it would be on demand."""
    return work.there or work.table | {"BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST"}}


def plan_lines(work: Work, options: Options, prices: PriceList) -> list[str]:
    """Return what the run will read and cost, as sentences for the user."""
    lines, size = [], _bytes_of(work)
    if work.load == "scan":
        lines.append(
            f"will scan about {work.items:,} items ({formatting.size(size)}) at up to"
            f" {scan_pace(work.table, options):,} read units a second"
        )
    elif work.load == "export":
        lines.append(f"will load {work.items:,} lines of exports, and scan nothing")
    if work.load and (limit := load_limit(work, options)).seconds >= 1:
        lines[-1] += f", which takes {formatting.duration(limit.seconds)} or more at {limit.cause}"
    here, there = (capacity_of(each, "Write") for each in (work.table, _target_of(work)))
    if there < here:
        lines.append(
            f"the target has {there:,} write units, fewer than the source, so it may fall behind"
        )
    reads = (
        "" if work.has_images else ", and each changed item from the table, as it has no new images"
    )
    shards = f"{work.open_shards} open shard{'s' * (work.open_shards != 1)}"
    lines.append(f"will read the stream ({shards}){reads}")
    charges = _source_charges(work, options, prices) if work.is_from_aws else []
    charges += _target_charges(work, options, prices) if work.is_to_aws else []
    if not charges:
        return [*lines, "neither side is AWS, so AWS charges nothing for the tables"]
    lines.append(f"AWS will charge about this, by its prices in {prices.region} on {prices.date}:")
    return lines + [f"  {each}" for each in charges]


def _source_charges(work: Work, options: Options, prices: PriceList) -> list[str]:
    charges, size = [], _bytes_of(work)
    read_price = _class_prices(work.table, prices).million_read_requests
    if work.load == "scan" and provisioned_units(work.table, "Read"):
        charges.append("nothing for the scan, which uses provisioned capacity")
    elif work.load == "scan":
        charges.append(f"{shown_cost(size / READ_UNIT_BYTES / 1e6, read_price)} for the scan")
    if work.load:
        charges.append(f"{shown_cost(size / GB, GB_OUT)} for the load's traffic, if it leaves AWS")
    calls = work.open_shards * MONTH_S / 1e6
    idle = shown_cost(calls / options.intervals.idle_poll_s, MILLION_GET_RECORDS)
    charges.append(f"{idle} a month for reading an idle stream, and five times that for a busy one")
    if not work.has_images and not provisioned_units(work.table, "Read"):
        units = math.ceil(_item_bytes(work.table) / READ_UNIT_BYTES)
        charges.append(f"{shown_cost(units, read_price)} for reading a million changed items")
    return charges


def _target_charges(work: Work, options: Options, prices: PriceList) -> list[str]:
    price = _class_prices(work.table, prices).million_write_requests
    units = math.ceil(_item_bytes(work.table) / WRITE_UNIT_BYTES)
    load = (
        f"{shown_cost(work.items * units / 1e6, price)} for writing the load and "
        if work.load
        else ""
    )
    stores = MONTH_S / options.intervals.store_s / 1e6
    looks = MONTH_S / options.intervals.look_s / 1e6
    standard = prices.standard
    state = stores * amount(standard.million_write_requests)
    state += looks * amount(standard.million_read_requests)
    return [
        f"{load}{shown_cost(units, price)} for writing a million changes, on demand; each index adds as much",
        f"${state:,.2f} a month for the positions and the lease, and more with many shards",
    ]


def _class_prices(table: Members, prices: PriceList) -> ClassPrices:
    table_class = (table.get("TableClassSummary") or {}).get("TableClass", "STANDARD")
    return prices.standard if table_class == "STANDARD" else prices.infrequent_access


def _item_bytes(table: Members) -> float:
    """Return the average size of an item; that of a write unit if the table does not say."""
    count, size = table.get("ItemCount"), table.get("TableSizeBytes")
    return float(size / count if count and size else WRITE_UNIT_BYTES)


def _bytes_of(work: Work) -> float:
    return work.items * _item_bytes(work.table)


def shown_cost(quantity: float, price: Price) -> str:
    """Return what a quantity costs in dollars, marked if its price is not confirmed."""
    dollars = quantity * amount(price)
    text = f"${dollars:,.2f}" if dollars >= 0.005 else "under $0.01"
    return f"{text} (unsure price)" if isinstance(price, Unsure) else text
