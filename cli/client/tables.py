"""Lists, describes and creates tables at an endpoint. All functions raise `CommandFailed` or `Stopped`."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from catalog.tables import state_tables
from cli.base.failures import CommandFailed
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from datamodel.items.time_to_live import EXPIRED_S_MAX
from datamodel.plurals import counted

STATE_TABLE: Final = state_tables.COPY_STATE_TABLE
ITEMS_STATE_TABLE: Final = state_tables.ITEMS_STATE_TABLE
UNKNOWN_OPERATION: Final = (
    "UnknownOperationException",
    "UnsupportedOperationException",
    "InvalidAction",
    "InternalFailure",
    "HTTP 501",
)
"""How emulators say that they lack an operation."""


def list_all(
    endpoint: Endpoint,
    operation: str,
    request: Members,
    member: str,
    tokens: tuple[str, str] = ("NextToken", "NextToken"),
) -> Iterator[Any]:
    """Yield the list `member` of all pages of a listing. `tokens` names the token in an answer and in a request."""
    while True:
        page = endpoint.call(operation, request)
        yield from page.get(member) or ()
        if not page.get(tokens[0]):
            return
        request = request | {tokens[1]: page[tokens[0]]}


def list_tables(endpoint: Endpoint) -> list[str]:
    """The names of all tables but the two state tables, whose rows are true only where they were written."""
    tokens = "LastEvaluatedTableName", "ExclusiveStartTableName"
    names = list_all(endpoint, "ListTables", {}, "TableNames", tokens)
    return [name for name in names if name not in (STATE_TABLE, ITEMS_STATE_TABLE)]


def describe(endpoint: Endpoint, name: str) -> Members | None:
    """A table's description; None if there is no such table."""
    try:
        table = endpoint.call("DescribeTable", {"TableName": name}).get("Table")
    except Refused as refusal:
        if refusal.code == "ResourceNotFoundException":
            return None
        raise
    if not isinstance(table, dict):
        raise CommandFailed(f"{endpoint.url} does not describe a table as DynamoDB does")
    return table


class OtherTable(CommandFailed):
    """A name stands for another table than when the command began."""


def check_same_table(endpoint: Endpoint, table: Members) -> None:
    """Raise `OtherTable` if a described table is gone. A Scan that went on in another one has missed items."""
    name = table["TableName"]
    if (now := describe(endpoint, name)) is None or now.get("TableId") != table.get("TableId"):
        raise OtherTable(
            f"{name} at {endpoint.url} was deleted, replaced or converted while it was read"
        )


def check_table_name(name: str) -> None:
    """Raise `CommandFailed` for a text that must not be sent as a table's name."""
    if not (name and name.isprintable()):
        raise CommandFailed(f"{name!r} is no name of a table")
    if name.startswith("arn:"):
        # It may describe another account's table, while later requests would name the caller's own.
        raise CommandFailed(f"{name} is an ARN: give the name of a table in your own account")


def described(endpoint: Endpoint, name: str) -> Members:
    """Return a table's description. Raises `CommandFailed`, also if there is no such table."""
    check_table_name(name)
    if (description := describe(endpoint, name)) is None:
        raise CommandFailed(f"there is no table {name} at {endpoint.url}")
    return description


def await_table(endpoint: Endpoint, name: str) -> Members:
    """A table's description, once it is ACTIVE. Raises `CommandFailed` if that takes too long."""
    pauses = endpoint.pauses()
    while (table := describe(endpoint, name)) is None or table["TableStatus"] != "ACTIVE":
        pauses.wait(f"{name} does not become ACTIVE at {endpoint.url}")
    return table


def create_table(endpoint: Endpoint, request: Members, tags: dict[str, str]) -> None:
    """Send CreateTable with tags. It is no error if the table is there: the answer to an attempt may be lost."""
    try:
        endpoint.call("CreateTable", request | ({"Tags": tag_list(tags)} if tags else {}))
    except Refused as refusal:
        if refusal.code != "ResourceInUseException":
            raise


