"""Converts a table's catalog row (`rows.py`) to an item and back, with helpers for the items of other rows.

Readers ignore attributes that they do not know. What a release adds is left out while it has its default, so that
an older one reads the row as it was.
"""

from collections.abc import Mapping
from typing import Any, Final, TypeAlias, TypeVar, cast

import msgspec

from catalog.regions import ReplicaStatus, Replication, SharedSetting, TableReplica
from catalog.stretch import Quarantine, StrongTable
from catalog.tables.encryption import Encryption
from catalog.tables.lineage import NO_LINEAGE, Lineage
from catalog.tables.table_descriptions import (
    BillingMode,
    StreamSetting,
    StreamView,
    TableDescription,
    TableStatus,
    TimeToLive,
)
from datamodel.items.erased_keys import ErasureRule
from datamodel.items.global_indexes import GlobalIndex, IndexStatus
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex, ProjectionType
from datamodel.items.vectors import VectorSpec

Item: TypeAlias = dict[str, dict[str, Any]]
_T = TypeVar("_T")


def text(value: str) -> dict[str, Any]:
    """The attribute value of a text."""
    return {"S": value}


def number(value: int) -> dict[str, Any]:
    """The attribute value of a whole number."""
    return {"N": str(value)}


def integer(item: Mapping[str, Mapping[str, Any]], name: str) -> int:
    """A whole number that an item has under a name."""
    return int(item[name]["N"])


def integer_or(item: Mapping[str, Mapping[str, Any]], name: str, default: int) -> int:
    """A whole number that an item has under a name, or the default if it has none."""
    return int(item[name]["N"]) if name in item else default


_OPTIONAL_TABLE_NUMBERS: Final = (
    "on_demand_since_ms",
    "increased_ms",
    "decreased_ms",
    "table_class_ms",
    "converted_ms",
    "keys_converted_ms",
    "deleted_ms",
    "max_read_units",
    "max_write_units",
)
_VERSIONS: Final = ("protection_version", "recovery_version")


def table_attributes(row: TableDescription) -> Item:
    """What a table's item has besides its keys and its version."""
    item: Item = {
        "name": text(row.name),
        "table_id": number(row.table_id),
        "uuid": text(row.uuid),
        "status": text(row.status),
        "key_schema": key_schema_item(row.key_schema),
        "attribute_definitions": _pairs(row.attribute_definitions),
        "billing_mode": text(row.billing_mode),
        "read_units": number(row.read_units),
        "write_units": number(row.write_units),
        "created_ms": number(row.created_ms),
        "decreases": number(row.decreases),
        "tags": _pairs(row.tags),
        "deletion_protection": {"BOOL": row.deletion_protection},
        "warm_read_units": number(row.warm_read_units),
        "warm_write_units": number(row.warm_write_units),
    }
    if row.local_indexes:
        item["local_indexes"] = {"L": [{"M": _local_index(index)} for index in row.local_indexes]}
    if row.global_indexes:
        indexes = [{"M": _global_index(index)} for index in row.global_indexes]
        item["global_indexes"] = {"L": indexes}
    if row.vector_indexes:
        item["format"] = number(2)  # they are stored among the global secondary indexes
    if row.next_index_number != 1:
        item["next_index_number"] = number(row.next_index_number)
    if row.stream is not None:
        item["stream"] = {"M": {"label": text(row.stream.label), "view": text(row.stream.view)}}
    if row.last_stream_label is not None:
        item["last_stream_label"] = text(row.last_stream_label)
    if row.time_to_live is not None:
        live = row.time_to_live
        item["time_to_live"] = {
            "M": {
                "attribute": text(live.attribute),
                "is_enabled": {"BOOL": live.is_enabled},
                "is_changing": {"BOOL": live.is_changing},
                "changed_ms": number(live.changed_ms),
            }
        }
    if row.rules_version != 1:
        item["rules_version"] = number(row.rules_version)
    if row.switches_ms:
        item["switches_ms"] = {"L": [number(each) for each in row.switches_ms]}
    if row.replication is not None:
        item["replication"] = {"M": _replication(row.replication)}
    if row.archive:
        item["archive"] = text(row.archive)
    if row.feed_label:
        item["feed_label"] = text(row.feed_label)
    if row.is_loading:
        item["is_loading"] = {"BOOL": True}
    if row.encryption is not None:
        item["encryption"] = text(msgspec.json.encode(row.encryption).decode())
    if row.strong is not None:
        item["strong"] = text(msgspec.json.encode(row.strong).decode())
    if row.former_global_ids:
        item["former_global_ids"] = {"L": [text(each) for each in row.former_global_ids]}
    if row.is_warm_asked:
        item["is_warm_asked"] = {"BOOL": True}
    if row.is_opened:
        item["is_opened"] = {"BOOL": True}
    if row.quarantine is not None:
        item["quarantine"] = text(msgspec.json.encode(row.quarantine).decode())
    if row.is_fenced:
        item["is_fenced"] = {"BOOL": True}
    if row.strong is not None or row.is_fenced or row.former_global_ids:
        # Its items may be in another cluster. And no writer may drop the former ids, because without those
        # a table that has just become regional looks like one whose catalog has gone back.
        item["format"] = number(3)
    if row.former_uuid:
        item["former_uuid"] = text(row.former_uuid)
    if row.kept_uuid:
        item["kept_uuid"] = text(row.kept_uuid)
    if row.lineage != NO_LINEAGE:
        item["lineage"] = text(msgspec.json.encode(row.lineage).decode())
    if row.may_have_old_scans:
        item["may_have_old_scans"] = {"BOOL": True}
    if row.converts_to:
        item["converts_to"] = number(row.converts_to)
    if row.converted_from:
        item["converted_from"] = number(row.converted_from)
    if row.erasing:
        item["erasing"] = text(msgspec.json.encode(row.erasing).decode())
    if row.key_schema.secret or row.converts_to:
        # A router without the secret would look for items in the wrong places.
        item["format"] = number(4)
    item |= {name: number(value) for name in _VERSIONS if (value := getattr(row, name))}
    if row.table_class is not None:
        item["table_class"] = text(row.table_class)
    for name in _OPTIONAL_TABLE_NUMBERS:
        value = getattr(row, name)
        if value is not None:
            item[name] = number(value)
    return item


