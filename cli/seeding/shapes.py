"""Recognises the JSON that the AWS CLI reads and prints, and lists of items. Pure."""

from collections.abc import Collection, Iterator, Sequence
from itertools import groupby
from typing import Any, Final

from msgspec import inspect

from cli.seeding.items import FoundItem, is_typed, typed_items
from cli.seeding.seed import step_of, write_of
from cli.templates.contents import Contents, Items, Table
from cli.templates.errors import SeedError
from cli.templates.files import Document
from cli.templates.values import kind_of
from datamodel.api.requests.tables import CreateTableInput

_REPORTS: Final = ("ReturnValues", "ReturnConsumedCapacity", "ReturnItemCollectionMetrics")
"""Members of writes that only change the answer."""
_OF_A_SCAN: Final = frozenset(
    (
        *("Items", "Count", "ScannedCount", "LastEvaluatedKey", "NextToken", "ConsumedCapacity"),
        *("ResponseMetadata", "$metadata"),
    )
)
_OF_A_REQUEST: Final = frozenset(
    ("KeySchema", "AttributeDefinitions", "TableStatus", "TimeToLiveSpecification", "Item", "Items")
)
_OF_A_VECTOR_INDEX: Final = (
    *("IndexName", "VectorAttribute", "Projection"),
    *("Dimensions", "DistanceFunction", "SearchSchema"),
)
BY_FILE: Final = "items without a TableName go to the table that their file is named after"


class UnknownKind(SeedError):
    """A file or a document is of no kind that a seed takes."""

    def __init__(self, place: object, found: str) -> None:
        super().__init__(
            place,
            f"found {found}. A seed takes: CloudFormation and SAM templates, cdk.out, serverless.yml, "
            "NoSQL Workbench models, folders of exports and dumps, JSON lists of items, and the JSON of "
            "create-table, describe-table, update-time-to-live, put-item, batch-write-item and scan",
        )
        self.found = found


def read_shapes(
    documents: Sequence[Document], names: tuple[str, ...], *, has_lines: bool
) -> Contents:
    """What the JSON documents of one file hold. Raises `SeedError`.

    Args:
        documents: In the order of the file.
        names: Possible names of the table for items that name none.
        has_lines: Whether the file's name promises a record on each line.
    """
    reader = _Reader()
    for is_list, group in groupby(documents, lambda each: isinstance(each.value, list)):
        run = [(each.value, each.place) for each in group]
        if is_list:
            for values, place in run:
                reader.add_all([(each, f"{place} [{at}]") for at, each in enumerate(values)])
        elif len(documents) > 1 or has_lines or _is_typed_item(run[0][0]):
            reader.add_all(run)
        else:
            reader.add(*run[0])
    steps = zip(reader.tables_of_items, typed_items(reader.items), strict=True)
    for table, pairs in groupby(steps, lambda pair: pair[0]):
        name = names[0] if table is None else table
        writes = [write_of(place, name, item) for _, (place, item) in pairs]
        reader.contents.items.append(
            Items(names, writes, BY_FILE) if table is None else Items((table,), writes)
        )
    return reader.contents


def is_request(value: Any) -> bool:
    """Whether a value is the AWS CLI's JSON, and not an item that has an attribute such as `Items`."""
    match value:
        case {"TableName": str()} if not _OF_A_REQUEST.isdisjoint(value):
            return True
        case {"Table": {"TableName": str()}} | {"TableDescription": {"TableName": str()}}:
            return True
        case {"RequestItems": dict()} | {"PutRequest": {"Item": _}}:
            return not _is_typed_item(value)
        case {"Items": list(items)} if value.keys() <= _OF_A_SCAN or (
            items and all(map(_is_typed_item, items))
        ):
            return True
        case {"Item": dict()} if value.keys() <= {"Item", "ConsumedCapacity"}:
            return not _is_typed_item(value) or _is_typed_item(value["Item"])
        case dict() if value:
            members = value.values()
            return any(map(_is_puts, members)) or all(each == [] for each in members)
        case _:
            return False


def _is_typed_item(value: Any) -> bool:
    return isinstance(value, dict) and bool(value) and all(map(is_typed, value.values()))