def time_to_live(endpoint: Endpoint, name: str) -> Members:
    """Return a table's time to live as UpdateTimeToLive takes it; empty if it is off."""
    answer = endpoint.call("DescribeTimeToLive", {"TableName": name}, awaits_table=True)
    live = answer.get("TimeToLiveDescription", {})
    if live.get("TimeToLiveStatus") not in ("ENABLED", "ENABLING"):
        return {}
    return {"Enabled": True, "AttributeName": live["AttributeName"]}


def expiry_attribute(endpoint: Endpoint, name: str) -> str:
    """Return the attribute of a table's time to live; empty if it is off, or the endpoint has none."""
    try:
        return str(time_to_live(endpoint, name).get("AttributeName", ""))
    except Refused as refusal:
        if refusal.code in UNKNOWN_OPERATION:
            return ""
        raise


def tags_of(endpoint: Endpoint, table: Members) -> dict[str, str]:
    """Return a table's tags, without AWS's own, which nobody else may set."""
    request = {"ResourceArn": table.get("TableArn", "")}
    tags = list_all(endpoint, "ListTagsOfResource", request, "Tags")
    return {each["Key"]: each["Value"] for each in tags if not each["Key"].startswith("aws:")}


def tag_list(tags: dict[str, str]) -> list[Members]:
    """Return tags as requests have them."""
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def has_items(endpoint: Endpoint, name: str) -> bool:
    """Return whether a table has an item now. Its description counts them only every six hours."""
    request = {"TableName": name, "Limit": 1, "Select": "COUNT", "ConsistentRead": True}
    while not (page := endpoint.call("Scan", request))["Count"]:
        if not page.get("LastEvaluatedKey"):
            return False
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]
    return True


def has_recovery(endpoint: Endpoint, name: str) -> bool:
    """Whether a table has point-in-time recovery, of whatever period."""
    found = endpoint.call("DescribeContinuousBackups", {"TableName": name})
    recovery = found["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
    return bool(recovery["PointInTimeRecoveryStatus"] == "ENABLED")


def expired_share(endpoint: Endpoint, name: str, attribute: str) -> str:
    """Return how many items time to live by this attribute would delete at once, as a phrase for people.

    It reads one page of a Scan. Its order is that of hashes, so the page is a sample of a larger table.
    """
    now_s = int(endpoint.timing.now_s())
    request = {
        "TableName": name,
        "Select": "COUNT",
        "ConsistentRead": True,
        "FilterExpression": "#time BETWEEN :oldest AND :now",
        "ExpressionAttributeNames": {"#time": attribute},
        "ExpressionAttributeValues": {
            ":oldest": {"N": str(now_s - EXPIRED_S_MAX)},
            ":now": {"N": str(now_s)},
        },
    }
    page = endpoint.call("Scan", request)
    which = "the first" if page.get("LastEvaluatedKey") else "its"
    return f"{page['Count']:,} of {which} {counted(page['ScannedCount'], 'item')} now"


def described_size(table: Members) -> str:
    """Return a described table's items as a phrase. At AWS their number can be six hours old."""
    return f"about {counted(table.get('ItemCount') or 0, 'item')}"


def name_pairs(source: Endpoint, arguments: Sequence[str]) -> list[tuple[str, str]]:
    """Return the names at both sides for each argument `TABLE[=NEW_NAME]`, or else for all tables of the source."""
    parts = [each.partition("=") for each in arguments or list_tables(source)]
    if not parts:
        raise CommandFailed(
            f"{source.url} shows no tables. An emulator may keep them apart by region and access key"
        )
    pairs = [(old, new or old) for old, _, new in parts]
    for name in (name for pair in pairs for name in pair):
        if not (name and name.isprintable()):
            raise CommandFailed(f"{name!r} is no name of a table")
    return pairs