def _replication(of: Replication) -> Item:
    item: Item = {
        "global_id": text(of.global_id),
        "region": text(of.region),
        "replicas": _pairs(tuple((each.region, each.status) for each in of.replicas)),
    }
    if of.settings:
        item["settings"] = {
            "L": [
                {"L": [text(s.name), text(s.value), number(s.changed_ms), text(s.region)]}
                for s in of.settings
            ]
        }
    if gone := [text(each.region) for each in of.replicas if each.is_gone]:
        item["gone"] = {"L": gone}
    if of.legacy_ms:
        item["legacy_ms"] = number(of.legacy_ms)
        item["is_leaving"] = {"BOOL": of.is_leaving}
    if of.awaits_copy:
        item["awaits_copy"] = {"BOOL": True}
    if of.withheld:
        item["withheld"] = {"M": {name: number(until_us) for name, until_us in of.withheld}}
    return item


def key_schema_item(schema: KeySchema) -> dict[str, Any]:
    """The attribute value of a key schema."""
    keys = {
        "partition_name": text(schema.partition_name),
        "partition_type": text(schema.partition_type),
    }
    if schema.sort_name is not None and schema.sort_type is not None:
        keys |= {"sort_name": text(schema.sort_name), "sort_type": text(schema.sort_type)}
    if schema.secret:
        keys["secret"] = text(schema.secret.hex())
    return {"M": keys}


_INDEX_NUMBERS: Final = (
    "read_units",
    "write_units",
    "decreases",
    "warm_read_units",
    "warm_write_units",
)
_INDEX_FLAGS: Final = ("is_added", "is_backfilling")
_OPTIONAL_INDEX_NUMBERS: Final = (
    "increased_ms",
    "decreased_ms",
    "max_read_units",
    "max_write_units",
)


def _global_index(index: GlobalIndex) -> Item:
    item: Item = {
        "name": text(index.name),
        "number": number(index.number),
        "partition_keys": _pairs(index.partition_keys),
        "sort_keys": _pairs(index.sort_keys),
        "projection": text(index.projection),
        "non_key_attributes": {"L": [text(name) for name in index.non_key_attributes]},
        "status": text(index.status),
    }
    for name in _INDEX_NUMBERS:
        item[name] = number(getattr(index, name))
    for name in _OPTIONAL_INDEX_NUMBERS:
        value = getattr(index, name)
        if value is not None:
            item[name] = number(value)
    for name in _INDEX_FLAGS:
        item[name] = {"BOOL": getattr(index, name)}
    if index.is_warm_asked:
        item["is_warm_asked"] = {"BOOL": True}
    if index.vector is not None:
        item |= {
            "vector_attribute": text(index.vector.attribute),
            "dimensions": number(index.vector.dimensions),
            "distance": text(index.vector.distance),
            "filters": _pairs(index.vector.filters),
        }
    return item


