"""Turns a table's description into the request that creates an equivalent table, and compares two. Pure."""

import math
from collections.abc import Mapping
from typing import Any, Final, TypeAlias

Members: TypeAlias = dict[str, Any]

_INDEX_KINDS: Final = {
    "LocalSecondaryIndexes": "local",
    "GlobalSecondaryIndexes": "global",
    "VectorIndexes": "vector",
}
_CAPACITY: Final = ("ProvisionedThroughput", "OnDemandThroughput")


def creation(table: Mapping[str, Any], name: str, *, is_on_demand: bool) -> Members:
    """Return CreateTable for a table like this one, without its stream: consumers should not see copied items."""
    mode = (table.get("BillingModeSummary") or {}).get("BillingMode")
    # Some emulators show an on-demand table only by its zeros.
    has_units = bool((table.get("ProvisionedThroughput") or {}).get("WriteCapacityUnits"))
    is_provisioned = has_units and mode != "PAY_PER_REQUEST" and not is_on_demand

    def throughput(part: Mapping[str, Any]) -> Members:
        if is_provisioned:
            units = part.get("ProvisionedThroughput") or {}
            names = ("ReadCapacityUnits", "WriteCapacityUnits")
            return {"ProvisionedThroughput": {each: units.get(each) or 1 for each in names}}
        limits = {k: v for k, v in (part.get("OnDemandThroughput") or {}).items() if v > 0}
        return {"OnDemandThroughput": limits} if limits else {}

    request = {"TableName": name, "KeySchema": table["KeySchema"], **throughput(table)}
    request["BillingMode"] = "PROVISIONED" if is_provisioned else "PAY_PER_REQUEST"
    local = [_index(each) for each in table.get("LocalSecondaryIndexes") or ()]
    spread = [_index(each) | throughput(each) for each in _global_indexes(table)]
    if local:
        request["LocalSecondaryIndexes"] = local
    if spread:
        request["GlobalSecondaryIndexes"] = spread
    vectors = [_index(each) for each in _global_indexes(table, "VectorIndexes")]
    if vectors:
        request["VectorIndexes"] = vectors
    # Emulators keep definitions that no key uses, and DynamoDB refuses them.
    used = {key["AttributeName"] for part in (table, *local, *spread) for key in part["KeySchema"]}
    used |= {each["AttributeName"] for index in vectors for each in index.get("SearchSchema", ())}
    request["AttributeDefinitions"] = [
        each for each in table["AttributeDefinitions"] if each["AttributeName"] in used
    ]
    if (table_class := table_class_of(table)) != "STANDARD":
        request["TableClass"] = table_class
    return request


def _global_indexes(
    table: Mapping[str, Any], kind: str = "GlobalSecondaryIndexes"
) -> list[Members]:
    indexes = table.get(kind) or ()
    return [each for each in indexes if each.get("IndexStatus") != "DELETING"]


def _index(index: Mapping[str, Any]) -> Members:
    projection = {name: value for name, value in index["Projection"].items() if value}
    members = (
        "IndexName",
        "KeySchema",
        "VectorAttribute",
        "Dimensions",
        "DistanceFunction",
        "SearchSchema",
    )
    return {name: index[name] for name in members if index.get(name)} | {"Projection": projection}


def keys_of(table: Mapping[str, Any]) -> dict[str, str]:
    """The types of a table's key attributes by their names, the partition key first."""
    types = {each["AttributeName"]: each["AttributeType"] for each in table["AttributeDefinitions"]}
    keys = sorted(table["KeySchema"], key=lambda each: each["KeyType"])
    return {each["AttributeName"]: types[each["AttributeName"]] for each in keys}


def stream_of(table: Mapping[str, Any]) -> str | None:
    """The view type of a table's stream; None if it has none."""
    stream = table.get("StreamSpecification") or {}
    return stream.get("StreamViewType") if stream.get("StreamEnabled") else None


