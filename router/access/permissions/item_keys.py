"""DynamoDB's condition keys of requests on items. Each is computed when a policy first asks for it.

`ForAllValues` holds for an absent key. So a value is left out only where the request cannot be executed without it.
What cannot be read raises the client's error. Values and expressions are read by the functions that execution uses.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Any, Final

from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.items import (
    KeysAndAttributes,
    QueryInput,
    SearchVectorsInput,
    WriteRequest,
)
from datamodel.expressions import (
    parse_condition,
    parse_key_expression,
    parse_projection,
    parse_update,
    read_placeholders,
)
from datamodel.expressions.search_conditions import parse_search_condition
from datamodel.items.attribute_values import normalise_value
from datamodel.items.global_indexes import GlobalIndex, KeyAttribute
from datamodel.policies.variables import ContextValue
from router.access.authorisation import PermissionDenied
from router.access.permissions.resources import tags_of

ATTRIBUTE_NAMES_MAX: Final = 100_000
"""Maximum names that one request may bring to `dynamodb:Attributes`, which is evaluated in one turn of the loop.

The tables of a batch and the actions of a transaction get equal shares. A request with more is denied if a policy
reads that key.
"""

_NAMING_MEMBERS: Final = (
    "AttributesToGet", "AttributeUpdates", "Expected", "KeyConditions", "QueryFilter", "ScanFilter",
)  # fmt: skip


class ItemKeys:
    """The condition keys of one decision. Subclasses say where their kind of request has the values.

    Attributes:
        table: None if there is no such table.
        request: The whole request.
        part: The part that is decided: the request itself, a table's share of a batch, an action or a statement.
        index_name: The index that is read.
        enclosing_operation: The transaction or batch of statements that the part belongs to.
        parts: How many parts the request has.
    """

    index_name: str | None = None
    enclosing_operation: str | None = None
    parts = 1
    _computed: dict[str, ContextValue] | None = None

    def __init__(self, table: TableDescription | None, request: Any, part: Any) -> None:
        self.table = table
        self.request = request
        self.part = part

    def get(self, key: str) -> ContextValue:
        """Return the value of a condition key; None if it is absent."""
        compute = _KEYS.get(key)
        if compute is None:
            return tags_of(self.table).get(key)
        if self._computed is None:
            self._computed = {}
        if key not in self._computed:
            self._computed[key] = compute(self)
        return self._computed[key]

    def replace(self, key: str, value: ContextValue) -> None:
        """Give a key another value, for a further decision."""
        self._computed = {**(self._computed or {}), key: value}

    def items(self) -> Iterable[Mapping[str, Any]]:
        """The items or keys that the part names, as they were sent."""
        return ()

    def values_of(self, attribute: str) -> Iterable[Any]:
        """The values that the part gives an attribute of the partition key, as they were sent."""
        return [item[attribute] for item in self.items() if attribute in item]

    def names(self) -> Iterator[Collection[str]]:
        """The top-level attributes that the part names."""
        part = self.part
        yield from self.items()
        for member in _NAMING_MEMBERS:
            yield getattr(part, member, None) or ()
        aliases = getattr(part, "ExpressionAttributeNames", None)
        for member in ("ConditionExpression", "FilterExpression"):
            if (text := getattr(part, member, None)) is not None:
                yield parse_condition(text, aliases, member).top_level_attributes
        if (text := getattr(part, "ProjectionExpression", None)) is not None:
            yield parse_projection(text, aliases).top_level_attributes
        if (text := getattr(part, "UpdateExpression", None)) is not None:
            # AWS counts the targets alone, which lets `SET public = secret` copy a forbidden attribute.
            yield parse_update(text, aliases).top_level_attributes

    def select(self) -> str | None:
        """`dynamodb:Select`."""
        return None

    def return_values(self) -> str | None:
        """`dynamodb:ReturnValues`."""
        return None

    def return_consumed_capacity(self) -> str | None:
        """`dynamodb:ReturnConsumedCapacity`."""
        return self.request.ReturnConsumedCapacity or "NONE"

    def full_table_scan(self) -> str | None:
        """`dynamodb:FullTableScan`."""
        return None

    def partition_key_values(self, position: int) -> ContextValue:
        """The values of the partition key's attribute at this position. Numbers are normal, binaries base64."""
        if self.index_name is None and self.table is not None:
            names = [self.table.key_schema.partition_name]
        else:
            names = [name for name, _ in self.key_attributes()[0]]
        if position >= len(names):
            return None
        return self.texts_of(names[position])

    def texts_of(self, attribute: str) -> tuple[str, ...] | None:
        """The values that the part gives a key attribute, as a policy compares them; None if it gives none."""
        texts = [
            content
            for value in self.values_of(attribute)
            for kind, content in normalise_value(value)[0].items()
            if kind in ("S", "N", "B")
        ]
        return tuple(texts) or None

    def attributes(self) -> ContextValue:
        """`dynamodb:Attributes`: what the part names, and the keys of the table and the index."""
        limit = ATTRIBUTE_NAMES_MAX // self.parts
        names = list(islice(chain.from_iterable(self.names()), limit + 1))
        if len(names) > limit:
            raise PermissionDenied(
                f"The request names more than {limit} attributes, too many to check against dynamodb:Attributes"
            )
        if self.table is not None:
            names += self.table.key_schema.names
            names += [name for name, _ in chain(*self.key_attributes())]
        return tuple(dict.fromkeys(names)) or None

    def key_attributes(self) -> tuple[tuple[KeyAttribute, ...], tuple[KeyAttribute, ...]]:
        """The partition key and the sort key of the table or index. Both are empty if it does not exist."""
        table = self.table
        if table is None:
            return (), ()
        schema = table.key_schema
        partition_key = ((schema.partition_name, schema.partition_type),)
        if self.index_name is None:
            if schema.sort_name is None or schema.sort_type is None:
                return partition_key, ()
            return partition_key, ((schema.sort_name, schema.sort_type),)
        for local in table.local_indexes:
            if local.name == self.index_name:
                return partition_key, ((local.sort_name, local.sort_type),)
        for index in table.global_indexes:
            if index.name == self.index_name:
                return index.partition_keys, index.sort_keys
        return (), ()


