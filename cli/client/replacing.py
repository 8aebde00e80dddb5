"""Writes one item, or one attribute of it, on the condition that this is still exactly what the caller knows."""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec

from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint, Refused
from datamodel.expressions.digests import (
    DIGEST_HEADER,
    NEVER,
    RULES_CHANGED,
    RULES_HEADER,
    digest_of_item,
)
from datamodel.items.attribute_values import AttributeValue, equal
from datamodel.items.items import Item

ABSENT: Final = ""
"""The digest of an item that does not exist."""


class RulesChanged(CommandFailed):
    """A write was refused because the table's rules are not those under which its item was read."""


class _Failure(msgspec.Struct, rename="pascal"):
    item: dict[str, Any] | None = None


class Attempt(NamedTuple):
    """How a write has ended.

    Attributes:
        found: If it was not done, the item that was there in place of the expected one; None if there was none.
        units: If it was done, the write units that it took.
    """

    is_done: bool
    found: Item | None = None
    units: float = 0


def digest_or_absent(item: Item | None) -> str:
    """Return the digest of a normal item, or `ABSENT`."""
    return ABSENT if item is None else digest_of_item(item)


def replace_item(
    endpoint: Endpoint,
    table: str,
    key: Item,
    expected: str,
    wanted: Item | None,
    rules_version: int = 0,
) -> bool:
    """Make the item `wanted`, or delete it for None, if it has the digest `expected`.

    Returns:
        Whether the item is `wanted` now. If not, somebody else has written it, and it is left alone. An attempt
        whose outcome is unknown is repeated: if it was done, the next one fails its condition and finds `wanted`.

    Raises:
        Refused: The write is refused; `is_of_an_item` tells whether other items may still be taken.
        RulesChanged: The table's rules are later than `rules_version`, unless that is 0.
        CommandFailed, Stopped: As `Endpoint.call` does.
    """
    attempt = try_to_replace(endpoint, table, key, expected, wanted, rules_version=rules_version)
    return attempt.is_done or digest_or_absent(attempt.found) == digest_or_absent(wanted)


def try_to_replace(
    endpoint: Endpoint,
    table: str,
    key: Item,
    expected: str,
    wanted: Item | None,
    on_doubt: Callable[[], None] = lambda: None,
    rules_version: int = 0,
) -> Attempt:
    """Write as `replace_item` does, and return the item that was in the way. `on_doubt` is `Endpoint.call`'s."""
    operation, members = (
        ("DeleteItem", {"Key": key}) if wanted is None else ("PutItem", {"Item": wanted})
    )
    request = {
        "TableName": table,
        **members,
        "ConditionExpression": NEVER if expected else "attribute_not_exists(#key)",
        "ExpressionAttributeNames": {"#key": next(iter(key))},
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        "ReturnConsumedCapacity": "TOTAL",
    }
    headers = {DIGEST_HEADER: expected} if expected else {}
    if rules_version:
        headers[RULES_HEADER] = str(rules_version)
    try:
        answer = endpoint.call(operation, request, headers=headers, on_doubt=on_doubt)
    except Refused as refusal:
        if refusal.code == "ConditionalCheckFailedException":
            found = msgspec.json.decode(refusal.body, type=_Failure).item
            if digest_or_absent(found) != expected:
                return Attempt(False, found)
            raise CommandFailed(
                f"{endpoint.url} cannot compare whole items: it must be Quorate,"
                f" and proxies must pass on the header {DIGEST_HEADER}"
            ) from refusal
        _check_rules(table, refusal)
        raise
    return Attempt(True, units=answer.get("ConsumedCapacity", {}).get("CapacityUnits", 0))


def replace_attribute(
    endpoint: Endpoint,
    table: str,
    key: Item,
    name: str,
    expected: AttributeValue | None,
    wanted: AttributeValue | None,
    rules_version: int,
) -> bool:
    """Give an existing item's attribute the value `wanted`, if it is `expected`. None is no such attribute.

    Writes of other attributes neither fail this one nor are lost. It returns and raises as `replace_item` does.
    """
    values = {":expected": expected, ":wanted": wanted}
    condition = "attribute_not_exists(#name)" if expected is None else "#name = :expected"
    request = {
        "TableName": table,
        "Key": key,
        "UpdateExpression": "REMOVE #name" if wanted is None else "SET #name = :wanted",
        "ConditionExpression": f"attribute_exists(#key) AND {condition}",
        "ExpressionAttributeNames": {"#key": next(iter(key)), "#name": name},
        "ExpressionAttributeValues": {at: each for at, each in values.items() if each is not None},
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    }
    headers = {RULES_HEADER: str(rules_version)} if rules_version else {}
    try:
        endpoint.call("UpdateItem", request, headers=headers)
    except Refused as refusal:
        if refusal.code == "ConditionalCheckFailedException":
            found = msgspec.json.decode(refusal.body, type=_Failure).item
            if found is None or wanted is None:
                return found is not None and name not in found
            return name in found and equal(found[name], wanted)
        _check_rules(table, refusal)
        raise
    return True


def _check_rules(table: str, refusal: Refused) -> None:
    if RULES_CHANGED in refusal.reason:
        raise RulesChanged(
            f"the settings of {table} have changed, or an erasure has begun, since its past was read."
            " Run the command again"
        ) from refusal
