"""What the audit trail says of an item call: tables, indexes and primary keys.

Everything is picked by name. Expressions, statements and other attributes are never copied. The request may be
one that was refused, so nothing about its values is assumed.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import islice
from typing import Any, Final, NamedTuple

from msgspec import json

from catalog.tables.table_descriptions import TableDescription
from datamodel.api.operations import BY_NAME, Access
from datamodel.api.requests.items import QueryInput
from datamodel.errors import DynamoDBError
from datamodel.items.key_encoding import KeySchema
from datamodel.partiql import Delete, Exists, Insert, Select, Update, plan_keys, split_key
from router.access.permissions.item_keys import QueryKeys
from router.context import Caller
from runtime.audit.events import Attributes, Event
from runtime.audit.items import table_name_in
from runtime.streams.stream_ids import decode_iterator

PARTS_MAX: Final = 100
"""Maximum recorded parts of a call, and keys of one part. No valid request has more."""


class Part(NamedTuple):
    """One read or write of a call.

    Attributes:
        reference: A table's name, or an ARN of the table or its stream.
        member: The structure or the statement that holds the keys, if there is one.
        is_write: Whether it may change an item.
        action: What a batch, a transaction or a statement does here.
    """

    reference: str
    member: Any
    is_write: bool = False
    action: str | None = None

    @property
    def table_name(self) -> str:
        """The name of its table."""
        return table_name_in(self.reference)


def parts_of(caller: Caller) -> list[Part]:
    """Return the parts of an item call, or none if its request could not be read."""
    return [] if caller.request is None else list(islice(_parts(caller), PARTS_MAX))


def _parts(caller: Caller) -> Iterator[Part]:
    request = caller.request
    match caller.operation:
        case "BatchGetItem":
            yield from (Part(*each) for each in request.RequestItems.items())
        case "BatchWriteItem":
            for table, writes in request.RequestItems.items():
                for write in islice(writes, PARTS_MAX):
                    yield from _actions(write, table)
        case "TransactGetItems" | "TransactWriteItems":
            for item in islice(request.TransactItems, PARTS_MAX):
                yield from _actions(item, None)
        case "FollowStream":
            yield Part(request, None)
        case "GetRecords":
            with suppress(DynamoDBError, KeyError):
                iterator = decode_iterator(request.ShardIterator, 0)
                stream = caller.services.catalog.view.streams[iterator.table_id, iterator.label]
                yield Part(stream.table_name, None)
        case name if BY_NAME[name].access is Access.STATEMENT:
            for statement, _ in getattr(caller, "statements", ()):
                is_write = not isinstance(statement, Select | Exists)
                yield Part(statement.table, statement, is_write, type(statement).__name__)
        case name:
            for named in BY_NAME[name].names(request):
                yield Part(named.table, request, BY_NAME[name].access is Access.WRITE)


def _actions(choice: Any, table: str | None) -> Iterator[Part]:
    """Yield the members of a structure that holds one of several actions, such as `Put` or `DeleteRequest`."""
    for name in choice.__struct_fields__:
        if (member := getattr(choice, name)) is not None:
            is_write = name not in ("Get", "ConditionCheck")
            reference = member.TableName if table is None else table
            yield Part(reference, member, is_write, name.removesuffix("Request"))


def failures_of(caller: Caller, parts: list[Part], answer: bytes) -> list[str | None]:
    """Return why each part has not been done, in a batch that has succeeded as a whole."""
    if caller.operation == "BatchExecuteStatement" and b'"Error"' in answer:
        answers = zip(caller.request.Statements, json.decode(answer)["Responses"], strict=True)
        codes = {id(member): each.get("Error", {}).get("Code") for member, each in answers}
        return [codes[id(member)] for _, member in getattr(caller, "statements", ())]
    if caller.operation == "BatchWriteItem" and answer and b'"UnprocessedItems":{}' not in answer:
        left, tables = json.decode(answer)["UnprocessedItems"], caller.services.catalog.view.tables

        def is_left(part: Part) -> bool:
            if (table := tables.get(part.table_name)) is None:
                return False
            key = _key(_keyed(part.member, table)[0], table.key_schema)
            members = (each for write in left.get(part.reference, ()) for each in write.values())
            items = (each.get("Item") or each.get("Key") for each in members if each)
            return any(_key(item, table.key_schema) == key for item in items)

        return ["Unprocessed" if is_left(part) else None for part in parts]
    return [None] * len(parts)


def describe_part(part: Part, table: TableDescription | None) -> Event:
    """Return a part's parameters. Keys are shown only if `table` is given, and never for a read of an index."""
    index = getattr(part.member, "IndexName", None) or getattr(part.member, "index", None)
    described: Event = {"tableName": part.reference, "indexName": index, "operation": part.action}
    if table is not None and index is None:
        with suppress(DynamoDBError):
            keys = [_key(item, table.key_schema) for item in _keyed(part.member, table)[:PARTS_MAX]]
            is_single = len(keys) == 1 and not hasattr(part.member, "Keys")
            described |= {"key": keys[0]} if is_single else {"keys": keys or None}
    return described


def _keyed(member: Any, table: TableDescription) -> list[Any]:
    """Return the items, keys or partition keys that a member names. Raises `DynamoDBError` if it is malformed."""
    schema = table.key_schema
    match member:
        case Insert():
            return [member.item]
        case Update() | Delete() | Exists():
            return [split_key(member.where, schema, is_check=isinstance(member, Exists))[0]]
        case Select():
            with suppress(DynamoDBError):
                return [split_key(member.where, schema)[0]]
            return [
                {schema.partition_name: each}
                for each in plan_keys(member.where, schema).partition_values
            ]
        case QueryInput():
            values = QueryKeys(table, member, member).values_of(schema.partition_name)
            return [{schema.partition_name: each} for each in values]
        case _:
            single = [getattr(member, name) for name in ("Item", "Key") if hasattr(member, name)]
            return getattr(member, "Keys", single)


def _key(item: Any, schema: KeySchema) -> Attributes:
    key = Attributes()
    for name in schema.names:
        match item.get(name) if isinstance(item, Mapping) else None:
            case {"S": str(content)} | {"N": str(content)} | {"B": str(content)}:
                key[name] = content
            case _:
                pass
    return key