def _local_index(index: LocalIndex) -> Item:
    return {
        "name": text(index.name),
        "sort_name": text(index.sort_name),
        "sort_type": text(index.sort_type),
        "projection": text(index.projection),
        "non_key_attributes": {"L": [text(name) for name in index.non_key_attributes]},
    }


def _pairs(pairs: tuple[tuple[str, str], ...]) -> dict[str, Any]:
    return {"L": [{"L": [text(first), text(second)]} for first, second in pairs]}


def parse_table(item: Mapping[str, Mapping[str, Any]]) -> TableDescription:
    """The table whose row an item is."""
    optional = {
        name: int(item[name]["N"]) if name in item else None for name in _OPTIONAL_TABLE_NUMBERS
    }
    return TableDescription(
        name=item["name"]["S"],
        table_id=integer(item, "table_id"),
        uuid=item["uuid"]["S"],
        status=cast("TableStatus", item["status"]["S"]),
        key_schema=parse_key_schema(item["key_schema"]["M"]),
        attribute_definitions=_parse_pairs(item["attribute_definitions"]),
        billing_mode=cast("BillingMode", item["billing_mode"]["S"]),
        created_ms=integer(item, "created_ms"),
        read_units=integer(item, "read_units"),
        write_units=integer(item, "write_units"),
        decreases=integer(item, "decreases"),
        tags=_parse_pairs(item["tags"]),
        table_class=item["table_class"]["S"] if "table_class" in item else None,
        deletion_protection=item["deletion_protection"]["BOOL"],
        warm_read_units=integer(item, "warm_read_units"),
        warm_write_units=integer(item, "warm_write_units"),
        version=integer(item, "version"),
        local_indexes=tuple(
            LocalIndex(
                index["M"]["name"]["S"],
                index["M"]["sort_name"]["S"],
                index["M"]["sort_type"]["S"],
                cast("ProjectionType", index["M"]["projection"]["S"]),
                tuple(name["S"] for name in index["M"]["non_key_attributes"]["L"]),
            )
            for index in item.get("local_indexes", {"L": ()})["L"]
        ),
        global_indexes=tuple(
            _parse_global_index(index["M"]) for index in item.get("global_indexes", {"L": ()})["L"]
        ),
        next_index_number=integer_or(item, "next_index_number", 1),
        stream=_parse_stream_setting(item["stream"]["M"]) if "stream" in item else None,
        last_stream_label=item["last_stream_label"]["S"] if "last_stream_label" in item else None,
        time_to_live=(
            _parse_time_to_live(item["time_to_live"]["M"]) if "time_to_live" in item else None
        ),
        rules_version=integer_or(item, "rules_version", 1),
        switches_ms=tuple(int(each["N"]) for each in item.get("switches_ms", {"L": ()})["L"]),
        replication=_parse_replication(item["replication"]["M"]) if "replication" in item else None,
        feed_label=item["feed_label"]["S"] if "feed_label" in item else "",
        archive=item["archive"]["S"] if "archive" in item else "",
        is_loading="is_loading" in item,
        encryption=_parse_json(item, "encryption", Encryption),
        strong=_parse_json(item, "strong", StrongTable),
        quarantine=_parse_json(item, "quarantine", Quarantine),
        is_fenced="is_fenced" in item,
        is_opened="is_opened" in item,
        is_warm_asked="is_warm_asked" in item,
        erasing=_parse_erasing(item["erasing"]["S"]) if "erasing" in item else (),
        former_uuid=item["former_uuid"]["S"] if "former_uuid" in item else "",
        kept_uuid=item["kept_uuid"]["S"] if "kept_uuid" in item else "",
        lineage=_parse_json(item, "lineage", Lineage) or NO_LINEAGE,
        may_have_old_scans="may_have_old_scans" in item,
        converts_to=integer_or(item, "converts_to", 0),
        converted_from=integer_or(item, "converted_from", 0),
        protection_version=integer_or(item, "protection_version", 0),
        recovery_version=integer_or(item, "recovery_version", 0),
        former_global_ids=tuple(
            each["S"] for each in item.get("former_global_ids", {"L": ()})["L"]
        ),
        **optional,
    )


