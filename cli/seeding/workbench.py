"""Reads a data model of NoSQL Workbench: its tables, and the sample items of tables and facets. Pure."""

from typing import Any, Final

from cli.seeding.items import model_items
from cli.seeding.members import unknown_members
from cli.seeding.seed import write_of
from cli.templates.contents import Contents, Items, Table
from cli.templates.errors import SeedError
from cli.templates.files import Document
from cli.templates.properties import known
from cli.templates.values import Value, kind_of

_PROJECTION: Final = {"ProjectionType": str, "NonKeyAttributes": [str]}
_THROUGHPUT: Final = {"ReadCapacityUnits": int, "WriteCapacityUnits": int}
_KEY: Final = known("AttributeName AttributeType")
_KEYED: Final = known(
    "",
    KeyAttributes=known("", PartitionKey=_KEY, SortKey=_KEY),
    # Workbench gives auto scaling to each new model. It changes only capacity.
    ProvisionedCapacitySettings=known(
        "AutoScalingRead AutoScalingWrite", ProvisionedThroughput=dict.fromkeys(_THROUGHPUT)
    ),
)
_OF_THE_EDITOR: Final = known("NonKeyAttributes DataAccess SampleDataFormats")
"""What only Workbench's own views need."""
_TABLE: Final = known(
    "TableName TableData BillingMode",
    GlobalSecondaryIndexes=known("IndexName", Projection=dict.fromkeys(_PROJECTION)) | _KEYED,
    TableFacets=known("FacetName KeyAttributeAlias TableData") | _OF_THE_EDITOR,
    **_KEYED,
    **_OF_THE_EDITOR,
)
_MODEL: Final = known("ModelName ModelMetadata", DataModel=_TABLE)


def is_model(value: Any) -> bool:
    """Whether a document is a data model."""
    match value:
        case {"DataModel": [{"KeyAttributes": _}, *_]} | {"ModelName": _, "DataModel": list()}:
            return True
        case _:
            return False


def read_model(model: Document) -> Contents:
    """What a data model holds. Raises `SeedError`."""
    contents = Contents(warnings=list(unknown_members(model.value, _MODEL, model.place)))
    for table in Value(model.value, model.place)["DataModel"].elements():
        table.check_spelling(_TABLE)
        name = table["TableName"].text()
        contents.tables.append(Table(table.place, {"TableName": name, **_creation(table)}))
        found = [
            (item.at, item.get())
            for part in (table, *table["TableFacets"].elements())
            for item in part["TableData"].elements()
        ]
        steps = [write_of(place, name, item) for place, item in model_items(found, contents.warn)]
        contents.items.append(Items((name,), steps))
    return contents


def _creation(table: Value) -> dict[str, Any]:
    types: dict[str, str] = {}
    if (mode := table["BillingMode"].get()) not in (None, "", "PROVISIONED", "PAY_PER_REQUEST"):
        problem = f"expected PROVISIONED or PAY_PER_REQUEST, found {kind_of(mode)}"
        raise SeedError(table["BillingMode"].place, problem)
    units = _units(table) if mode == "PROVISIONED" else {}
    request = {"KeySchema": _key_schema(table, types), **units}
    request["BillingMode"] = "PROVISIONED" if units else "PAY_PER_REQUEST"
    indexes = [
        {
            "IndexName": index["IndexName"].text(),
            "KeySchema": _key_schema(index, types),
            "Projection": index["Projection"].read(_PROJECTION) or {"ProjectionType": "ALL"},
            **(units and (_units(index) or units)),
        }
        for index in table["GlobalSecondaryIndexes"].elements()
    ]
    if indexes:
        request["GlobalSecondaryIndexes"] = indexes
    request["AttributeDefinitions"] = [
        {"AttributeName": name, "AttributeType": kind} for name, kind in types.items()
    ]
    return request


def _units(part: Value) -> dict[str, Any]:
    units = part["ProvisionedCapacitySettings"]["ProvisionedThroughput"].read(_THROUGHPUT)
    return {"ProvisionedThroughput": units} if units else {}


def _key_schema(part: Value, types: dict[str, str]) -> list[dict[str, str]]:
    """The KeySchema of a table or an index. The types of its attributes are added to `types`."""
    keys, schema = part["KeyAttributes"], []
    roles = {"PartitionKey": "HASH", "SortKey": "RANGE"}
    if unknown := keys.members().keys() - roles.keys():
        raise SeedError(keys.place_of(min(unknown)), f"unexpected member {min(unknown)!r}")
    for member, role in roles.items():
        key = keys[member]
        if role == "RANGE" and not key.get():
            continue
        for each in key.elements() if isinstance(key.get(), list) else [key]:
            name, kind = each["AttributeName"].text(), each["AttributeType"].text()
            if types.setdefault(name, kind) != kind:
                raise SeedError(each.place, f"{name!r} has the types {types[name]} and {kind}")
            schema.append({"AttributeName": name, "KeyType": role})
    return schema
