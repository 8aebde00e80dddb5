"""Turns the properties of CloudFormation's and SAM's table resources into CreateTable requests. Pure.

A member whose shape is None is not evaluated with its neighbours: it is read by itself, or not at all.
"""

from collections.abc import Callable
from typing import Any, Final

from cli.templates.contents import Resource
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs
from cli.templates.values import Value

TABLE: Final = "AWS::DynamoDB::Table"
GLOBAL_TABLE: Final = "AWS::DynamoDB::GlobalTable"
SIMPLE_TABLE: Final = "AWS::Serverless::SimpleTable"
TABLE_TYPES: Final = (TABLE, GLOBAL_TABLE, SIMPLE_TABLE)
CDK_REPLICA: Final = "Custom::DynamoDBReplica"
"""What the CDK's `Table` emits for each of its `replicationRegions`."""
MANAGED_KEY: Final = "alias/aws/dynamodb"

_KEYS: Final = [{"AttributeName": str, "KeyType": str}]
_PROJECTION: Final = {"ProjectionType": str, "NonKeyAttributes": [str]}
_INDEX: Final = {"IndexName": str, "KeySchema": _KEYS, "Projection": _PROJECTION}
_PROVISIONED: Final = {"ReadCapacityUnits": int, "WriteCapacityUnits": int}
_ON_DEMAND: Final = {"MaxReadRequestUnits": int, "MaxWriteRequestUnits": int}
_THROUGHPUT: Final = dict.fromkeys(("ProvisionedThroughput", "OnDemandThroughput"))
_TABLE: Final = {
    "AttributeDefinitions": [{"AttributeName": str, "AttributeType": str}],
    "KeySchema": _KEYS,
    "LocalSecondaryIndexes": [_INDEX],
    "VectorIndexes": [
        {
            "IndexName": str,
            "VectorAttribute": {"AttributeName": str},
            "Projection": _PROJECTION,
            "Dimensions": int,
            "DistanceFunction": str,
            "SearchSchema": [{"AttributeName": str, "SearchSchemaElementType": str}],
        }
    ],
    "BillingMode": str,
    "TableClass": str,
    "StreamSpecification": {"StreamViewType": str, "StreamEnabled": bool},
    **_THROUGHPUT,
    **dict.fromkeys(("TableName", "GlobalSecondaryIndexes", "TimeToLiveSpecification", "Tags")),
    "SSESpecification": None,
}
_SIMPLE_TYPES: Final = {"String": "S", "Number": "N", "Binary": "B"}


def creation(
    kind: str, properties: Value, region: Value, warn: Callable[[str], None]
) -> dict[str, Any]:
    """The members of CreateTable but name and KMS key, for a resource of `TABLE_TYPES`. Raises `SeedError`."""
    if kind == SIMPLE_TABLE:
        tags = list(properties["Tags"].members().items())
        return _simple_table(properties) | _tags(tags, warn)
    request: dict[str, Any] = properties.read(_TABLE)
    for name in ("KeySchema", "AttributeDefinitions"):
        if name not in request:
            raise SeedError(properties.place, f"{name} is missing")
    if (stream := request.pop("StreamSpecification", None)) and stream.get("StreamEnabled", True):
        request["StreamSpecification"] = stream | {"StreamEnabled": True}
    is_on_demand = request.get("BillingMode") == "PAY_PER_REQUEST"
    replica = replica_in(properties, region) if kind == GLOBAL_TABLE else None
    if replica is not None and len(properties["Replicas"].elements()) > 1:
        warn(f"{properties.place}: the table is created in one region, without its replicas")
    request |= _throughput(properties, replica, is_on_demand)
    own_indexes = [] if replica is None else replica["GlobalSecondaryIndexes"].elements()
    by_name = {each["IndexName"].text(): each for each in own_indexes}
    for index in properties["GlobalSecondaryIndexes"].elements():
        own = by_name.get(index["IndexName"].text(), replica)
        described = index.read(_INDEX | _THROUGHPUT) | _throughput(index, own, is_on_demand)
        request.setdefault("GlobalSecondaryIndexes", []).append(described)
    if replica is not None:
        request |= replica.read({"TableClass": str})
    try:
        listed = (replica or properties)["Tags"].elements()
        return request | _tags([(each["Key"].text(), each["Value"]) for each in listed], warn)
    except SeedError as error:
        warn(f"{error}; the tags are left out")
        return request


