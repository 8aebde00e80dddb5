"""What AWS would charge for a run. Pure."""

import math

from cli.benchmarking.workloads import (
    INSERT,
    READ,
    READ_MODIFY_WRITE,
    SCAN,
    SCAN_ITEMS_MAX,
    UPDATE,
    Plan,
)
from cli.client.endpoints import AWS
from cli.client.pacing import READ_UNIT_BYTES, WRITE_UNIT_BYTES
from cli.connecting.aws_hosts import aws_region_of
from cli.copying.following.plans import GB, GB_OUT, shown_cost
from services.advice.prices import PriceList


def is_aws(place: str) -> bool:
    """Whether `--to` names AWS's DynamoDB, in any spelling that reaches it."""
    host = place.lower().partition("://")[2].partition("/")[0].partition(":")[0].rstrip(".")
    return place == AWS or bool(aws_region_of(f"https://{host}"))


def charges_of(plan: Plan, prices: PriceList) -> str:
    """Return a sentence on the charges for a run's table on demand, with its load and its warm-up."""
    requests = plan.rate * (plan.warm_up_s + plan.duration_s)
    gets, scans = requests * plan.share(READ, READ_MODIFY_WRITE), requests * plan.share(SCAN)
    lengths = range(1, SCAN_ITEMS_MAX + 1)
    units = [math.ceil(length * plan.item_bytes / READ_UNIT_BYTES) for length in lengths]
    read_units = (gets * units[0] + scans * sum(units) / len(units)) / (1 if plan.is_strong else 2)
    # An update is charged for the whole item, although it changes one field.
    writes = plan.items + requests * plan.share(UPDATE, INSERT, READ_MODIFY_WRITE)
    write_units = writes * math.ceil(plan.item_bytes / WRITE_UNIT_BYTES)
    read_gb = (gets + scans * sum(lengths) / len(lengths)) * plan.item_bytes / GB
    standard = prices.standard
    return (
        f"AWS will charge about {shown_cost(write_units / 1e6, standard.million_write_requests)} for"
        f" {write_units:,.0f} write units, {shown_cost(read_units / 1e6, standard.million_read_requests)} for"
        f" {read_units:,.0f} read units, and {shown_cost(read_gb, GB_OUT)} for answers that leave AWS,"
        f" by its prices in {prices.region} on {prices.date}"
    )
