"""The target's capacity: how long it makes a load take, and how a new table is loaded without it.

A source's provisioned capacity suits its application, and may take days to write its items once. So a new target is
created on demand, and gets the capacity afterwards. AWS allows that change at any time, but the opposite one only
four times in 24 hours, so a table that is there is left as it is.

The tag `TAG`, whose value is `VERSION`, tells such a table from one that its owner wants on demand. It comes with
CreateTable and removed last, so that any later run finishes what an interrupted one has begun.
"""

import math
from contextlib import suppress
from typing import Final, NamedTuple

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, creation
from cli.client.endpoints import Endpoint, Refused, RetryTimeout
from cli.client.pacing import WRITE_UNIT_BYTES, capacity_of, provisioned_units, units_of
from cli.client.tables import await_table, create_table, tags_of

TAG: Final = "quorate:capacity-due"
VERSION: Final = "1"
_MODE: Final = "BillingModeSummary"
SHOW_S: Final = 30.0
"""How long an ACTIVE table may take to show a capacity that it has accepted."""


class Bottleneck(NamedTuple):
    """The table or index whose write capacity makes a load take longest.

    Attributes:
        part: Its name, as a phrase.
        units: Its write units a second.
        seconds: About how long they take for the load.
    """

    part: str = ""
    units: float = math.inf
    seconds: float = 0.0


def bottleneck(table: Members, there: Members, items: int) -> Bottleneck:
    """Return what slows the load of so many items of a described source into a described target most. Pure."""

    def indexes(of: Members, kind: str) -> list[Members]:
        return list(of.get(f"{kind}SecondaryIndexes") or ())

    def units_for_each_item(index: Members, kind: str) -> float:
        # An index that the source lacks may well have every item.
        same = (each for each in indexes(table, kind) if each["IndexName"] == index["IndexName"])
        known = next(same, {})
        if not (table.get("ItemCount") and "ItemCount" in known):
            return 1.0
        entries = known["ItemCount"] / table["ItemCount"]
        return float(entries * _average_units(known, "IndexSizeBytes"))

    # Local indexes take the table's own capacity.
    own = _average_units(table, "TableSizeBytes") + sum(
        units_for_each_item(each, "Local") for each in indexes(there, "Local")
    )
    parts = [("the target", capacity_of(there, "Write"), own)]
    for index in indexes(there, "Global"):
        units = capacity_of(index | {_MODE: there.get(_MODE)}, "Write")
        name = f"the target's index {index['IndexName']}"
        parts.append((name, units, units_for_each_item(index, "Global")))
    found = (Bottleneck(name, units, items * each / units) for name, units, each in parts)
    return max(found, key=lambda each: each.seconds)


def _average_units(part: Members, size: str) -> int:
    count = part.get("ItemCount")
    return units_of(math.ceil(part.get(size, 0) / count) if count else WRITE_UNIT_BYTES)


def is_provisioned(table: Members) -> bool:
    """Return whether a described table has provisioned capacity. Pure."""
    return bool(provisioned_units(table, "Write"))


def create_for_load(
    target: Endpoint, table: Members, request: Members, tags: dict[str, str]
) -> None:
    """Create on demand what `request` would create with the capacity of a described source.

    A target that takes no tag gets the capacity at once. Raises `CommandFailed` or `Stopped`.
    """
    name = request["TableName"]
    on_demand = request | creation(table, name, is_on_demand=True)
    del on_demand["ProvisionedThroughput"]
    try:
        create_table(target, on_demand, tags | {TAG: VERSION})
    except Refused:  # the caller may not tag, or the table has all the tags that it can have
        create_table(target, request, tags)
        return
    there = await_table(target, name)
    with suppress(Refused):
        if is_due(target, there):
            return
    _provision(target, table, there)


def is_due(target: Endpoint, there: Members) -> bool:
    """Return whether a described table has the tag. Raises `CommandFailed`, which may be `Refused`."""
    version = tags_of(target, there).get(TAG)
    if version not in (None, VERSION):
        raise CommandFailed(
            f"the tag {TAG} of {there['TableName']} at {target.url} has version {version}, and this Quorate"
            f" reads {VERSION}: use the release that wrote it"
        )
    return version is not None


def give(target: Endpoint, table: Members, name: str) -> None:
    """Give a table the capacity of a described source, unless it has some, and then remove the tag."""
    there = await_table(target, name)
    with suppress(RetryTimeout):  # the tag stays, and the caller reports it
        if not is_provisioned(there):
            _provision(target, table, there)
        request = {"ResourceArn": there["TableArn"], "TagKeys": [TAG]}
        target.call("UntagResource", request, object, awaits_table=True)


def provisioning(table: Members, there: Members) -> Members:
    """Return the UpdateTable that gives a described target the capacity of a described source. Pure."""
    member, spread = "ProvisionedThroughput", "GlobalSecondaryIndexes"
    wanted = creation(table, "", is_on_demand=False)
    units = {each["IndexName"]: each[member] for each in wanted.get(spread, ())}
    request = {
        "TableName": there["TableName"],
        "BillingMode": "PROVISIONED",
        member: wanted[member],
    }
    # Every index needs units. One that the source lacks gets the table's.
    names = [each["IndexName"] for each in creation(there, "", is_on_demand=True).get(spread, ())]
    if updates := [{"IndexName": name, member: units.get(name, wanted[member])} for name in names]:
        request["GlobalSecondaryIndexUpdates"] = [{"Update": each} for each in updates]
    return request


def _provision(target: Endpoint, table: Members, there: Members) -> None:
    name, pauses = there["TableName"], target.with_retries(SHOW_S).pauses()
    try:
        target.call("UpdateTable", provisioning(table, there), awaits_table=True)
    except Refused:
        if not is_provisioned(await_table(target, name)):  # else an earlier attempt has arrived
            raise
    while not is_provisioned(await_table(target, name)):
        pauses.wait(f"{name} at {target.url} accepts its capacity, and does not show it")
