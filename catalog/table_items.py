"""The layout of a table's catalog row (`rows.py`), as far as it does not follow from the types of the fields."""

from typing import Any, Final

from catalog.item_layouts import (
    NUMBER,
    Codec,
    Item,
    Layout,
    StoredItem,
    always,
    as_json,
    as_text,
    codec_of,
    if_set,
    integer,
    list_of,
    map_of,
    number,
    row_version,
    text,
    together,
)
from catalog.regions import Replication, SharedSetting, TableReplica
from catalog.stretch import Quarantine, StrongTable
from catalog.tables.encryption import Encryption
from catalog.tables.lineage import Lineage
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import ErasureRule
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex
from datamodel.items.vectors import VectorSpec

KEY_SCHEMA: Final = Layout(KeySchema, secret=as_text(bytes.hex, bytes.fromhex)).codec
_PAIRS: Final = codec_of(tuple[tuple[str, str], ...])
_LOCAL_INDEX: Final = Layout(
    LocalIndex, always("name sort_name sort_type projection non_key_attributes")
)


def _vector_attributes(index: GlobalIndex) -> Item:
    if index.vector is None:
        return {}
    return {
        "vector_attribute": text(index.vector.attribute),
        "dimensions": number(index.vector.dimensions),
        "distance": text(index.vector.distance),
        "filters": _PAIRS.write(index.vector.filters),
    }


def _find_vector(item: StoredItem) -> VectorSpec | None:
    if "vector_attribute" not in item:
        return None
    attribute, distance = item["vector_attribute"]["S"], item["distance"]["S"]
    filters = _PAIRS.read(item["filters"])
    return VectorSpec(attribute, integer(item, "dimensions"), distance, filters)


_GLOBAL_INDEX: Final = Layout(
    GlobalIndex,
    always("name number partition_keys sort_keys projection non_key_attributes status"),
    always("read_units write_units decreases warm_read_units warm_write_units"),
    if_set("increased_ms decreased_ms max_read_units max_write_units"),
    always("is_added is_backfilling"),
    if_set("is_warm_asked"),
    _vector_attributes,
    vector=_find_vector,
)


def _write_setting(of: SharedSetting) -> dict[str, Any]:
    return {"L": [text(of.name), text(of.value), number(of.changed_ms), text(of.region)]}


def _read_setting(stored: Any) -> SharedSetting:
    name, value, changed, region = stored["L"]
    return SharedSetting(name["S"], value["S"], int(changed["N"]), region["S"])


def _gone_regions(of: Replication) -> Item:
    gone = [text(each.region) for each in of.replicas if each.is_gone]
    return {"gone": {"L": gone}} if gone else {}


def _find_replicas(item: StoredItem) -> tuple[TableReplica, ...]:
    gone = {each["S"] for each in item.get("gone", {"L": ()})["L"]}
    pairs = _PAIRS.read(item["replicas"])
    return tuple(TableReplica(region, status, region in gone) for region, status in pairs)


_REPLICATION: Final = Layout(
    Replication,
    always("global_id region"),
    lambda of: {"replicas": _PAIRS.write((each.region, each.status) for each in of.replicas)},
    if_set("settings"),
    _gone_regions,
    together("legacy_ms is_leaving"),
    replicas=_find_replicas,
    settings=list_of(Codec(_write_setting, _read_setting)),
    withheld=map_of(NUMBER),
)


def row_format(least: int, is_needed: object) -> Item:
    """Return the attribute that keeps releases below a format from a row, if needed. A later one replaces it."""
    return {"format": number(least)} if is_needed else {}


TABLE: Final = Layout(
    TableDescription,
    always("name table_id uuid status key_schema attribute_definitions billing_mode"),
    always("read_units write_units created_ms decreases tags deletion_protection"),
    always("warm_read_units warm_write_units"),
    if_set("local_indexes global_indexes"),
    # Vector indexes are stored among the global secondary indexes.
    lambda row: row_format(2, row.vector_indexes),
    if_set("next_index_number stream last_stream_label time_to_live rules_version switches_ms"),
    if_set("replication archive feed_label is_loading encryption strong former_global_ids"),
    if_set("is_warm_asked is_opened quarantine is_fenced"),
    # Its items may be in another cluster. And no writer may drop the former ids, because without those
    # a table that has just become regional looks like one whose catalog has gone back.
    lambda row: row_format(3, row.strong or row.is_fenced or row.former_global_ids),
    if_set("former_uuid kept_uuid lineage may_have_old_scans converts_to converted_from erasing"),
    # A router without the secret would look for items in the wrong places.
    lambda row: row_format(4, row.key_schema.secret or row.converts_to),
    if_set("protection_version recovery_version table_class on_demand_since_ms increased_ms"),
    if_set("decreased_ms table_class_ms converted_ms keys_converted_ms deleted_ms"),
    version=row_version,
    key_schema=KEY_SCHEMA,
    local_indexes=list_of(_LOCAL_INDEX.codec),
    global_indexes=list_of(_GLOBAL_INDEX.codec),
    replication=_REPLICATION.codec,
    encryption=as_json(Encryption),
    strong=as_json(StrongTable),
    quarantine=as_json(Quarantine),
    lineage=as_json(Lineage),
    erasing=as_json(tuple[ErasureRule, ...]),
)
