"""What a switch does about everything but items: it checks permissions, and switches on the new stream.

All functions raise `CommandFailed` if a side cannot be reached.
"""

import base64
import secrets
from collections.abc import Callable, Mapping
from typing import Any, Final

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, keys_of, stream_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.passing_errors import Cause
from cli.client.tables import await_table
from cli.copying.settings import Setting

UNSEEN: Final = "triggers, auto scaling, alarms and IAM policies"
"""What other services keep about a table. DynamoDB's API does not show it, so it is always named."""
BEFORE_PAUSE: Final = tuple(
    each for each in Setting if each not in (Setting.STREAM, Setting.TIME_TO_LIVE)
)
"""The settings that the new table has before the writers stop. `await_stream` switches its stream on, and its time
to live would delete items that the replicator still writes."""


def check_usable(table: Mapping[str, Any], url: str) -> None:
    """Refuse a table that clients cannot use, as when its KMS key is disabled, or an index is not built yet."""
    if table["TableStatus"] not in ("ACTIVE", "UPDATING"):
        raise CommandFailed(f"{table['TableName']} at {url} is {table['TableStatus']}, not ACTIVE")
    for index in (
        *(table.get("GlobalSecondaryIndexes") or ()),
        *(table.get("VectorIndexes") or ()),
    ):
        if index.get("IndexStatus") == "CREATING" or index.get("Backfilling"):
            raise CommandFailed(
                f"index {index['IndexName']} of {table['TableName']} at {url} is still being built"
            )


def check_may_write(endpoint: Endpoint, table: Mapping[str, Any]) -> None:
    """Show that a replicator may write to a table, by deleting an item that it does not have.

    Deleting an absent item changes nothing, and leaves no record in the stream.
    """
    request = {table["TableName"]: [{"DeleteRequest": {"Key": _absent_key(table)}}]}
    endpoint.call("BatchWriteItem", {"RequestItems": request})


def check_may_read(endpoint: Endpoint, table: Mapping[str, Any]) -> None:
    """Show that a table's items may be compared."""
    request = {table["TableName"]: {"Keys": [_absent_key(table)], "ConsistentRead": True}}
    endpoint.call("BatchGetItem", {"RequestItems": request})


def _absent_key(table: Mapping[str, Any]) -> Members:
    """Return a key with over 100 random bits."""
    values = {
        "S": lambda: secrets.token_hex(16),
        "N": lambda: str(10**36 + secrets.randbits(118)),
        "B": lambda: base64.b64encode(secrets.token_bytes(16)).decode(),
    }
    return {name: {kind: values[kind]()} for name, kind in keys_of(table).items()}


def check_may_expire(new: Endpoint, name: str, attribute: str) -> None:
    """Show that the caller may change a table's time to live. No call shows whether a change would be taken now."""
    # Switching off what is off needs the same permission as switching it on, and changes nothing.
    off = {"Enabled": False, "AttributeName": attribute}
    try:
        new.call("UpdateTimeToLive", {"TableName": name, "TimeToLiveSpecification": off})
    except Refused as refusal:
        if refusal.code != "ValidationException" and refusal.cause is Cause.LASTING:
            raise


def await_stream(endpoint: Endpoint, name: str, view: str, say: Callable[[str], None]) -> float:
    """Switch a table's stream on unless it has one. Returns the time of its creation, once it can be read."""
    if stream_of(await_table(endpoint, name)) is None:
        say(f"switching on a stream of {view} at {endpoint.url}")
        wish = {"StreamEnabled": True, "StreamViewType": view}
        try:
            endpoint.call(
                "UpdateTable", {"TableName": name, "StreamSpecification": wish}, awaits_table=True
            )
        except Refused:
            if (
                stream_of(await_table(endpoint, name)) != view
            ):  # else an earlier attempt has arrived
                raise
    pauses = endpoint.pauses()
    while True:
        table = await_table(endpoint, name)
        if stream_of(table) and table.get("LatestStreamArn"):
            request = {"StreamArn": table["LatestStreamArn"], "Limit": 1}
            try:
                stream = endpoint.streams().call("DescribeStream", request)["StreamDescription"]
            except Refused as refusal:
                if refusal.code == "AccessDeniedException":
                    return 0.0  # only a way back reads the stream, and its replicator then fails before the pause
                if refusal.code != "ResourceNotFoundException":
                    raise
                stream = {}  # AWS may not find a stream that it has just begun
            if stream.get("StreamStatus") == "ENABLED":
                return float(stream.get("CreationRequestDateTime", 0))
        pauses.wait(f"the stream of {name} at {endpoint.url} does not become ENABLED")
