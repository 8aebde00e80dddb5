"""One DAX request, with the steps that its operations share."""

import asyncio
from collections.abc import Callable
from functools import lru_cache
from hashlib import blake2b
from typing import Any, Final, TypeAlias, TypeVar

import msgspec

from catalog.dax.rows import DaxCluster, DaxConfiguration, cluster_arn
from catalog.tables.encryption import check_is_accessible
from datamodel.errors import (
    AccessDeniedError,
    DynamoDBError,
    OverloadError,
    ServiceUnavailableError,
)
from datamodel.items.key_encoding import KeySchema
from router.access.authorisation import decide, is_checked, require
from router.context import Dispatch
from router.routing.partition_map import TableEntry
from router.services.table import DAX
from router.tables.lookup import find_table, known_table
from router.transports.dax.context import DaxContext
from router.transports.dax.key_schemas import client_schema, stale_schema
from router.transports.dax.node import Node
from router.transports.shedding import count_shed
from router.transports.translating import in_thread
from runtime.time_bounds import DEADLINE_S
from services.dax.wire.cbor import Malformed
from services.dax.wire.items import Item, decode_values, encode_key, encode_values
from services.metrics.series import CLUSTER, Series, series_of

Members: TypeAlias = dict[str, Any]
_Result = TypeVar("_Result")

LARGE_BYTES: Final = 16 << 10
"""After decoding or encoding this many bytes, a request lets other tasks run.

That work is done in Python on the router's event loop, so a large batch would otherwise delay every other request.
A single item or expression beyond this size is translated in a thread.
"""
SCHEMAS_MAX: Final = 1_000
"""The most key schemas that a connection remembers, so that a client cannot fill the memory.

Forgetting one is safe: the connection then counts as one that has not asked for it.
"""
_ITEM_ACTIONS: Final = (
    "GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query", "Scan", "BatchGetItem", "BatchWriteItem",
    "ConditionCheckItem",
)  # fmt: skip


class Table(msgspec.Struct, gc=False):
    """A table, with the name or ARN by which the request refers to it."""

    reference: str
    name: str
    table_id: int
    schema: KeySchema


class Refused(Exception):
    """DynamoDB's error, on its way to the DAX client. `reasons` are as `error_answer` takes them."""

    def __init__(self, status: int, members: Members) -> None:
        super().__init__()
        self.status, self.members = status, members
        self.code: str = members["__type"].rpartition("#")[2]
        self.message: str = members.get("message") or members.get("Message") or ""
        self.reasons: list[Any] = [
            value
            for each in members.get("CancellationReasons", ())
            for value in (each["Code"], each.get("Message"), None)
        ]


@lru_cache(maxsize=1024)
def _series(name: str, cluster: str) -> Series:
    return series_of("AWS/DAX", name, ClusterId=cluster)


@lru_cache(maxsize=1024)
def _table_series(name: str, table: str) -> Series:
    return series_of(CLUSTER, name, TableName=table)