_KEYS: Final[Mapping[str, Callable[[ItemKeys], ContextValue]]] = {
    "dynamodb:leadingkeys": lambda keys: keys.partition_key_values(0),
    "dynamodb:firstpartitionkeyvalues": lambda keys: keys.partition_key_values(0),
    "dynamodb:secondpartitionkeyvalues": lambda keys: keys.partition_key_values(1),
    "dynamodb:thirdpartitionkeyvalues": lambda keys: keys.partition_key_values(2),
    "dynamodb:fourthpartitionkeyvalues": lambda keys: keys.partition_key_values(3),
    "dynamodb:attributes": lambda keys: keys.attributes(),
    "dynamodb:select": lambda keys: keys.select(),
    "dynamodb:returnvalues": lambda keys: keys.return_values(),
    "dynamodb:returnconsumedcapacity": lambda keys: keys.return_consumed_capacity(),
    "dynamodb:enclosingoperation": lambda keys: keys.enclosing_operation,
    "dynamodb:fulltablescan": lambda keys: keys.full_table_scan(),
}


def implied_select(has_projection: bool, index_name: str | None) -> str:
    """Return `dynamodb:Select` of a read without the parameter."""
    if has_projection:
        return "SPECIFIC_ATTRIBUTES"
    return "ALL_ATTRIBUTES" if index_name is None else "ALL_PROJECTED_ATTRIBUTES"


class ReadKeys(ItemKeys):
    """The condition keys of Scan, and the base class for the other reads."""

    def select(self) -> str:
        """The Select parameter, or the value that its absence implies."""
        part = self.part
        projection = part.ProjectionExpression or getattr(part, "AttributesToGet", None)
        return getattr(part, "Select", None) or implied_select(bool(projection), self.index_name)

    def filters_beyond_index(self) -> bool:
        """Whether the filter of a Query or Scan reads attributes that its local index does not project."""
        if self.table is None or self.select() not in ("ALL_PROJECTED_ATTRIBUTES", "COUNT"):
            return False  # the other values of Select say that the table is read
        for index in self.table.local_indexes:
            if index.name == self.index_name:
                projected = index.projected(self.table.key_schema)
                return projected is not None and not projected.issuperset(chain(*self.names()))
        return False


