"""What a switch does about everything but items: it checks permissions, sets settings and names what stays behind.

All functions raise `CommandFailed` if a side cannot be reached.
"""

import base64
import secrets
from collections.abc import Callable, Mapping
from typing import Any, Final

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, keys_of, left_behind, stream_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.tables import UNKNOWN_OPERATION, await_table, time_to_live

UNSEEN: Final = "triggers, auto scaling, alarms and IAM policies"
"""What other services keep about a table. DynamoDB's API does not show it, so it is always named."""
OPTIONAL_S: Final = 1.0
"""How long a question is repeated that only serves a warning. Emulators answer HTTP 500 to what they lack."""
_ALREADY_OFF: Final = "already disabled"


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
    """Show that a follower may write to a table, by deleting an item that it does not have.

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


def check_may_protect(endpoint: Endpoint, table: Mapping[str, Any]) -> None:
    """Show that a table without deletion protection may get it, by asking for none."""
    if not table.get("DeletionProtectionEnabled"):
        request = {"TableName": table["TableName"], "DeletionProtectionEnabled": False}
        _call_for_permission(endpoint, "UpdateTable", request)


def check_time_to_live(old_attribute: str, attribute: str, new: Endpoint, name: str) -> list[str]:
    """Show that the new table can get the old one's time to live. Returns warnings."""
    if attribute and not old_attribute:
        return [f"time to live by {attribute} is on at the new side only, and stays on"]
    if attribute not in ("", old_attribute):
        raise CommandFailed(
            f"{name} at {new.url} has time to live by {attribute}, and the old table by {old_attribute}"
        )
    if attribute == old_attribute:
        return []
    # Switching off what is off needs the same permission as switching it on, and changes nothing.
    off = {"Enabled": False, "AttributeName": old_attribute}
    reason = _call_for_permission(
        new, "UpdateTimeToLive", {"TableName": name, "TimeToLiveSpecification": off}
    )
    if reason and _ALREADY_OFF not in reason:
        return [f"the new side may refuse time to live: {reason}"]
    return []


def _call_for_permission(endpoint: Endpoint, operation: str, request: Members) -> str:
    """Send a request that changes nothing. Returns why it is invalid just now, if it is; raises other refusals."""
    try:
        endpoint.call(operation, request)
    except Refused as refusal:
        if refusal.code not in ("ValidationException", "ResourceInUseException"):
            raise
        return refusal.reason
    return ""


def time_to_live_of(endpoint: Endpoint, name: str) -> str:
    """Return the attribute of a table's time to live; empty if it is off, or the endpoint has none."""
    try:
        return str(time_to_live(endpoint, name).get("AttributeName", ""))
    except Refused as refusal:
        if refusal.code in UNKNOWN_OPERATION:
            return ""
        raise


def await_stream(endpoint: Endpoint, name: str, view: str, say: Callable[[str], None]) -> float:
    """Switch a table's stream on unless it has one. Returns the time of its creation, once it can be read."""
    if stream_of(await_table(endpoint, name)) is None:
        say(f"switching on a stream of {view} at {endpoint.url}")
        _update(endpoint, name, StreamSpecification={"StreamEnabled": True, "StreamViewType": view})
    pauses = endpoint.pauses()
    while True:
        table = await_table(endpoint, name)
        if stream_of(table) and table.get("LatestStreamArn"):
            request = {"StreamArn": table["LatestStreamArn"], "Limit": 1}
            try:
                stream = endpoint.streams().call("DescribeStream", request)["StreamDescription"]
            except Refused as refusal:
                if refusal.code == "AccessDeniedException":
                    return 0.0  # only a way back reads the stream, and its follower then fails before the pause
                if refusal.code != "ResourceNotFoundException":
                    raise
                stream = {}  # AWS may not find a stream that it has just begun
            if stream.get("StreamStatus") == "ENABLED":
                return float(stream.get("CreationRequestDateTime", 0))
        pauses.wait(f"the stream of {name} at {endpoint.url} does not become ENABLED")


def turn_on_time_to_live(endpoint: Endpoint, name: str, attribute: str) -> None:
    """Switch time to live on, unless it is. Raises `Refused`."""
    if time_to_live_of(endpoint, name) == attribute:
        return
    on = {"Enabled": True, "AttributeName": attribute}
    try:
        endpoint.call("UpdateTimeToLive", {"TableName": name, "TimeToLiveSpecification": on})
    except Refused:
        if time_to_live_of(endpoint, name) != attribute:  # else an earlier attempt has arrived
            raise


def protect(endpoint: Endpoint, name: str) -> None:
    """Switch deletion protection on, unless it is. Raises `Refused`."""
    if not await_table(endpoint, name).get("DeletionProtectionEnabled"):
        _update(endpoint, name, DeletionProtectionEnabled=True)


def _update(endpoint: Endpoint, name: str, **change: Any) -> None:
    """Send UpdateTable. A refusal is no error if the table has the setting: an earlier attempt may have arrived."""
    try:
        endpoint.call("UpdateTable", {"TableName": name, **change})
    except Refused:
        table = await_table(endpoint, name)
        if "StreamSpecification" in change:
            is_set = stream_of(table) == change["StreamSpecification"]["StreamViewType"]
        else:
            is_set = change.items() <= table.items()
        if not is_set:
            raise


def not_carried_over(
    old: Endpoint, old_table: Members, new: Endpoint, new_table: Members
) -> list[str]:
    """Name what the old table has, the new one lacks, and the switch does not set."""
    # These two are set by the switch.
    settled = old_table | {"DeletionProtectionEnabled": False, "StreamSpecification": None}
    lacking = left_behind(settled, new_table)
    for what, has in (
        ("point-in-time recovery", _has_recovery),
        ("the resource policy", _has_policy),
        ("Kinesis destinations", _has_destinations),
    ):
        try:
            if _asks(has, old, old_table) and not _asks(has, new, new_table):
                lacking.append(what)
        except CommandFailed as error:
            lacking.append(
                f"perhaps {what} ({error.code if isinstance(error, Refused) else 'no answer'})"
            )
    return lacking


def _asks(has: Callable[[Endpoint, Members], bool], endpoint: Endpoint, table: Members) -> bool:
    try:
        return has(endpoint.with_retries(OPTIONAL_S), table)
    except Refused as refusal:
        if refusal.code in (*UNKNOWN_OPERATION, "PolicyNotFoundException"):
            return False
        raise


def _has_recovery(endpoint: Endpoint, table: Members) -> bool:
    answer = endpoint.call("DescribeContinuousBackups", {"TableName": table["TableName"]})
    backups = answer.get("ContinuousBackupsDescription") or {}
    recovery = backups.get("PointInTimeRecoveryDescription") or {}
    return recovery.get("PointInTimeRecoveryStatus") == "ENABLED"


def _has_policy(endpoint: Endpoint, table: Members) -> bool:
    request = {"ResourceArn": table.get("TableArn", "")}
    return bool(endpoint.call("GetResourcePolicy", request).get("Policy"))


def _has_destinations(endpoint: Endpoint, table: Members) -> bool:
    answer = endpoint.call("DescribeKinesisStreamingDestination", {"TableName": table["TableName"]})
    destinations = answer.get("KinesisDataStreamDestinations") or ()
    return any(each.get("DestinationStatus") == "ACTIVE" for each in destinations)
