"""CreateTable: what a request may ask, and the description of the table that comes of it.

Pure: times and identities are given. The structure of a request (types, lengths, enums, required members) has
been checked before (`datamodel.api.shapes`); here are the rules between members, in the service's order and words.
What this version cannot do is refused by name, never ignored.

Sources: messages and precedence as recorded on the service by the authors of dynalite, and in 2026 in the
published findings on the service by the authors of an AWS controller (tags, warm and on-demand throughput).
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final

from catalog.tables.encryption import requested_key
from catalog.tables.global_index_requests import (
    BELOW_INITIAL,
    CAPACITY_UNITS_BOUND,
    check_defined,
    checked_projection,
    global_index_keys,
    new_global_indexes,
)
from catalog.tables.table_descriptions import (
    CREATE_PARTITIONS_MAX,
    INVALID,
    PARTITIONS_TAG,
    BillingMode,
    StreamSetting,
    TableDescription,
    default_warm_units,
)
from catalog.tables.tags import check_long_s, checked_tags
from catalog.tables.vector_indexes import check_vector_indexes, new_vector_indexes
from datamodel.api.requests.tables import (
    AttributeDefinition,
    CreateTableInput,
    KeySchemaElement,
    LocalSecondaryIndex,
    OnDemandThroughput,
    ProvisionedThroughput,
    StreamSpecification,
    WarmThroughput,
)
from datamodel.errors import ValidationError
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex
from datamodel.limits import LOCAL_INDEXES_MAX

TABLE_CLASSES: Final = ("STANDARD", "STANDARD_INFREQUENT_ACCESS")

BOTH_UNITS_ON_DEMAND: Final = (
    INVALID
    + "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is "
    "PAY_PER_REQUEST"
)


def new_table(
    request: CreateTableInput, name: str, *, table_id: int, uuid: str, now_ms: int
) -> TableDescription:
    """The description of the table that a CreateTable request asks for, in status CREATING.

    Args:
        request: Structurally valid.
        name: The table's name (`table_descriptions.table_name_of`).
        table_id: Number for its keyspace.
        uuid: Its TableId.
        now_ms: Wall clock.

    Raises:
        ValidationError: The request breaks a rule, or asks for what this version does not do.
    """
    tags = checked_tags(request.Tags or ())
    mode, read_units, write_units = _new_throughput(request)
    check_long_s(tags)
    schema = _key_schema(request)
    local_indexes, global_indexes = new_indexes(request, schema, mode)
    stream = _new_stream(request.StreamSpecification, now_ms)
    _refuse_unsupported_at_create(request)
    if request.TableClass is not None:
        check_table_class(request.TableClass)
    definitions = request.AttributeDefinitions or ()
    _check_partitions_tag(tags)
    max_read, max_write = _new_on_demand_limits(request.OnDemandThroughput, mode)
    table = TableDescription(
        name=name,
        table_id=table_id,
        uuid=uuid,
        status="CREATING",
        key_schema=schema,
        attribute_definitions=tuple((d.AttributeName, d.AttributeType) for d in definitions),
        billing_mode=mode,
        created_ms=now_ms,
        read_units=read_units,
        write_units=write_units,
        on_demand_since_ms=now_ms if mode == "PAY_PER_REQUEST" else None,
        tags=tuple(sorted(tags.items())),
        table_class=request.TableClass,
        deletion_protection=bool(request.DeletionProtectionEnabled),
        max_read_units=max_read,
        max_write_units=max_write,
        local_indexes=local_indexes,
        global_indexes=global_indexes,
        next_index_number=len(global_indexes) + 1,
        stream=stream,
        last_stream_label=None if stream is None else stream.label,
    )
    check_vector_indexes(table)
    warm_read, warm_write = _new_warm_units(request.WarmThroughput, table)
    is_asked = request.WarmThroughput not in (None, WarmThroughput())
    return replace(
        table, warm_read_units=warm_read, warm_write_units=warm_write, is_warm_asked=is_asked
    )


def _check_all_used(
    definitions: Sequence[AttributeDefinition],
    schema: KeySchema,
    indexes: Sequence[Sequence[str]] = (),
) -> None:
    used = list(dict.fromkeys((*schema.names, *(name for key in indexes for name in key))))
    if len(definitions) == len(used):
        return
    if not indexes:
        raise ValidationError(
            f"{INVALID}Number of attributes in KeySchema does not exactly match number of attributes "
            "defined in AttributeDefinitions"
        )
    defined = ", ".join(definition.AttributeName for definition in definitions)
    raise ValidationError(
        f"{INVALID}Some AttributeDefinitions are not used. AttributeDefinitions: [{defined}], "
        f"keys used: [{', '.join(used)}]"
    )


def _new_throughput(request: CreateTableInput) -> tuple[BillingMode, int, int]:
    throughput = request.ProvisionedThroughput
    if request.BillingMode == "PAY_PER_REQUEST":
        if throughput is not None:
            raise ValidationError(BOTH_UNITS_ON_DEMAND)
        return "PAY_PER_REQUEST", 0, 0
    if throughput is None:
        raise ValidationError(
            f"{INVALID}ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode "
            "is PROVISIONED"
        )
    check_bounds(throughput)
    return "PROVISIONED", throughput.ReadCapacityUnits, throughput.WriteCapacityUnits


def check_bounds(throughput: ProvisionedThroughput) -> None:
    """Refuse capacity units that no quota could ever allow."""
    for member in ("ReadCapacityUnits", "WriteCapacityUnits"):
        units = getattr(throughput, member)
        if units > CAPACITY_UNITS_BOUND:
            raise ValidationError(f"Given value {units} for {member} is out of bounds")


def _key_schema(request: CreateTableInput) -> KeySchema:
    elements = request.KeySchema
    definitions = request.AttributeDefinitions
    if definitions is None:
        raise _null_member("attributeDefinitions")
    if elements is None:
        raise _null_member("keySchema")
    if len(elements) > 2:
        raise ValidationError(
            f"1 validation error detected: Value '{_printed(elements)}' at 'keySchema' failed to satisfy "
            "constraint: Member must have length less than or equal to 2"
        )
    types = attribute_types(definitions)
    if len(elements) > len(definitions):
        raise ValidationError("Invalid KeySchema: Some index key attribute have no definition")
    return checked_key_schema(elements, types)


def checked_key_schema(elements: Sequence[KeySchemaElement], types: Mapping[str, str]) -> KeySchema:
    """A key schema of one or two elements, of a table or an index.

    Args:
        elements: As the request has them.
        types: Types of the defined attributes by their names.

    Raises:
        ValidationError: The key schema is invalid.
    """
    names = [element.AttributeName for element in elements]
    check_defined(names, types)
    if len(set(names)) != len(names):
        raise ValidationError(
            "Both the Hash Key and the Range Key element in the KeySchema have the same name"
        )
    if elements[0].KeyType != "HASH":
        raise ValidationError(
            "Invalid KeySchema: The first KeySchemaElement is not a HASH key type"
        )
    if len(elements) == 1:
        return KeySchema(names[0], types[names[0]])
    if elements[1].KeyType != "RANGE":
        raise ValidationError(
            "Invalid KeySchema: The second KeySchemaElement is not a RANGE key type"
        )
    return KeySchema(names[0], types[names[0]], names[1], types[names[1]])


def new_indexes(
    request: CreateTableInput, table: KeySchema, mode: BillingMode
) -> tuple[tuple[LocalIndex, ...], tuple[GlobalIndex, ...]]:
    """The local and the global indexes that a CreateTable request asks for.

    The check that some key uses every defined attribute comes after the checks of the indexes' keys, and before
    their other checks.

    Raises:
        ValidationError: A rule is broken.
    """
    asked_local, asked_global = request.LocalSecondaryIndexes, request.GlobalSecondaryIndexes
    definitions = request.AttributeDefinitions or ()
    if asked_local is not None and not asked_local:
        raise ValidationError(f"{INVALID}List of LocalSecondaryIndexes is empty")
    if asked_local is not None and table.sort_name is None:
        raise ValidationError(
            f"{INVALID}Table KeySchema does not have a range key, which is required when specifying a "
            "LocalSecondaryIndex"
        )
    types = attribute_types(definitions)
    schemas = [
        _index_schema(index, position, table, types)
        for position, index in enumerate(asked_local or (), 1)
    ]
    if asked_global is not None and not asked_global:
        _new_local_indexes(asked_local or (), schemas)
        raise ValidationError(f"{INVALID}List of GlobalSecondaryIndexes is empty")
    keys = [global_index_keys(index.KeySchema, types) for index in asked_global or ()]
    used = [schema.names for schema in schemas]
    used += [tuple(name for name, _ in (*hashes, *ranges)) for hashes, ranges in keys]
    vector_indexes = new_vector_indexes(request.VectorIndexes, len(keys) + 1, types)
    used += [tuple(dict(index.defined_attributes)) for index in vector_indexes]
    _check_all_used(definitions, table, used)
    local_indexes = _new_local_indexes(asked_local or (), schemas)
    return local_indexes, new_global_indexes(
        asked_global or (), keys, local_indexes, mode
    ) + vector_indexes


def _new_local_indexes(
    asked: Sequence[LocalSecondaryIndex], schemas: Sequence[KeySchema]
) -> tuple[LocalIndex, ...]:
    indexes: dict[str, LocalIndex] = {}
    for index, schema in zip(asked, schemas, strict=True):
        local = _new_local_index(index, schema)
        if local.name in indexes:
            raise ValidationError(f"{INVALID}Duplicate index name: {local.name}")
        indexes[local.name] = local
    if len(indexes) > LOCAL_INDEXES_MAX:
        raise ValidationError(
            f"{INVALID}Number of LocalSecondaryIndexes exceeds per-table limit of {LOCAL_INDEXES_MAX}"
        )
    return tuple(indexes.values())


def _index_schema(
    index: LocalSecondaryIndex, position: int, table: KeySchema, types: Mapping[str, str]
) -> KeySchema:
    if len(index.KeySchema) > 2:
        raise ValidationError(
            f"1 validation error detected: Value '{_printed(index.KeySchema)}' at "
            f"'localSecondaryIndexes.{position}.member.keySchema' failed to satisfy constraint: "
            "Member must have length less than or equal to 2"
        )
    schema = checked_key_schema(index.KeySchema, types)
    if schema.sort_name is None:
        raise ValidationError(
            f"{INVALID}Index KeySchema does not have a range key for index: {index.IndexName}"
        )
    if schema.partition_name != table.partition_name:
        raise ValidationError(
            f"{INVALID}Index KeySchema does not have the same leading hash key as table KeySchema for "
            f"index: {index.IndexName}. index hash key: {schema.partition_name}, table hash key: "
            f"{table.partition_name}"
        )
    return schema


def _new_local_index(index: LocalSecondaryIndex, schema: KeySchema) -> LocalIndex:
    assert schema.sort_name is not None, "checked by _index_schema"
    assert schema.sort_type is not None, "a sort key has a type"
    projection, attributes = checked_projection(index.Projection)
    return LocalIndex(index.IndexName, schema.sort_name, schema.sort_type, projection, attributes)


def _null_member(path: str) -> ValidationError:
    return ValidationError(
        f"1 validation error detected: Value null at '{path}' failed to satisfy constraint: "
        "Member must not be null"
    )


def _printed(elements: Sequence[KeySchemaElement]) -> str:
    inner = ", ".join(
        f"KeySchemaElement(attributeName={e.AttributeName}, keyType={e.KeyType})" for e in elements
    )
    return f"[{inner}]"


def attribute_types(definitions: Sequence[AttributeDefinition]) -> dict[str, str]:
    """Types of the defined attributes by their names.

    Raises:
        ValidationError: One is defined twice.
    """
    types: dict[str, str] = {}
    for definition in definitions:
        if definition.AttributeName in types:
            raise ValidationError(f"Attribute Name is duplicated: {definition.AttributeName}")
        types[definition.AttributeName] = definition.AttributeType
    return types


def _check_partitions_tag(tags: dict[str, str]) -> None:
    text = tags.get(PARTITIONS_TAG)
    if text is None:
        return
    if not (text.isascii() and text.isdigit() and 1 <= int(text[:9]) <= CREATE_PARTITIONS_MAX):
        raise ValidationError(
            f"{INVALID}Tag {PARTITIONS_TAG} must be a number from 1 to {CREATE_PARTITIONS_MAX}, "
            f"Value: {text}"
        )


def _new_stream(stream: StreamSpecification | None, now_ms: int) -> StreamSetting | None:
    if stream is None:
        return None
    if stream.StreamEnabled and stream.StreamViewType is None:
        raise ValidationError(
            f"{INVALID}Table is being created with a stream enabled, UpdateViewType is required"
        )
    if not stream.StreamEnabled and stream.StreamViewType is not None:
        raise ValidationError(
            f"{INVALID}Table is being created with a stream disabled, UpdateViewType should not be "
            "specified"
        )
    if stream.StreamViewType is None:
        return None
    return StreamSetting(stream_label(now_ms, None), stream.StreamViewType)


def stream_label(now_ms: int, last: str | None) -> str:
    """The label of a stream made now: the time, a little later if the table had a stream of that label.

    Args:
        now_ms: Wall clock.
        last: Label of the newest stream that the table ever had.
    """
    moment = datetime.fromtimestamp(now_ms // 1000, UTC) + timedelta(milliseconds=now_ms % 1000)
    if last is not None:
        after = datetime.fromisoformat(last).replace(tzinfo=UTC) + timedelta(milliseconds=1)
        moment = max(moment, after)
    return moment.replace(tzinfo=None).isoformat(timespec="milliseconds")


def _refuse_unsupported_at_create(request: CreateTableInput) -> None:
    requested_key(request.SSESpecification)
    for member in ("GlobalTableSourceArn", "GlobalTableSettingsReplicationMode"):
        if getattr(request, member) is not None:
            raise unsupported(member)


def check_table_class(table_class: str) -> None:
    """Refuse an unknown table class."""
    if table_class not in TABLE_CLASSES:
        raise ValidationError(
            "Invalid table-class parameter provided. Please try again with a valid table-class value: "
            f"[{', '.join(TABLE_CLASSES)}]."
        )


def unsupported(what: str) -> ValidationError:
    """The error for what the API has and this version does not."""
    return ValidationError(f"{INVALID}{what} is not supported by this version of Quorate")


def _new_on_demand_limits(
    limits: OnDemandThroughput | None, mode: BillingMode
) -> tuple[int | None, int | None]:
    if limits is None:
        return None, None
    units = {
        "MaxReadRequestUnits": limits.MaxReadRequestUnits,
        "MaxWriteRequestUnits": limits.MaxWriteRequestUnits,
    }
    for member, value in units.items():
        if value is None:
            continue
        if mode == "PROVISIONED":
            raise ValidationError(
                f"{INVALID}{member} for OnDemandThroughput cannot be specified when table BillingMode is "
                "PROVISIONED."
            )
        if value < 1:
            raise outside_range(member)
    return limits.MaxReadRequestUnits, limits.MaxWriteRequestUnits


def outside_range(member: str) -> ValidationError:
    """The error for an on-demand limit that can never be."""
    return ValidationError(
        f"{INVALID}Requested {member} for OnDemandThroughput for table is outside of valid range"
    )


def _new_warm_units(warm: WarmThroughput | None, table: TableDescription) -> tuple[int, int]:
    least_read, least_write = default_warm_units(table, table.billing_mode)
    read = warm.ReadUnitsPerSecond if warm is not None else None
    write = warm.WriteUnitsPerSecond if warm is not None else None
    asked = (
        ("ReadUnitsPerSecond", read, least_read, "ReadCapacityUnits"),
        ("WriteUnitsPerSecond", write, least_write, "WriteCapacityUnits"),
    )
    for member, units, least, provisioned in asked:
        if units is None or units >= least:
            continue
        bound = (
            BELOW_INITIAL
            if table.billing_mode == "PAY_PER_REQUEST"
            else f"lower than {provisioned} of ProvisionedThroughput"
        )
        raise ValidationError(
            f"{INVALID}Requested {member} for WarmThroughput for table is {bound}"
        )
    return (least_read if read is None else read), (least_write if write is None else write)