def _parse_json(item: Mapping[str, Mapping[str, Any]], name: str, kind: type[_T]) -> _T | None:
    """Return the value that an item has as JSON under a name; None if it has none."""
    try:
        return msgspec.json.decode(item[name]["S"], type=kind) if name in item else None
    except msgspec.MsgspecError as error:
        raise ValueError(str(error)) from error


def parse_key_schema(keys: Mapping[str, Mapping[str, Any]]) -> KeySchema:
    """The key schema whose attribute value had these members."""
    return KeySchema(
        keys["partition_name"]["S"],
        keys["partition_type"]["S"],
        keys["sort_name"]["S"] if "sort_name" in keys else None,
        keys["sort_type"]["S"] if "sort_type" in keys else None,
        bytes.fromhex(keys["secret"]["S"]) if "secret" in keys else b"",
    )


def _parse_global_index(index: Mapping[str, Mapping[str, Any]]) -> GlobalIndex:
    optional = {name: integer(index, name) for name in _OPTIONAL_INDEX_NUMBERS if name in index}
    return GlobalIndex(
        name=index["name"]["S"],
        number=integer(index, "number"),
        partition_keys=_parse_pairs(index["partition_keys"]),
        sort_keys=_parse_pairs(index["sort_keys"]),
        projection=cast("ProjectionType", index["projection"]["S"]),
        non_key_attributes=tuple(name["S"] for name in index["non_key_attributes"]["L"]),
        status=cast("IndexStatus", index["status"]["S"]),
        is_added=index["is_added"]["BOOL"],
        is_backfilling=index["is_backfilling"]["BOOL"],
        read_units=integer(index, "read_units"),
        write_units=integer(index, "write_units"),
        decreases=integer(index, "decreases"),
        warm_read_units=integer(index, "warm_read_units"),
        warm_write_units=integer(index, "warm_write_units"),
        is_warm_asked="is_warm_asked" in index,
        increased_ms=optional.get("increased_ms"),
        decreased_ms=optional.get("decreased_ms"),
        max_read_units=optional.get("max_read_units"),
        max_write_units=optional.get("max_write_units"),
        vector=_parse_vector(index) if "vector_attribute" in index else None,
    )


def _parse_vector(index: Mapping[str, Mapping[str, Any]]) -> VectorSpec:
    attribute, distance = index["vector_attribute"]["S"], index["distance"]["S"]
    return VectorSpec(
        attribute, integer(index, "dimensions"), distance, _parse_pairs(index["filters"])
    )


def _parse_stream_setting(stream: Mapping[str, Mapping[str, Any]]) -> StreamSetting:
    return StreamSetting(stream["label"]["S"], cast("StreamView", stream["view"]["S"]))


def _parse_erasing(stored: str) -> tuple[ErasureRule, ...]:
    return msgspec.json.decode(stored, type=tuple[ErasureRule, ...])


def _parse_time_to_live(live: Mapping[str, Mapping[str, Any]]) -> TimeToLive:
    return TimeToLive(
        live["attribute"]["S"],
        live["is_enabled"]["BOOL"],
        live["is_changing"]["BOOL"],
        integer(live, "changed_ms"),
    )


def _parse_replication(found: Mapping[str, Mapping[str, Any]]) -> Replication:
    withheld = found.get("withheld", {"M": {}})["M"]
    gone = {each["S"] for each in found.get("gone", {"L": ()})["L"]}
    return Replication(
        found["global_id"]["S"],
        found["region"]["S"],
        tuple(
            TableReplica(region, cast("ReplicaStatus", status), region in gone)
            for region, status in _parse_pairs(found["replicas"])
        ),
        tuple(
            SharedSetting(name["S"], value["S"], int(changed["N"]), region["S"])
            for name, value, changed, region in (
                each["L"] for each in found.get("settings", {"L": ()})["L"]
            )
        ),
        integer_or(found, "legacy_ms", 0),
        "is_leaving" in found and found["is_leaving"]["BOOL"],
        "awaits_copy" in found,
        tuple((name, integer(withheld, name)) for name in sorted(withheld)),
    )


def _parse_pairs(value: Mapping[str, Any]) -> tuple[tuple[str, str], ...]:
    return tuple((pair["L"][0]["S"], pair["L"][1]["S"]) for pair in value["L"])
