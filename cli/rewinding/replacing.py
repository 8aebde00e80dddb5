"""Puts or deletes one item, on the condition that it is still exactly the item that the caller knows."""

from typing import Any, Final

import msgspec

from cli.client.endpoints import Endpoint, Refused
from datamodel.expressions.digests import DIGEST_HEADER, NEVER, digest_of_item
from datamodel.items.items import Item

ABSENT: Final = ""
"""The digest of an item that does not exist."""
UPGRADE_WAIT_S: Final = 5.0
"""How long a write is repeated while processes do not know digests. The next attempt may reach a newer one."""


class _Failure(msgspec.Struct, rename="pascal"):
    item: dict[str, Any] | None = None


def digest_or_absent(item: Item | None) -> str:
    """Return the digest of a normal item, or `ABSENT`."""
    return ABSENT if item is None else digest_of_item(item)


def replace_item(
    endpoint: Endpoint, table: str, key: Item, expected: str, wanted: Item | None
) -> bool:
    """Make the item `wanted`, or delete it for None, if it has the digest `expected`.

    Returns:
        Whether the item is `wanted` now. If not, somebody else has written it, and it is left alone. An attempt
        whose outcome is unknown is repeated: if it was done, the next one fails its condition and finds `wanted`.

    Raises:
        Refused: The write is refused; `is_of_an_item` tells whether other items may still be taken.
        CommandFailed, Stopped: As `Endpoint.call` does.
    """
    operation, members = (
        ("DeleteItem", {"Key": key}) if wanted is None else ("PutItem", {"Item": wanted})
    )
    request = {
        "TableName": table,
        **members,
        "ConditionExpression": NEVER if expected else "attribute_not_exists(#key)",
        "ExpressionAttributeNames": {"#key": next(iter(key))},
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    }
    headers = {DIGEST_HEADER: expected} if expected else None
    pauses = endpoint.with_retries(UPGRADE_WAIT_S).pauses()
    while True:
        try:
            endpoint.call(operation, request, headers=headers)
        except Refused as refusal:
            if refusal.code == "ConditionalCheckFailedException":
                found = digest_or_absent(msgspec.json.decode(refusal.body, type=_Failure).item)
                if found != expected:
                    return found == digest_or_absent(wanted)
            elif "Invalid ConditionExpression" not in refusal.reason:
                raise
        else:
            return True
        pauses.wait(
            f"{endpoint.url} cannot compare whole items: it must be Quorate,"
            f" and proxies must pass on the header {DIGEST_HEADER}"
        )
