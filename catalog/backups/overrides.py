"""The table that a restore makes: what it keeps of its source, and what a request may change.

A restore comes down to a CreateTable request that is put together here. So the new table has keys, indexes, billing
mode and throughput, and nothing else of its source, whatever tables may get later.

Sources: texts and their order as measured on the service by the authors of ExtendDB in November 2026; findings
published by the authors of an AWS controller (DDB-TABLE-215, 273, 279); for on-demand limits, tests of floci.
"""

from collections.abc import Sequence
from typing import TypeAlias, TypeVar

import msgspec
from msgspec.structs import replace

from catalog.backups.wording import invalid_request
from catalog.tables.encryption import same_key
from catalog.tables.table_descriptions import (
    INVALID,
    BillingMode,
    Provisioned,
    TableDescription,
    render_index_definition,
    render_key_schema,
)
from catalog.tables.vector_indexes import new_vector_index
from datamodel.api.requests.backups import (
    RestoreTableFromBackupInput,
    RestoreTableToPointInTimeInput,
)
from datamodel.api.requests.tables import (
    AttributeDefinition,
    CreateTableInput,
    GlobalSecondaryIndex,
    KeySchemaElement,
    LocalSecondaryIndex,
    OnDemandThroughput,
    Projection,
    ProvisionedThroughput,
    VectorIndex,
)
from datamodel.errors import ValidationError
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex

RestoreRequest: TypeAlias = RestoreTableFromBackupInput | RestoreTableToPointInTimeInput
_Index = TypeVar("_Index", GlobalIndex, LocalIndex)


def table_request(request: RestoreRequest, source: TableDescription) -> CreateTableInput:
    """The CreateTable request for the new table. The rules of CreateTable have still to be applied to it.

    Raises:
        ValidationError: The overrides do not fit each other or the source.
    """
    mode = request.BillingModeOverride or source.billing_mode
    throughput, limits = request.ProvisionedThroughputOverride, request.OnDemandThroughputOverride
    _check_throughput(request.BillingModeOverride, mode, throughput, limits)
    global_indexes = _global_indexes(request, source, mode)
    local_indexes = _local_indexes(request.LocalSecondaryIndexOverride, source)
    keys = _elements(source.key_schema)
    schemas = [keys, *(i.KeySchema for i in global_indexes), *(i.KeySchema for i in local_indexes)]
    used = {element.AttributeName for schema in schemas for element in schema}
    vector_indexes = _vector_indexes(request.VectorIndexOverride, source)
    used |= {each.AttributeName for index in vector_indexes for each in index.SearchSchema or ()}
    definitions = [
        {"AttributeName": name, "AttributeType": kind}
        for name, kind in source.attribute_definitions
        if name in used
    ]
    return CreateTableInput(
        TableName=request.TargetTableName,
        AttributeDefinitions=msgspec.convert(definitions, list[AttributeDefinition]),
        KeySchema=keys,
        BillingMode=mode,
        ProvisionedThroughput=throughput or _units(source, mode),
        OnDemandThroughput=_limits(source, mode, limits),
        GlobalSecondaryIndexes=global_indexes or None,
        LocalSecondaryIndexes=local_indexes or None,
        SSESpecification=request.SSESpecificationOverride or same_key(source.kms_key),
        VectorIndexes=vector_indexes or None,
    )


# --- throughput ---


def _check_throughput(
    override: BillingMode | None,
    mode: BillingMode,
    throughput: ProvisionedThroughput | None,
    limits: OnDemandThroughput | None,
    whose: str = "",
) -> None:
    """Check what is asked for the table or for an index.

    Args:
        override: The billing mode, if the request names one.
        mode: The billing mode of the new table.
        throughput: The requested provisioned throughput.
        limits: The requested on-demand limits.
        whose: The end of each text.
    """
    if override == "PROVISIONED" and throughput is None:
        raise invalid_request(
            f"Must override ProvisionedThroughput if BillingMode is overridden to PROVISIONED{whose}"
        )
    asked = {} if limits is None else msgspec.structs.asdict(limits)
    member = next((name for name, units in asked.items() if units is not None), None)
    if member is not None:
        text = f"Cannot override {member} for OnDemandThroughput"
        if override == "PROVISIONED":
            raise invalid_request(f"{text} when BillingMode is PROVISIONED{whose}")
        if override is None and throughput is not None:
            raise invalid_request(f"{text} when ProvisionedThroughputOverride is present{whose}")
        if mode == "PROVISIONED":
            raise invalid_request(f"{text} unless BillingModeOverride is PAY_PER_REQUEST{whose}")
    if throughput is not None and mode == "PAY_PER_REQUEST":
        reason = (
            "unless BillingMode is PROVISIONED"
            if override is None
            else "if BillingMode is overridden to PAY_PER_REQUEST"
        )
        raise invalid_request(f"Cannot override ProvisionedThroughput {reason}{whose}")