class DaxCall:
    """A `Caller` on a DAX connection. `cluster` and `configuration` are set before its operation runs.

    All its steps share one `deadline`, which counts from its arrival.
    """

    __slots__ = (
        "_worked_bytes",
        "cluster",
        "configuration",
        "context",
        "deadline",
        "name",
        "node",
        "services",
        "tables",
    )

    cluster: DaxCluster
    configuration: DaxConfiguration
    request = None  # the audit trail has the parameters with DynamoDB's operation

    def __init__(self, node: Node, name: str, context: DaxContext) -> None:
        self.node, self.services, self.name, self.context = node, node.services, name, context
        self._worked_bytes = 0
        self.deadline = self.services.now() + DEADLINE_S
        self.tables: list[str] = []  # that it has named, for the log of slow requests

    @property
    def operation(self) -> str:
        """Its name in logs and in the audit trail."""
        return DAX.prefix + self.name

    def count(self, metric: str) -> None:
        """Count an event of the cluster in CloudWatch."""
        self.services.count_event(_series(metric, self.cluster.name))

    def count_look_up(self, cache: str, table: Table, *, is_hit: bool) -> None:
        """Count a hit or a miss, for the cluster and for the table."""
        outcome = "CacheHits" if is_hit else "CacheMisses"
        self.count(cache + outcome)
        self.services.count_event(_table_series(f"Dax{outcome}", table.name))

    def shed(self, *, has_left: bool = False) -> OverloadError:
        """Count the request as refused for overload, and return its error."""
        count_shed(self.services.metrics, self.name, has_left)
        return OverloadError()

    # --- permissions ---

    def require(self, action: str) -> None:
        """Demand a `dax:` permission on the cluster."""
        if is_checked(self):
            keys = (
                {"dax:enclosingoperation": self.name} if self.name.startswith("Transact") else None
            )
            require(self, f"dax:{action}", self._arn(), keys)

    def require_any(self) -> None:
        """Demand the permission for some operation on items, as the methods that only prepare one do."""
        if is_checked(self):
            within = (
                {},
                *({"dax:enclosingoperation": f"Transact{each}Items"} for each in ("Get", "Write")),
            )
            if not any(
                decide(self, f"dax:{each}", self._arn(), keys)
                for keys in within
                for each in _ITEM_ACTIONS
            ):
                self.require(self.name)

    def _arn(self) -> str:
        return cluster_arn(self.services.region, self.services.account_id, self.cluster.name)

    @property
    def is_watched(self) -> bool:
        """Whether a read from the cache must still pass `check`, because it is authorised or audited."""
        return is_checked(self) or self.name in self.services.access.observed

    async def check(self, request: Members) -> Members:
        """Authorise and audit DynamoDB's operation, without executing it. Raises `Refused`."""
        return await self._send(self.node.check, request)

    # --- DynamoDB ---

    async def execute(self, request: Members) -> Members:
        """Execute DynamoDB's operation of the same name. Raises `Refused`."""
        return await self._send(self.node.dispatch, request)

    def _context_for_tables(self) -> DaxContext:
        """Return the context of DynamoDB's operation: the caller's, or one of the cluster's role."""
        if not self.services.dax.acts_as_role or not is_checked(self):
            return self.context
        try:
            return self.context.acting_as(self.node.roles.principal_of(self.cluster))
        except AccessDeniedError as error:
            self.services.access.refuse(self.context, self.operation, error)
            return self.context  # the mode is `report`

    async def _send(self, dispatch: Dispatch, request: Members) -> Members:
        replies: asyncio.Future[tuple[int, bytes]] = asyncio.get_running_loop().create_future()

        def reply(status: int, body: bytes) -> None:
            if not replies.done():
                replies.set_result((status, body))

        context = self._context_for_tables()
        context.time_remaining_s = self.deadline - self.services.now()
        if context.time_remaining_s <= 0:
            raise self.shed()
        dispatch(self.name, msgspec.json.encode(request), context, reply)
        status, body = await replies
        members: Members = msgspec.json.decode(body)
        if status != 200:
            raise Refused(status, members)
        return members

    async def table(self, reference: bytes | str) -> Table:
        """Return the table of a name or an ARN, if its KMS key can be used and the client has its key schema."""
        name = reference.decode(errors="replace") if isinstance(reference, bytes) else reference
        self.tables.append(name)
        entry = known_table(self, name) or await self._look_up(name)
        check_is_accessible(entry.description.encryption)
        schema = client_schema(entry.description)
        if self.context.schemas.get(name) != schema and self.node.schemas.may_be_stale(
            entry.name, schema, self.services.wall_clock() * 1000
        ):
            raise stale_schema(entry.name)
        return Table(name, entry.name, entry.description.table_id, schema)

    async def key_schema(self, reference: bytes) -> KeySchema:
        """Return a table's key schema for the client, which remembers it."""
        name = reference.decode(errors="replace")
        entry = known_table(self, name) or await self._look_up(name)
        check_is_accessible(entry.description.encryption)
        await self.node.schemas.note(entry.description)
        if len(self.context.schemas) >= SCHEMAS_MAX:
            self.context.schemas.clear()
        schema = self.context.schemas[name] = client_schema(entry.description)
        return schema

    async def _look_up(self, reference: str) -> TableEntry:
        found: asyncio.Queue[TableEntry | DynamoDBError] = asyncio.Queue()
        find_table(self, reference, found.put_nowait)
        entry = await found.get()
        if isinstance(entry, DynamoDBError):
            raise entry
        return entry

    def check_same(self, table: Table) -> None:
        """Fail if the table was replaced since the request began, so that no answer mixes the two."""
        now = known_table(self, table.name)
        if now is None or now.description.table_id != table.table_id:
            raise ServiceUnavailableError

    # --- items ---

    def cache_key(self, table: Table, data: bytes) -> bytes:
        """Return the key of an entry, which is the same in all routers."""
        return blake2b(
            b"%d %d %b" % (self.cluster.port_index, table.table_id, data), digest_size=16
        ).digest()

    def item_key(self, table: Table, item: Item) -> bytes:
        """Return the cache key of an item."""
        return self.cache_key(table, b"item " + encode_key(item, table.schema))

    async def values_of(self, table: Table, item: Item) -> bytes:
        """Return the encoded attributes of an item, without its key."""
        names = tuple(sorted(item.keys() - table.schema.names))
        list_id = await self.node.lists.id_of(names)
        return await self.translate(
            lambda: encode_values(list_id, names, item), msgspec.json.encode(item)
        )

    async def item_of(self, key: Item, values: bytes) -> Item:
        """Return the item with this key and these encoded attributes."""
        list_id, found = await self.translate(lambda: decode_values(values), values)
        names = await self.node.lists.names_of(list_id)
        if len(names) != len(found):
            raise Malformed("values do not fit their attribute list")
        return dict(zip(names, found, strict=True)) | key

    async def translate(self, work: Callable[[], _Result], *parts: bytes | None) -> _Result:
        """Do the work of decoding or encoding these parts, without holding up other requests."""
        if sum(map(len, filter(None, parts))) > LARGE_BYTES:
            return await in_thread(work)
        await self.pace(*parts)
        return work()

    async def pace(self, *parts: bytes | None) -> None:
        """Count bytes that take work, and let other requests run now and then."""
        self._worked_bytes += sum(len(each) for each in parts if each)
        if self._worked_bytes > LARGE_BYTES:
            self._worked_bytes = 0
            await asyncio.sleep(0)
