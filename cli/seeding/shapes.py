"""Recognises the JSON that the AWS CLI reads and prints, and lists of items. Pure."""

from collections.abc import Sequence
from itertools import groupby
from typing import Any, Final

from cli.seeding.descriptions import CREATION, read_description
from cli.seeding.items import FoundItem, is_typed, typed_items
from cli.seeding.members import check_members, shape_of, unknown_members
from cli.seeding.seed import step_of, write_of
from cli.templates.contents import Contents, Items, Table
from cli.templates.errors import SeedError
from cli.templates.files import Document
from cli.templates.places import Place
from cli.templates.values import kind_of
from datamodel.api.requests.tables import UpdateTimeToLiveInput

_REPORTS: Final = (
    *("ReturnValues", "ReturnConsumedCapacity", "ReturnItemCollectionMetrics"),
    "ReturnValuesOnConditionCheckFailure",
)
"""Members of writes that only change the answer."""
_OF_A_CONDITION: Final = (
    *("ConditionExpression", "Expected", "ConditionalOperator"),
    *("ExpressionAttributeNames", "ExpressionAttributeValues"),
)
_OF_AN_ANSWER: Final = ("ConsumedCapacity", "ResponseMetadata", "$metadata")
_OF_A_SCAN: Final = frozenset(
    ("Items", "Count", "ScannedCount", "LastEvaluatedKey", "NextToken", *_OF_AN_ANSWER)
)
_WRITES: Final = {"PutRequest": "Item", "DeleteRequest": "Key"}
_EXPIRY: Final = shape_of(UpdateTimeToLiveInput)
_OF_A_REQUEST: Final = frozenset(
    ("KeySchema", "AttributeDefinitions", "TableStatus", "TimeToLiveSpecification", "Item", "Items")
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
    reader = _Reader(names[-1])
    for is_list, group in groupby(documents, lambda each: isinstance(each.value, list)):
        run = [(each.value, each.place) for each in group]
        if is_list:
            for values, place in run:
                reader.add_all([(each, place / at) for at, each in enumerate(values)])
        elif len(documents) > 1 or has_lines or _is_typed_item(run[0][0]):
            reader.add_all(run)
        else:
            reader.add(*run[0])
    steps = zip(reader.targets, typed_items(reader.items, reader.contents.warn), strict=True)
    for table, pairs in groupby(steps, lambda pair: pair[0][0]):
        name = names[0] if table is None else table
        writes = [
            write_of(place, name, item, is_delete=is_delete)
            for (_, is_delete), (place, item) in pairs
        ]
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
        case {"RequestItems": dict()} | {"PutRequest": {"Item": _}} | {"DeleteRequest": {"Key": _}}:
            return not _is_typed_item(value)
        case {"Items": list(items)} if value.keys() <= _OF_A_SCAN or (
            items and all(map(_is_typed_item, items))
        ):
            return True
        case {"Item": dict()} if value.keys() <= {"Item", *_OF_AN_ANSWER}:
            return not _is_typed_item(value) or _is_typed_item(value["Item"])
        case dict() if value:
            members = value.values()
            return any(map(_is_writes, members)) or all(each == [] for each in members)
        case _:
            return False


def _is_typed_item(value: Any) -> bool:
    return isinstance(value, dict) and bool(value) and all(map(is_typed, value.values()))


class _Reader:
    """Collects what one file holds. A table of None is the file's own."""

    def __init__(self, own_table: str) -> None:
        self.contents = Contents()
        self.items: list[FoundItem] = []
        self.targets: list[tuple[str | None, bool]] = []
        """For each item its table, and whether it is a key to delete."""
        self._own_table = own_table

    def add_all(self, values: list[tuple[Any, Place]]) -> None:
        """Add values that are either all requests or all items."""
        has_requests = any(is_request(value) for value, _ in values)
        for value, place in values:
            if has_requests:
                self.add(value, place)
            elif isinstance(value, dict):
                self._add_item(value, None, place)
            else:
                raise UnknownKind(place, kind_of(value))

    def add(self, value: Any, place: Place) -> None:
        """Add a request or an answer."""
        warnings = self.contents.warnings
        match value:
            case {"TableName": str(table), "Item": item}:
                if name := next(filter(value.get, _OF_A_CONDITION), None):
                    problem = "a seed writes without conditions: remove this one, or send the request yourself"
                    raise SeedError(place / name, problem)
                check_members(value, ("TableName", "Item", *_REPORTS, *_OF_A_CONDITION), place)
                self._add_item(item, table, place.within("Item"))
            case {"TableName": str(table), "Items": list()}:
                if "KeySchema" in value:
                    raise SeedError(place, "a table and its Items must be two documents")
                self._add_page(value, table, place)
            case {"TableName": str(table), "TimeToLiveSpecification": _} if len(value) == 2:
                warnings += unknown_members(value, _EXPIRY, place)
                self.contents.expiries.append(step_of(place, table, value))
            case {"TableName": str(), "TableStatus": _}:
                self.contents.add(read_description(value, place))
            case {"TableName": str(), "Key": _}:
                problem = "this may be for get-item or for delete-item: a seed deletes only by a DeleteRequest"
                raise SeedError(place, problem)
            case {"TableName": str()}:
                check_members(value, CREATION, place)
                warnings += unknown_members(value, CREATION, place)
                self.contents.tables.append(Table(place, value))
            case {"Table": {"TableName": str()}}:
                self._add_described(value, "Table", place)
            case {"TableDescription": {"TableName": str()}}:
                self._add_described(value, "TableDescription", place)
            case {"RequestItems": dict(batch)}:
                check_members(value, ("RequestItems", *_REPORTS), place)
                for table, writes in batch.items():
                    self._add_writes(writes, table, place.within("RequestItems") / table)
            # This comes before Item and Items, which can be names of tables too.
            case dict() if any(map(_is_writes, value.values())):
                for table, writes in value.items():
                    self._add_writes(writes, table, place / table)
            case {"Items": list()}:
                self._add_page(value, None, place)
            case {"Item": item}:
                check_members(value, ("Item", *_OF_AN_ANSWER), place)
                self._add_item(item, None, place.within("Item"))
            case {"PutRequest": {"Item": _}} | {"DeleteRequest": {"Key": _}}:
                self._add_write(value, None, place)
            case dict() if value and all(map(_is_objects, value.values())):
                for table, items in value.items():
                    if any(not each.keys().isdisjoint(_WRITES) for each in items):
                        self._add_writes(items, table, place / table)
                    else:
                        self._add_items(items, table, place / table)
            case _:
                raise UnknownKind(place, kind_of(value))

    def _add_described(self, answer: dict[str, Any], name: str, place: Place) -> None:
        self.contents.add(read_description(answer[name], place.within(name)))
        shape = dict.fromkeys((name, *_OF_AN_ANSWER))
        self.contents.warnings += unknown_members(answer, shape, place)

    def _add_page(self, page: dict[str, Any], table: str | None, place: Place) -> None:
        self._add_items(page["Items"], table, place / "Items")
        shape = dict.fromkeys((*_OF_A_SCAN, *["TableName"] * (table is not None)))
        self.contents.warnings += unknown_members(page, shape, place)
        cursor = next(filter(page.get, ("LastEvaluatedKey", "NextToken")), None)
        warning = (
            f"{place / cursor}: the scan has more pages, which the files lack" if cursor else ""
        )
        self.contents.pages.append((table or self._own_table, warning))

    def _add_writes(self, writes: Any, table: str, place: Place) -> None:
        if not isinstance(writes, list):
            raise SeedError(place, "expected a list of PutRequests and DeleteRequests")
        for number, write in enumerate(writes):
            self._add_write(write, table, place / number)

    def _add_write(self, write: Any, table: str | None, place: Place) -> None:
        # Some SDKs write the kind that a request is not as null.
        kinds = [it for it in write if write[it] is not None] if isinstance(write, dict) else []
        match kinds:
            case [kind] if isinstance(write[kind], dict) and _WRITES.get(kind) in write[kind]:
                member = _WRITES[kind]
                if len(write[kind]) > 1:
                    check_members(write[kind], (member,), place / kind)
                at = place.within(kind, member)
                self._add_item(write[kind][member], table, at, is_delete=member == "Key")
            case _:
                problem = (
                    'expected {"PutRequest": {"Item": ...}} or {"DeleteRequest": {"Key": ...}}'
                )
                raise SeedError(place, problem)

    def _add_items(self, items: list[Any], table: str | None, place: Place) -> None:
        for number, item in enumerate(items):
            self._add_item(item, table, place / number)

    def _add_item(
        self, item: Any, table: str | None, place: Place, *, is_delete: bool = False
    ) -> None:
        self.items.append((place, item))
        self.targets.append((table, is_delete))


def _is_objects(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(each, dict) for each in value)


def _is_writes(value: Any) -> bool:
    match value:
        case [{"PutRequest": {"Item": _}} | {"DeleteRequest": {"Key": _}}, *_]:
            return True
        case _:
            return False
