"""Builds the `messages.TableRules` that a table's partitions need from its description."""

from dataclasses import replace

import msgspec

from catalog.global_tables.key_secrets import inheritance_of
from catalog.global_tables.members import State, members_of
from catalog.global_tables.repairs import admitted_regions, epoch_of, horizon_us, loss_accepted_ms
from catalog.regions import region_number
from catalog.strong_tables.streams import recorded_labels
from catalog.tables.key_conversions import is_hidden
from catalog.tables.table_descriptions import TableDescription
from proto.wire.feed_messages import (
    FENCED,
    HIDDEN,
    NO_FENCE,
    Fence,
    GlobalIndexRule,
    LocalIndexRule,
    StreamRule,
    TableRules,
)
from proto.wire.region_messages import PeerRule, RegionRule, RepairRule, Repairs

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(TableRules).decode


def local_index_rules(table: TableDescription) -> list[LocalIndexRule]:
    """Return the rules of the table's local indexes, by number."""
    rules = []
    for number, index in enumerate(table.local_indexes, 1):
        projected = index.projected(table.key_schema)
        attributes = None if projected is None else sorted(projected)
        rules.append(
            LocalIndexRule(number, index.name, index.sort_name, index.sort_type, attributes)
        )
    return rules


def global_index_rules(table: TableDescription) -> list[GlobalIndexRule]:
    """Return the rules of the table's global indexes, except those that are being deleted."""
    rules = []
    for index in table.global_indexes:
        if index.status == "DELETING":
            continue
        projected = index.projected(table.key_schema)
        rules.append(
            GlobalIndexRule(
                index.number,
                index.name,
                list(index.partition_keys),
                list(index.sort_keys),
                None if projected is None else sorted(projected),
                index.is_added,
                index.vector,
                table.key_schema.secret,
            )
        )
    return rules


def table_rules(table: TableDescription) -> TableRules:
    """Return the rules that each partition of the table must know.

    A table that is being deleted has no stream, feeds no index, expires no item and takes no client writes. Other
    regions still get its remaining changes. The partitions that a strong table has left in its source region do
    nothing either, until the table is loaded into them again. A load appears in no stream.
    """
    if table.status == "DELETING" or (table.is_remote and not table.is_loading):
        table = replace(table, global_indexes=(), stream=None, time_to_live=None, feed_label="")
    elif table.is_remote:
        table = replace(table, stream=None, feed_label="")
    live = table.time_to_live
    return TableRules(
        table.rules_version,
        list(table.key_schema.names),
        global_index_rules(table),
        _stream_rule(table),
        live.attribute if live is not None and live.is_enabled else None,
        local_index_rules(table),
        _replication_rule(table),
        table.status == "DELETING",
        table.archive,
        table.is_loading,
        _fence(table),
        table.is_copied,
        has_digests=bool(table.key_schema.secret),
        erasures=list(table.erasing),
    )


def _fence(table: TableDescription) -> Fence:
    """Return what the table's partitions refuse. They are hidden while its items are served by other ones."""
    strong = table.strong
    if is_hidden(table.name):
        return HIDDEN
    if strong is not None and (table.is_remote or table.is_loading or strong.phase == "ENDED"):
        return HIDDEN
    if table.status == "DELETING" and table.is_fenced and table.key_refusal:
        return HIDDEN  # its intents cannot be committed, so its shards must close without them
    if table.quarantine is not None:
        return FENCED
    return FENCED if table.is_fenced else NO_FENCE


def _stream_rule(table: TableDescription) -> StreamRule | None:
    """Return the stream that partitions record. Streaming destinations need both images, also without a stream.

    Readers are shown only the view of a stream's row, and no shard whose label has no row.
    """
    if table.status != "DELETING" and (labels := recorded_labels(table)):
        return StreamRule(" ".join(labels), "NEW_AND_OLD_IMAGES")
    stream = table.stream
    if not table.feed_label:
        return None if stream is None else StreamRule(stream.label, stream.view)
    label = f"{table.feed_label}/{table.last_stream_label}" if stream is None else stream.label
    return StreamRule(label, "NEW_AND_OLD_IMAGES")


def _replication_rule(table: TableDescription) -> RegionRule | None:
    """Return the rule of a table with a global id, even without a peer: a later one needs its deletions."""
    replication = table.replication
    if replication is None:
        return None
    own = members_of(replication).get(replication.region)
    if not replication.peers and (own is None or own.has_ended):
        return None
    number = region_number(replication.region)
    return RegionRule(number, replication.peers, repair=repair_rule(table))


def repair_rule(table: TableDescription) -> RepairRule | None:
    """Return the rule for a table's repairs from other regions; None until its replica is migrated."""
    if (replication := table.replication) is None:
        return None
    members = members_of(replication)
    own = members.pop(replication.region, None)
    if own is None or not own.can_repair:
        return None
    peers = [
        PeerRule(region, each.replica_id, each.is_source)
        for region, each in members.items()
        if not each.has_ended
    ]
    return RepairRule(
        own.replica_id,
        peers,
        epoch_of(replication),
        horizon_us(replication),
        table.created_ms * 1000,
        any(each.state is State.FILLING for each in members.values()),
        admitted_regions(replication),
        loss_accepted_ms(replication),
        _inherited(table),
    )


def _inherited(table: TableDescription) -> Repairs | None:
    if (old := inheritance_of(table)) is None:
        return None
    return Repairs(floor_us=old.fresh_us, is_filled=old.is_whole, awaits_items=old.awaits_items)


def encode_rules(rules: TableRules) -> bytes:
    """Encode rules as the opaque bytes that control calls carry."""
    return _encode(rules)


def decode_rules(data: bytes) -> TableRules:
    """Decode the result of `encode_rules`.

    Raises:
        ValueError: The data is malformed.
    """
    try:
        return _decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise ValueError(f"table rules: {error}") from error