def index_names(table: Mapping[str, Any]) -> list[str]:
    """The names of a table's indexes of all three kinds, without those that are being deleted."""
    return [each["IndexName"] for kind in _INDEX_KINDS for each in _global_indexes(table, kind)]


def index_definitions(table: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return, by its name, all that `creation` says of each index but its capacity, as a text for each member.

    Two indexes with the same texts serve the same requests. Orders without a meaning are left out.
    """
    request = creation(table, "", is_on_demand=True)
    types = {
        each["AttributeName"]: each["AttributeType"] for each in request["AttributeDefinitions"]
    }

    def text(member: str, value: Any) -> str:
        if member == "KeySchema":  # the order counts among several attributes of one key
            keys = sorted(value, key=lambda each: each["KeyType"])
            return " + ".join(attribute(each, "KeyType") for each in keys)
        if member == "SearchSchema":
            return " + ".join(sorted(attribute(each, "SearchSchemaElementType") for each in value))
        if member == "Projection":
            names = sorted(value.get("NonKeyAttributes", ()))
            return str(value.get("ProjectionType")) + f" {names}" * bool(names)
        return str(value)

    def attribute(element: Members, role: str) -> str:
        name = element["AttributeName"]
        return f"{name!r} {types.get(name)} {element.get(role)}"

    return {
        index["IndexName"]: {"kind": kind}
        | {
            member: text(member, value)
            for member, value in index.items()
            if member not in ("IndexName", *_CAPACITY)
        }
        for kinds, kind in _INDEX_KINDS.items()
        for index in request.get(kinds, ())
    }


def lower_limits(table: Mapping[str, Any], there: Mapping[str, Any]) -> list[str]:
    """Describe each on-demand limit of `there` or its indexes that `table` has higher, or not at all."""

    def limits(described: Mapping[str, Any]) -> dict[str, Members]:
        request = creation(described, "", is_on_demand=True)
        parts = request, *request.get("GlobalSecondaryIndexes", ())
        return {each.get("IndexName", ""): each.get("OnDemandThroughput", {}) for each in parts}

    wanted = limits(table)
    return [
        f"{member} {units}" + f" on index {name}" * bool(name)
        for name, own in limits(there).items()
        for member, units in own.items()
        if name in wanted and units < wanted[name].get(member, math.inf)
    ]


def table_class_of(table: Mapping[str, Any]) -> str:
    """The class of a table."""
    return str((table.get("TableClassSummary") or {}).get("TableClass", "STANDARD"))


def left_behind(source: Mapping[str, Any], target: Mapping[str, Any]) -> list[str]:
    """Describe, for the user, what the source's description has and the target's lacks."""

    def features(table: Mapping[str, Any]) -> list[str]:
        indexes = (*(table.get("LocalSecondaryIndexes") or ()), *_global_indexes(table))
        has = {
            f"the stream of {stream_of(table)}": stream_of(table),
            "vector indexes": table.get("VectorIndexes"),
            "replicas in other regions": table.get("Replicas"),
            "the encryption key": (table.get("SSEDescription") or {}).get("Status") == "ENABLED",
            "deletion protection": table.get("DeletionProtectionEnabled"),
        }
        return [*(f"index {each['IndexName']}" for each in indexes), *(k for k in has if has[k])]

    arrived = features(target)
    return [each for each in features(source) if each not in arrived]


def are_replicas(one: Members, other: Members) -> bool:
    """Return whether two descriptions are of one global table, in two of its regions."""
    arns = [each.get("TableArn", "").split(":") for each in (one, other)]
    if len(arns[0]) < 5 or arns[0][4:] != arns[1][4:] or arns[0][3] == arns[1][3]:
        return False
    return all(
        any(replica.get("RegionName") == arn[3] for replica in table.get("Replicas") or ())
        for table, arn in zip((other, one), arns, strict=True)
    )