class GetKeys(ReadKeys):
    """The condition keys of GetItem, alone or in a transaction."""

    def items(self) -> Iterable[Mapping[str, Any]]:
        """The one key."""
        return (self.part.Key,)

    def get(self, key: str) -> ContextValue:
        """Return a condition key's value, with a short cut for the usual case: a string needs no normalising."""
        if key == "dynamodb:leadingkeys" and self.table is not None:
            value = self.part.Key.get(self.table.key_schema.partition_name)
            if type(value) is dict and len(value) == 1 and type(value.get("S")) is str:
                return (value["S"],)
        return super().get(key)


class BatchGetKeys(ReadKeys):
    """The condition keys of one table in BatchGetItem."""

    part: KeysAndAttributes

    def items(self) -> Iterable[Mapping[str, Any]]:
        """All keys of that table."""
        return self.part.Keys


class QueryKeys(ReadKeys):
    """The condition keys of Query."""

    part: QueryInput

    def values_of(self, attribute: str) -> Iterable[Any]:
        """The operands of the key condition, whatever its operator is."""
        part = self.part
        if part.KeyConditionExpression is None:
            condition = (part.KeyConditions or {}).get(attribute)
            # No key condition takes more than two.
            return () if condition is None else (condition.AttributeValueList or [])[:2]
        parsed = parse_key_expression(part.KeyConditionExpression, part.ExpressionAttributeNames)
        parsed.check_shape()
        values = part.ExpressionAttributeValues or {}
        return [values.get(name) for name in parsed.placeholders_of(attribute)]


class SearchKeys(ReadKeys):
    """The condition keys of SearchVectors.

    On AWS a search has none, so a policy that confines a user's other reads has a hole there. Here a search counts
    as a Query of the index. Where a key cannot be given all its values, a policy that reads it denies the search.
    """

    part: SearchVectorsInput

    def _index(self) -> GlobalIndex | None:
        indexes = () if self.table is None else self.table.vector_indexes
        return next((each for each in indexes if each.name == self.index_name), None)

    def items(self) -> Iterable[Mapping[str, Any]]:
        """The attribute values that the search condition demands."""
        text, names = self.part.SearchConditionExpression, self.part.ExpressionAttributeNames
        if text is None:
            return ()
        values = read_placeholders(names, self.part.ExpressionAttributeValues)
        return (parse_search_condition(text, names, values)[0],)

    def partition_key_values(self, position: int) -> ContextValue:
        """The value of the index's HASH key. An index without one needs a filter on the table's partition key."""
        index = self._index()
        if self.table is None or index is None or index.keys or position:
            return super().partition_key_values(position)
        name = self.table.key_schema.partition_name
        if (texts := self.texts_of(name)) is None:
            raise PermissionDenied(
                f"A policy restricts dynamodb:LeadingKeys, and this search is not confined to one value of {name}"
            )
        return texts

    def names(self) -> Iterator[Collection[str]]:
        """What the search names or returns, and the vector, which the scores give away."""
        yield from super().names()
        if self.table is None or (index := self._index()) is None or index.vector is None:
            return
        yield (index.vector.attribute,)
        if self.part.ProjectionExpression is None:
            if (projected := index.projected(self.table.key_schema)) is None:
                raise PermissionDenied(
                    "A policy restricts dynamodb:Attributes, and this search has no ProjectionExpression"
                )
            yield sorted(projected)


class WriteKeys(ItemKeys):
    """The condition keys of a put, update, delete or condition check, alone or in a transaction."""

    def items(self) -> Iterable[Mapping[str, Any]]:
        """The one item or key."""
        return (self.part.Item if hasattr(self.part, "Item") else self.part.Key,)

    def return_values(self) -> str:
        """The ReturnValues parameter, which the actions of a transaction lack."""
        return getattr(self.part, "ReturnValues", None) or "NONE"


class BatchWriteKeys(ItemKeys):
    """The condition keys of one table in BatchWriteItem."""

    part: list[WriteRequest]

    def items(self) -> Iterable[Mapping[str, Any]]:
        """All items and keys of that table."""
        for write in self.part:
            if write.PutRequest is not None:
                yield write.PutRequest.Item
            if write.DeleteRequest is not None:
                yield write.DeleteRequest.Key
