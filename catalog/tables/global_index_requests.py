"""Global secondary indexes in requests: what may be asked of a new one, and what comes of it.

Pure. The structure of a request has been checked before (`datamodel.api.shapes`); here are the rules between
members. What both kinds of index share of them (key attributes that are defined, projections) is here, too.

Sources: texts as recorded on the service, in 2026 by the authors of an AWS controller (DDB-TABLE-123 to 129, 152,
162, 169) and before that by those of dynalite. Where nothing is on record a comment says so.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, Protocol

from catalog.tables.table_descriptions import INVALID, BillingMode, default_warm_units
from datamodel.api.requests.tables import (
    CreateGlobalSecondaryIndexAction,
    GlobalSecondaryIndex,
    KeySchemaElement,
    OnDemandThroughput,
    Projection,
    ProvisionedThroughput,
    WarmThroughput,
)
from datamodel.errors import ValidationError
from datamodel.items.global_indexes import GlobalIndex, KeyAttribute
from datamodel.items.local_indexes import LocalIndex, ProjectionType
from datamodel.limits import GLOBAL_INDEXES_MAX, INDEX_KEY_ATTRIBUTES_MAX, PROJECTED_ATTRIBUTES_MAX

CAPACITY_UNITS_BOUND: Final = 1_000_000_000_000
"""The number of capacity units above which a request is "out of bounds" before any quota is checked."""

BELOW_INITIAL: Final = (
    "lower than initial throughput for OnDemand. See: https://docs.aws.amazon.com/amazondynamodb/latest/"
    "developerguide/on-demand-capacity-mode.html#on-demand-capacity-mode-initial"
)


class _Projecting(Protocol):
    @property
    def non_key_attributes(self) -> tuple[str, ...]: ...


# --- what both kinds of index share ----------------------------------------------------------------------


def check_defined(names: Sequence[str], types: Mapping[str, str]) -> None:
    """Check that all attributes of a key are defined.

    Raises:
        ValidationError: One is not.
    """
    if any(name not in types for name in names):
        raise ValidationError(
            f"{INVALID}Some index key attributes are not defined in AttributeDefinitions. "
            f"Keys: [{', '.join(names)}], AttributeDefinitions: [{', '.join(types)}]"
        )


def checked_projection(asked: Projection) -> tuple[ProjectionType, tuple[str, ...]]:
    """Return a projection's type and the attributes that it includes.

    Raises:
        ValidationError: The projection is invalid.
    """
    projection = asked.ProjectionType
    attributes = asked.NonKeyAttributes
    if projection is None:
        raise ValidationError(f"{INVALID}Unknown ProjectionType: null")
    if attributes is not None and projection != "INCLUDE":
        raise ValidationError(
            f"{INVALID}ProjectionType is {projection}, but NonKeyAttributes is specified"
        )
    if attributes is None and projection == "INCLUDE":
        raise ValidationError(
            f"{INVALID}ProjectionType is INCLUDE, but NonKeyAttributes is not specified"
        )
    repeated = next((name for name in attributes or () if (attributes or ()).count(name) > 1), None)
    if repeated is not None:
        raise ValidationError(f"{INVALID}Duplicate element in NonKeyAttributes: {repeated}")
    return projection, tuple(attributes or ())


def check_projected_count(indexes: Iterable[_Projecting]) -> None:
    """Check how many attributes all indexes of a table include in sum; one that several include counts again.

    The limit is published (developer guide, "Quotas"); of its text nothing is on record.

    Raises:
        ValidationError: Too many.
    """
    count = sum(len(index.non_key_attributes) for index in indexes)
    if count > PROJECTED_ATTRIBUTES_MAX:
        raise ValidationError(
            f"{INVALID}Number of NonKeyAttributes of all secondary indexes exceeds per-table limit of "
            f"{PROJECTED_ATTRIBUTES_MAX}"
        )


# --- keys ------------------------------------------------------------------------------------------------


def global_index_keys(
    elements: Sequence[KeySchemaElement], types: Mapping[str, str]
) -> tuple[tuple[KeyAttribute, ...], tuple[KeyAttribute, ...]]:
    """Partition and sort key attributes of a global index: up to four of each, partition keys first.

    The order of these checks beyond the first is not on record.

    Args:
        elements: As the request has them.
        types: Types of the defined attributes by their names.

    Raises:
        ValidationError: It is no key schema.
    """
    names = [element.AttributeName for element in elements]
    kinds = [element.KeyType for element in elements]
    check_defined(names, types)
    if len(set(names)) != len(names):
        # A key of one attribute each has kept the older text.
        if kinds[1:] == ["RANGE"]:
            raise ValidationError(
                "Both the Hash Key and the Range Key element in the KeySchema have the same name"
            )
        raise ValidationError("The KeySchema contains multiple key attributes with the same name")
    if kinds[0] != "HASH":
        raise ValidationError(
            "Invalid KeySchema: The first KeySchemaElement is not a HASH key type"
        )
    if sorted(kinds) != kinds:
        raise ValidationError(
            f"{INVALID}All HASH key attributes must precede RANGE key attributes in the KeySchema"
        )
    for kind in ("HASH", "RANGE"):
        if kinds.count(kind) > INDEX_KEY_ATTRIBUTES_MAX:
            raise ValidationError(
                f"{INVALID}The KeySchema exceeds the maximum allowed number of {kind} key attributes"
            )
    keys = tuple((name, types[name]) for name in names)
    count = kinds.count("HASH")
    return keys[:count], keys[count:]


# --- throughput ------------------------------------------------------------------------------------------


def check_index_bounds(throughput: ProvisionedThroughput, name: str) -> None:
    """Refuse capacity units of an index that no quota could ever allow."""
    for member in ("ReadCapacityUnits", "WriteCapacityUnits"):
        units = getattr(throughput, member)
        if units > CAPACITY_UNITS_BOUND:
            raise ValidationError(
                f"Given value {units} for {member} is out of bounds for index {name}"
            )


def index_outside_range(member: str, name: str) -> ValidationError:
    """The error for an on-demand limit of an index that can never be."""
    return ValidationError(
        f"{INVALID}Requested {member} for OnDemandThroughput for index : {name} is outside of valid range"
    )


def _with_on_demand_limits(
    index: GlobalIndex, limits: OnDemandThroughput | None, mode: BillingMode
) -> GlobalIndex:
    if limits is None:
        return index
    units = {
        "MaxReadRequestUnits": limits.MaxReadRequestUnits,
        "MaxWriteRequestUnits": limits.MaxWriteRequestUnits,
    }
    for member, value in units.items():
        if value is None:
            continue
        if mode == "PROVISIONED":
            raise ValidationError(
                f"{INVALID}{member} for OnDemandThroughput for index: {index.name} cannot be specified "
                "when table BillingMode is PROVISIONED."
            )
        if value < 1:
            raise index_outside_range(member, index.name)
    return replace(
        index,
        max_read_units=limits.MaxReadRequestUnits,
        max_write_units=limits.MaxWriteRequestUnits,
    )


def _with_warm_units(
    index: GlobalIndex, warm: WarmThroughput | None, mode: BillingMode
) -> GlobalIndex:
    least_read, least_write = default_warm_units(index, mode)
    read = warm.ReadUnitsPerSecond if warm is not None else None
    write = warm.WriteUnitsPerSecond if warm is not None else None
    asked = (
        ("ReadUnitsPerSecond", read, least_read, "ReadCapacityUnits"),
        ("WriteUnitsPerSecond", write, least_write, "WriteCapacityUnits"),
    )
    for member, units, least, provisioned in asked:
        if units is not None and units < least:
            bound = (
                BELOW_INITIAL
                if mode == "PAY_PER_REQUEST"
                else f"lower than {provisioned} of ProvisionedThroughput"
            )
            raise ValidationError(
                f"{INVALID}Requested {member} for WarmThroughput for index {index.name} is {bound}"
            )
    return replace(
        index,
        warm_read_units=least_read if read is None else read,
        warm_write_units=least_write if write is None else write,
        is_warm_asked=(read, write) != (None, None),
    )


# --- new indexes -----------------------------------------------------------------------------------------


def new_global_index(
    asked: GlobalSecondaryIndex | CreateGlobalSecondaryIndexAction,
    number: int,
    keys: tuple[tuple[KeyAttribute, ...], tuple[KeyAttribute, ...]],
    mode: BillingMode,
) -> GlobalIndex:
    """A new index, in status CREATING, from a part of a request whose keys have been checked.

    Args:
        asked: What the request says of it.
        number: The number of its keyspace.
        keys: What `global_index_keys` made of its key schema.
        mode: Its table's billing mode; whether provisioned throughput fits it has been checked.

    Raises:
        ValidationError: The projection or the throughput breaks a rule.
    """
    projection, attributes = checked_projection(asked.Projection)
    index = GlobalIndex(
        asked.IndexName,
        number,
        *keys,
        projection=projection,
        non_key_attributes=attributes,
    )
    throughput = asked.ProvisionedThroughput
    if throughput is not None:
        check_index_bounds(throughput, index.name)
        index = replace(
            index,
            read_units=throughput.ReadCapacityUnits,
            write_units=throughput.WriteCapacityUnits,
        )
    index = _with_on_demand_limits(index, asked.OnDemandThroughput, mode)
    return _with_warm_units(index, asked.WarmThroughput, mode)


def new_global_indexes(
    asked: Sequence[GlobalSecondaryIndex],
    keys: Sequence[tuple[tuple[KeyAttribute, ...], tuple[KeyAttribute, ...]]],
    local_indexes: Sequence[LocalIndex],
    mode: BillingMode,
) -> tuple[GlobalIndex, ...]:
    """The global indexes that a CreateTable request asks for.

    Args:
        asked: The request's list.
        keys: What `global_index_keys` made of each one's key schema.
        local_indexes: The local indexes of the same request.
        mode: The table's billing mode.

    Raises:
        ValidationError: A rule is broken.
    """
    names = {index.name for index in local_indexes}
    indexes = []
    for number, (one, its_keys) in enumerate(zip(asked, keys, strict=True), 1):
        name = one.IndexName
        checked_projection(one.Projection)
        if mode == "PAY_PER_REQUEST" and one.ProvisionedThroughput is not None:
            raise ValidationError(
                f"{INVALID}ProvisionedThroughput should not be specified for index: {name} when "
                "BillingMode is PAY_PER_REQUEST"
            )
        if mode == "PROVISIONED" and one.ProvisionedThroughput is None:
            raise ValidationError(
                f"{INVALID}ProvisionedThroughput is not specified for index: {name}"
            )
        indexes.append(new_global_index(one, number, its_keys, mode))
        if name in names:
            raise ValidationError(f"{INVALID}Duplicate index name: {name}")
        names.add(name)
    if len(indexes) > GLOBAL_INDEXES_MAX:
        raise ValidationError(
            f"{INVALID}GlobalSecondaryIndex count exceeds the per-table limit of {GLOBAL_INDEXES_MAX}"
        )
    check_projected_count([*local_indexes, *indexes])
    return tuple(indexes)