def left_to_apply(table: Resource, region: Value) -> tuple[str, ...]:
    """Warn of the settings that change what a table does, and that neither `creation` nor a protection has.

    Auto scaling, warm throughput and insights are not among them: they change only capacity and monitoring.
    """
    own, stream = table.value["Properties"], "StreamSpecification"
    if table.kind == GLOBAL_TABLE:
        own, stream = replica_in(own, region), "ReplicaStreamSpecification"
    settings = [own["KinesisStreamSpecification"]]
    settings += [own[stream]["Tags"]] if own[stream].is_known() else []
    return tuple(
        f"{each.place}: skipped: only `quorate apply` sets this"
        for each in settings
        if not each.is_known() or each.get()
    )


def expiry(properties: Value) -> str | None:
    """The attribute of a table's time to live, if that is enabled. Raises `SeedError`."""
    live = properties["TimeToLiveSpecification"]
    return live["AttributeName"].text() if live.get() and live["Enabled"].boolean() else None


def kms_key(table: Resource, region: Value, inputs: Inputs) -> str | None:
    """The id, ARN or alias of a table's KMS key in a region. Raises `SeedError`.

    It is empty for the default encryption, and None if the template does not say.
    """
    properties = table.value["Properties"]
    specification = properties["SSESpecification"]
    members = specification.members()
    if table.kind == SIMPLE_TABLE:
        members = table.shared["SSESpecification"].members() | members
    if table.kind == GLOBAL_TABLE:
        members |= replica_in(properties, region)["SSESpecification"].members()
    specification.check_spelling(("SSEEnabled", "SSEType", "KMSMasterKeyId"))
    if not members:
        return None
    is_enabled = members.get("SSEEnabled", specification["SSEEnabled"]).boolean()
    named = members.get("KMSMasterKeyId", specification["KMSMasterKeyId"])
    inputs.is_naming_key = True
    try:
        key = None if named.get() is None else named.text()
    finally:
        inputs.is_naming_key = False
    if key is not None and not (key and is_enabled):
        problem = "a key needs SSEEnabled: true" if key else "the name of the key is empty"
        raise SeedError(named.place, problem)
    return key or (MANAGED_KEY if is_enabled else "")


def encryption(key: str) -> dict[str, Any]:
    """The SSESpecification of a request for a result of `kms_key`."""
    if key in ("", MANAGED_KEY):
        return {"Enabled": bool(key)}
    return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}


def _simple_table(properties: Value) -> dict[str, Any]:
    properties.check_spelling(("TableName", "PrimaryKey", "ProvisionedThroughput"))
    key, name, kind = properties["PrimaryKey"], "id", "String"
    if key.get():
        name, kind = key["Name"].text(), key["Type"].text()
    if kind not in _SIMPLE_TYPES:
        raise SeedError(key["Type"].place, f"expected String, Number or Binary, found {kind!r}")
    units = properties["ProvisionedThroughput"].read(_PROVISIONED)
    return {
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": _SIMPLE_TYPES[kind]}],
        "KeySchema": [{"AttributeName": name, "KeyType": "HASH"}],
        **({"ProvisionedThroughput": units} if units else {"BillingMode": "PAY_PER_REQUEST"}),
    }


def replica_in(properties: Value, region: Value) -> Value:
    """The settings of a global table in this region, or else in its first."""
    replicas = properties["Replicas"].elements()
    for replica in replicas:
        try:
            if replica["Region"].text() == region.text():
                return replica
        except SeedError:
            continue  # the name of another region is not needed
    return replicas[0] if replicas else properties.child(None, ".Replicas")


def _throughput(part: Value, replica: Value | None, is_on_demand: bool) -> dict[str, Any]:
    """The throughput of a table or an index. In a global table, reads are a setting of the replica."""
    name = "OnDemandThroughput" if is_on_demand else "ProvisionedThroughput"
    if replica is None:
        units = part[name].read(_ON_DEMAND if is_on_demand else _PROVISIONED)
        return {name: units} if units else {}
    units = {}
    for way, owners in (("Read", (part, replica)), ("Write", (part,))):
        for settings in (owner[f"{way}{name}Settings"] for owner in owners):
            member = f"Max{way}RequestUnits" if is_on_demand else f"{way}CapacityUnits"
            for value in (
                settings[f"{way}CapacityAutoScalingSettings"]["MinCapacity"],
                settings[member],
            ):
                if value.get() is not None:
                    units[member] = value.number()
    return {name: units} if units else {}


def _tags(tags: list[tuple[str, Value]], warn: Callable[[str], None]) -> dict[str, Any]:
    """Return a table's tags. One that cannot be evaluated is left out, since the table works without it."""
    listed = []
    for key, value in tags:
        try:
            listed.append({"Key": key, "Value": value.text()})
        except SeedError as error:
            warn(f"{error}; the tag is left out")
    return {"Tags": listed} if listed else {}
