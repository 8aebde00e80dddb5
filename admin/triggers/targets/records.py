"""A change as Kinesis and Kafka get it: DynamoDB's record, or Debezium's envelope. Pure."""

from base64 import b64encode
from collections.abc import Mapping
from hashlib import md5
from typing import Any, Final
from uuid import UUID

import msgspec

from admin.triggers.delivery.target import SNAPSHOT_GROUP
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import Members
from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import key_of
from proto.wire.feed_messages import FeedRecord
from runtime.streams.stream_ids import sequence_number
from runtime.streams.stream_records import user_identity

IMAGES: Final = ("Keys", "NewImage", "OldImage")

_DEBEZIUM_OPERATIONS: Final = {"INSERT": "c", "MODIFY": "u", "REMOVE": "d"}


def change_record(
    record: FeedRecord, table: TableDescription, region: str, precision: str
) -> Members:
    """Return DynamoDB's record of a change. A repeat has the same `eventID`."""
    images = {
        name: decode_item(body)
        for name, body in (("NewImage", record.new), ("OldImage", record.old))
        if body
    }
    images = {"Keys": key_of(table.key_schema, next(iter(images.values()))), **images}
    change: Members = {"ApproximateCreationDateTime": record.timestamp // 1000, **images}
    change["SizeBytes"] = sum(map(item_size, images.values()))
    if precision == "MICROSECOND":
        change |= {
            "ApproximateCreationDateTime": record.timestamp,
            "ApproximateCreationDateTimePrecision": precision,
        }
    identity = md5(
        f"{table.uuid}/{record.timestamp}/{record.position}/".encode() + record.key,
        usedforsecurity=False,
    )
    return {
        "awsRegion": region,
        "eventID": str(UUID(bytes=identity.digest(), version=4)),
        "eventName": "INSERT"
        if record.old is None
        else "REMOVE"
        if record.new is None
        else "MODIFY",
        "userIdentity": user_identity(record),
        "recordFormat": "application/json",
        "tableName": table.name,
        "dynamodb": change,
        "eventSource": "aws:dynamodb",
    }


def with_binaries_encoded_again(item: Mapping[str, Any]) -> Members:
    """Return an item as Kinesis has it: the developer guide tells readers to decode binary values twice."""
    return {name: _encoded_again(value) for name, value in item.items()}


def _encoded_again(value: Members) -> Members:
    match value:
        case {"B": text}:
            return {"B": b64encode(text.encode()).decode()}
        case {"BS": texts}:
            return {"BS": [b64encode(each.encode()).decode() for each in texts]}
        case {"L": values}:
            return {"L": list(map(_encoded_again, values))}
        case {"M": item}:
            return {"M": with_binaries_encoded_again(item)}
        case _:
            return value


def debezium_envelope(
    shown: Members, record: FeedRecord, group: int, recoveries: int, now_ms: int
) -> Members:
    """Return the envelope, without a schema, of what `change_record` has returned."""
    is_snapshot = group == SNAPSHOT_GROUP
    return {
        "before": plain_item(shown["dynamodb"].get("OldImage")),
        "after": plain_item(shown["dynamodb"].get("NewImage")),
        "source": {
            "connector": "quorate",
            "name": shown["awsRegion"],
            "table": shown["tableName"],
            "ts_ms": record.timestamp // 1000,
            "ts_us": record.timestamp,
            "snapshot": "true" if is_snapshot else "false",
            "sequence": None
            if is_snapshot
            else sequence_number(group, record.position, recoveries),
            **({"erased": True} if record.is_erased else {}),
        },
        "op": "r" if is_snapshot else _DEBEZIUM_OPERATIONS[shown["eventName"]],
        "ts_ms": now_ms,
    }


def plain_item(item: Mapping[str, Any] | None) -> Members | None:
    """Return an item without its types. Numbers keep every digit, sets become arrays, and binaries Base64."""
    return None if item is None else {name: _plain(value) for name, value in item.items()}


def _plain(value: Members) -> object:
    ((kind, content),) = value.items()
    match kind:
        case "N":
            return msgspec.Raw(content)
        case "NS":
            return list(map(msgspec.Raw, content))
        case "L":
            return list(map(_plain, content))
        case "M":
            return plain_item(content)
        case _:
            return None if kind == "NULL" else content