class _Reader:
    """Collects what one file holds. A table of None is the file's own."""

    def __init__(self) -> None:
        self.contents = Contents()
        self.items: list[FoundItem] = []
        self.tables_of_items: list[str | None] = []

    def add_all(self, values: list[tuple[Any, str]]) -> None:
        """Add values that are either all requests or all items."""
        has_requests = any(is_request(value) for value, _ in values)
        for value, place in values:
            if has_requests:
                self.add(value, place)
            elif isinstance(value, dict):
                self._add_item(value, None, place)
            else:
                raise UnknownKind(place, kind_of(value))

    def add(self, value: Any, place: str) -> None:
        """Add a request or an answer."""
        match value:
            case {"TableName": str(table), "Item": item}:
                _check_members(value, ("TableName", "Item", *_REPORTS), place)
                self._add_item(item, table, place)
            case {"TableName": str(table), "Items": list(items)}:
                if "KeySchema" in value:
                    raise SeedError(place, "a table and its Items must be two documents")
                self._add_items(items, table, f"{place} Items")
            case {"TableName": str(table), "TimeToLiveSpecification": _} if len(value) == 2:
                self.contents.expiries.append(step_of(place, table, value))
            case {"TableName": str(), "TableStatus": _}:
                self.contents.tables.append(Table(place, _creation(value), description=value))
            case {"TableName": str()}:
                _check_members(value, CreateTableInput.__struct_fields__, place)
                self.contents.warnings += _ignored(
                    value, inspect.type_info(CreateTableInput), place
                )
                self.contents.tables.append(Table(place, value))
            case {"Table": {"TableName": str()} as described} | {
                "TableDescription": {"TableName": str()} as described
            }:
                self.contents.tables.append(
                    Table(place, _creation(described), description=described)
                )
            case {"RequestItems": dict(batch)}:
                _check_members(value, ("RequestItems", *_REPORTS), place)
                self._add_batch(batch, place)
            # This comes before Item and Items, which can be names of tables too.
            case dict() if any(map(_is_puts, value.values())):
                self._add_batch(value, place)
            case {"Items": list(items)}:
                self._add_items(items, None, f"{place} Items")
            case {"Item": item}:
                _check_members(value, ("Item", "ConsumedCapacity"), place)
                self._add_item(item, None, place)
            case {"PutRequest": {"Item": item}} if len(value) == 1:
                self._add_item(item, None, place)
            case dict() if value and all(map(_is_objects, value.values())):
                for table, items in value.items():
                    if any("DeleteRequest" in each or "PutRequest" in each for each in items):
                        self._add_batch({table: items}, place)
                    else:
                        self._add_items(items, table, f"{place} {table}")
            case _:
                raise UnknownKind(place, kind_of(value))

    def _add_batch(self, batch: dict[str, Any], place: str) -> None:
        for table, writes in batch.items():
            if not isinstance(writes, list):
                raise SeedError(f"{place} {table}", "expected a list of PutRequests")
            for number, write in enumerate(writes):
                inner = f"{place} {table}[{number}]"
                match write:
                    case {"PutRequest": {"Item": item}} if len(write) == 1:
                        self._add_item(item, table, inner)
                    case _:
                        raise SeedError(inner, 'expected {"PutRequest": {"Item": ...}}')

    def _add_items(self, items: list[Any], table: str | None, place: str) -> None:
        for number, item in enumerate(items):
            self._add_item(item, table, f"{place}[{number}]")

    def _add_item(self, item: Any, table: str | None, place: str) -> None:
        self.items.append((place, item))
        self.tables_of_items.append(table)


def _is_objects(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(each, dict) for each in value)


def _is_puts(value: Any) -> bool:
    match value:
        case [{"PutRequest": {"Item": _}}, *_]:
            return True
        case _:
            return False


def _check_members(request: dict[str, Any], known: Collection[str], place: str) -> None:
    """Refuse unknown members. The router ignores them, as AWS does, which in a file would hide a typo."""
    for name in request:
        if name not in known:
            raise SeedError(place, f"unexpected member {name!r}")


def _ignored(value: Any, shape: inspect.Type, place: str) -> Iterator[str]:
    """Yield a warning for each unknown member deeper in a request. Descriptions leave harmless ones there."""
    match shape, value:
        case inspect.Metadata(type=inner), _:
            yield from _ignored(value, inner, place)
        case inspect.UnionType(types=options), _:
            for option in options:
                yield from _ignored(value, option, place)
        case inspect.CollectionType(item_type=inner), list():
            for at, element in enumerate(value):
                yield from _ignored(element, inner, f"{place}[{at}]")
        case inspect.StructType(fields=fields), dict():
            known = {each.encode_name: each.type for each in fields}
            for name, member in value.items():
                if name in known:
                    yield from _ignored(member, known[name], f"{place} {name}")
                else:
                    yield f"{place}: {name} is unknown"
        case _:
            pass


def _creation(described: dict[str, Any]) -> dict[str, Any]:
    """The CreateTable request for a table's description, without replicas, encryption and deletion protection."""
    match described:
        case {"BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST"}} | {
            "ProvisionedThroughput": {"ReadCapacityUnits": 0 | "0"}
        }:
            mode, throughput = "PAY_PER_REQUEST", "OnDemandThroughput"
        case _:
            mode, throughput = "PROVISIONED", "ProvisionedThroughput"
    shared = ("KeySchema", throughput)
    request = _only(described, "TableName", "AttributeDefinitions", "StreamSpecification", *shared)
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
