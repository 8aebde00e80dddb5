"""Reads what DescribeTable has said of a table. Pure."""

from typing import Any, Final

from cli.seeding.members import Shape, shape_of, unknown_members
from cli.templates.contents import Contents, Table
from cli.templates.places import Place
from cli.templates.properties import known
from datamodel.api.requests.tables import CreateTableInput

CREATION: Final = shape_of(CreateTableInput)

_OF_A_TABLE: Final = (
    "TableName",
    "AttributeDefinitions",
    "StreamSpecification",
    "TableClass",
    "Tags",
)
_OF_A_VECTOR_INDEX: Final = (
    *("IndexName", "VectorAttribute", "Projection"),
    *("Dimensions", "DistanceFunction", "SearchSchema"),
)
# Warm throughput is what the source has grown to, and every description has it.
_CAPACITY: Final = known("ProvisionedThroughput OnDemandThroughput WarmThroughput")
_INDEX: Final = {
    **known("IndexStatus Backfilling IndexSizeBytes ItemCount IndexArn"),
    **(CREATION["GlobalSecondaryIndexes"] or {}),
    **_CAPACITY,
}
_DESCRIPTION: Final[Shape] = {
    **{name: CREATION[name] for name in (*_OF_A_TABLE, "KeySchema", "BillingMode")},
    **_CAPACITY,
    **known("BillingModeSummary TableThroughputModeSummary TableClassSummary"),
    "LocalSecondaryIndexes": _INDEX,
    "GlobalSecondaryIndexes": _INDEX,
    "VectorIndexes": _INDEX | (CREATION["VectorIndexes"] or {}),
    # `protection.py` reads these, or asks for consent because of the replicas to which they belong.
    **known("SSEDescription DeletionProtectionEnabled Replicas GlobalTableVersion"),
    **known("GlobalTableWitnesses GlobalTableSettingsReplicationMode MultiRegionConsistency"),
    "DisassociationProtectionEnabled": None,
    # The source's identity, state and past.
    **known("TableArn TableId TableStatus CreationDateTime TableSizeBytes ItemCount"),
    **known("LatestStreamArn LatestStreamLabel RestoreSummary ArchivalSummary"),
}


def read_description(described: dict[str, Any], place: Place) -> Contents:
    """The table that a description defines, and a warning for each member that is not understood."""
    return Contents(
        tables=[Table(place, _creation(described), description=described)],
        warnings=list(unknown_members(described, _DESCRIPTION, place)),
    )


def _creation(described: dict[str, Any]) -> dict[str, Any]:
    """The CreateTable request for a table's description, without replicas, encryption and deletion protection."""
    match described:
        case (
            {"BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST"}}
            | {"TableThroughputModeSummary": {"TableThroughputMode": "PAY_PER_REQUEST"}}
            | {"BillingMode": "PAY_PER_REQUEST"}
            | {"ProvisionedThroughput": {"ReadCapacityUnits": 0 | "0"}}
        ):
            mode, throughput = "PAY_PER_REQUEST", "OnDemandThroughput"
        case _:
            mode, throughput = "PROVISIONED", "ProvisionedThroughput"
    shared = ("KeySchema", throughput)
    request = _only(described, *_OF_A_TABLE, *shared)
    match described:
        case {"TableClassSummary": {"TableClass": str(table_class)}} if table_class != "STANDARD":
            request["TableClass"] = table_class
        case _:
            pass
    for kind in ("LocalSecondaryIndexes", "GlobalSecondaryIndexes"):
        indexes = described.get(kind)
        if isinstance(indexes, list):
            indexes = [_only(index, "IndexName", "Projection", *shared) for index in indexes]
        request[kind] = indexes or None
    if (vectors := described.get("VectorIndexes")) and isinstance(vectors, list):
        request["VectorIndexes"] = [_only(index, *_OF_A_VECTOR_INDEX) for index in vectors]
    return {**request, "BillingMode": mode}


def _only(value: Any, *names: str) -> Any:
    """Keep only the given members of an object. Any other value is left for the router to refuse."""
    if not isinstance(value, dict):
        return value
    return {name: value[name] for name in names if name in value}
