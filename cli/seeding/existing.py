"""Asks a cluster what a seed would take from a table that exists. All functions raise `CommandFailed`."""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.seeding.protection import Protection
from cli.templates.contents import Step
from cli.templates.tables import MANAGED_KEY

BATCH_KEYS: Final = 100
"""The most that BatchGetItem takes."""


def overwriting(target: Endpoint, steps: Sequence[Step], keys: Mapping[str, str]) -> Iterator[Step]:
    """Yield those of one table's writes that would change or delete an item. Their keys are distinct."""

    def key_of(item: Members) -> str:
        return json.dumps({name: item[name] for name in keys})

    for at in range(0, len(steps), BATCH_KEYS):
        batch = {key_of(json.loads(step.body)): step for step in steps[at : at + BATCH_KEYS]}
        asked = {"Keys": list(map(json.loads, batch)), "ConsistentRead": True}
        left, pauses = {steps[0].table: asked}, target.pauses()
        while left:
            answer = target.call("BatchGetItem", {"RequestItems": left})
            for item in (item for items in answer["Responses"].values() for item in items):
                step = batch[key_of(item)]
                if step.is_delete or _unordered(json.loads(step.body)) != _unordered(item):
                    yield step
                pauses = target.pauses()
            if left := answer.get("UnprocessedKeys"):
                pauses.wait(f"{target.url} leaves reads of {steps[0].table} unprocessed")


def _unordered(value: Any) -> Any:
    """Return an item or a part of it with its sets as Python's."""
    match value:
        case {"SS": list(members)} | {"NS": list(members)} | {"BS": list(members)}:
            return (*value, set(members))
        case dict():
            return {name: _unordered(each) for name, each in value.items()}
        case list():
            return list(map(_unordered, value))
        case _:
            return value


def lacking(target: Endpoint, table: Members, protection: Protection) -> Iterator[str]:
    """Yield the kinds of protection that a described table lacks, and that `quorate seed` does not add to it."""
    checks: dict[str, Callable[[], object]] = {
        "encryption": lambda: _has_key(target, table, protection.wanted["encryption"]),
        "deletion-protection": lambda: table.get("DeletionProtectionEnabled"),
        "policies": lambda: all(
            _has_policy(target, table.get(it)) for it in protection.wanted["policies"]
        ),
        "replicas": lambda: table.get("Replicas"),
    }
    return (kind for kind, has in checks.items() if kind in protection.wanted and not has())


def _has_key(target: Endpoint, table: Members, key: str) -> bool:
    arn = (table.get("SSEDescription") or {}).get("KMSMasterKeyArn", "")
    if not arn or key in (arn, MANAGED_KEY):
        return bool(arn)
    try:
        found = target.service("kms", "TrentService").call("DescribeKey", {"KeyId": key})
    except Refused as refusal:
        if refusal.code in ("NotFoundException", "InvalidArnException"):
            return False
        raise
    return bool(found["KeyMetadata"]["Arn"] == arn)


def _has_policy(target: Endpoint, arn: str | None) -> bool:
    try:
        return bool(arn and target.call("GetResourcePolicy", {"ResourceArn": arn}))
    except Refused as refusal:
        if refusal.code == "PolicyNotFoundException":
            return False
        raise