def _units(of: Provisioned, mode: BillingMode) -> ProvisionedThroughput | None:
    if mode == "PAY_PER_REQUEST":
        return None
    return ProvisionedThroughput(ReadCapacityUnits=of.read_units, WriteCapacityUnits=of.write_units)


def _limits(
    of: Provisioned, mode: BillingMode, asked: OnDemandThroughput | None
) -> OnDemandThroughput | None:
    """The on-demand limits that are asked for; one that is not named stays as it is."""
    if mode == "PROVISIONED":
        return None
    asked = asked or OnDemandThroughput()
    read, write = asked.MaxReadRequestUnits, asked.MaxWriteRequestUnits
    return OnDemandThroughput(
        MaxReadRequestUnits=of.max_read_units if read is None else read,
        MaxWriteRequestUnits=of.max_write_units if write is None else write,
    )


# --- indexes ---


def _global_indexes(
    request: RestoreRequest, source: TableDescription, mode: BillingMode
) -> list[GlobalSecondaryIndex]:
    override, asked = request.BillingModeOverride, request.GlobalSecondaryIndexOverride
    known = [index for index in source.global_secondary_indexes if index.status != "DELETING"]
    if asked is None:
        for index in known:
            _check_throughput(override, mode, None, None, f" for index {index.name}")
        return [
            GlobalSecondaryIndex(
                IndexName=index.name,
                KeySchema=_index_elements(index, source),
                Projection=_projection(index),
                ProvisionedThroughput=_units(index, mode),
                OnDemandThroughput=_limits(index, mode, None),
            )
            for index in known
        ]
    originals = [_original(each, known, source) for each in asked]
    for each in asked:
        whose = f" for index {each.IndexName}"
        throughput = each.ProvisionedThroughput
        _check_throughput(override, mode, throughput, each.OnDemandThroughput, whose)
        if mode == "PROVISIONED" and throughput is None:
            raise invalid_request(f"Must specify provisioned throughput{whose}")
        if each.WarmThroughput is not None:
            operation = type(request).__name__.removesuffix("Input")
            raise ValidationError(
                f"{INVALID}WarmThroughput is not supported on Global Secondary Indexes via {operation}"
            )
    return [
        replace(each, OnDemandThroughput=_limits(original, mode, each.OnDemandThroughput))
        for each, original in zip(asked, originals, strict=True)
    ]


def _local_indexes(
    asked: list[LocalSecondaryIndex] | None, source: TableDescription
) -> list[LocalSecondaryIndex]:
    if asked is None:
        return [
            LocalSecondaryIndex(
                IndexName=index.name,
                KeySchema=_index_elements(index, source),
                Projection=_projection(index),
            )
            for index in source.local_indexes
        ]
    for each in asked:
        _original(each, source.local_indexes, source)
    return asked


def _vector_indexes(asked: list[VectorIndex] | None, source: TableDescription) -> list[VectorIndex]:
    known = [
        render_index_definition(index)
        for index in source.vector_indexes
        if index.status != "DELETING"
    ]
    if asked is None:
        return msgspec.convert(known, list[VectorIndex])
    for each in asked:
        wanted = render_index_definition(
            new_vector_index(each, 0, dict(source.attribute_definitions))
        )
        if not any(index | {"IndexName": each.IndexName} == wanted for index in known):
            raise _no_original(each.IndexName)
    return asked


def _original(
    asked: GlobalSecondaryIndex | LocalSecondaryIndex,
    known: Sequence[_Index],
    source: TableDescription,
) -> _Index:
    """The source's index with the keys and the projection that are asked for; of several, the one of that name."""
    projection = (asked.Projection.ProjectionType, set(asked.Projection.NonKeyAttributes or ()))
    for index in sorted(known, key=lambda index: index.name != asked.IndexName):
        has_keys = _index_elements(index, source) == asked.KeySchema
        if has_keys and (index.projection, set(index.non_key_attributes)) == projection:
            return index
    raise _no_original(asked.IndexName)


def _no_original(name: str) -> ValidationError:
    return invalid_request(
        f"Index {name} does not match a secondary index that existed in the source table "
        "and cannot be created during the restore operation"
    )


def _elements(schema: KeySchema) -> list[KeySchemaElement]:
    return msgspec.convert(render_key_schema(schema), list[KeySchemaElement])


def _index_elements(
    index: GlobalIndex | LocalIndex, table: TableDescription
) -> list[KeySchemaElement]:
    if isinstance(index, LocalIndex):
        return _elements(index.schema(table.key_schema))
    return [
        *(KeySchemaElement(name, "HASH") for name, _ in index.partition_keys),
        *(KeySchemaElement(name, "RANGE") for name, _ in index.sort_keys),
    ]


def _projection(index: GlobalIndex | LocalIndex) -> Projection:
    return Projection(index.projection, list(index.non_key_attributes) or None)
