"""A router's handlers over real replicas in memory, for tests. Answers come at once."""

import asyncio
import json
from dataclasses import replace

from catalog.rows import PartitionRow, ReplicaRow
from catalog.stored_rows import row_key
from catalog.tables.system_tables import tokens_table
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.wording import NEWEST, WORDINGS
from datamodel.items.key_encoding import KeySchema, partition_bounds
from router.admission.throughput import Throughput
from router.context import RequestContext, Services
from router.dispatch import Dispatcher
from router.metrics import RouterMetrics
from router.operations import (
    batch_execute_statement,
    batch_get_item,
    batch_write_item,
    delete_item,
    describe_endpoints,
    describe_limits,
    execute_statement,
    execute_transaction,
    get_item,
    put_item,
    query,
    scan,
    transact_get_items,
    transact_write_items,
    update_item,
)
from router.routing.clusters import Cluster
from router.routing.partition_map import PartitionMap
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.environment import IDLE
from runtime.cluster.table_rules import table_rules
from tests.support.partition import Partitions
from tests.unit.router.bare_parts import bare_parts

HANDLERS = {
    "GetItem": get_item.handle,
    "PutItem": put_item.handle,
    "UpdateItem": update_item.handle,
    "DeleteItem": delete_item.handle,
    "Query": query.handle,
    "Scan": scan.handle,
    "BatchGetItem": batch_get_item.handle,
    "BatchWriteItem": batch_write_item.handle,
    "ExecuteStatement": execute_statement.handle,
    "BatchExecuteStatement": batch_execute_statement.handle,
    "TransactWriteItems": transact_write_items.handle,
    "TransactGetItems": transact_get_items.handle,
    "ExecuteTransaction": execute_transaction.handle,
    "DescribeLimits": describe_limits.handle,
    "DescribeEndpoints": describe_endpoints.handle,
}


class FakeCatalog:
    """What the partition map needs of `CatalogClient`. A refresh adds `hidden` rows and removes `gone` ones."""

    is_ready = is_current = True

    def __init__(self):
        self.view = CatalogView()
        self.listeners = []
        self.hidden = []
        self.gone = []
        self.refreshed = []
        self.failure = None

    def subscribe(self, listener):
        self.listeners.append(listener)
        return lambda: self.listeners.remove(listener)

    def change(self, rows=(), removed=()):
        changes = [self.view.apply(row_key(row), row) for row in rows]
        changes += [self.view.apply(row_key(row), None) for row in removed]
        changes = [change for change in changes if change is not None]
        for listener in self.listeners:
            listener(changes)

    async def refresh_table(self, name):
        self.refreshed.append(name)
        await asyncio.sleep(0)
        if self.failure is not None:
            raise self.failure
        rows, self.hidden = self.hidden, []
        gone, self.gone = self.gone, []
        self.change(rows, gone)
        return self.view.tables.get(name)


def table(
    name="Things",
    sort=None,
    table_id=300,
    status="ACTIVE",
    version=1,
    local_indexes=(),
    global_indexes=(),
):
    """A table with a string partition key `pk` and, if `sort` is a type, a sort key `sk`."""
    schema = KeySchema("pk", "S", "sk" if sort else None, sort)
    definitions = (("pk", "S"), ("sk", sort)) if sort else (("pk", "S"),)
    return TableDescription(
        name=name,
        table_id=table_id,
        uuid="00000000-0000-0000-0000-000000000000",
        status=status,
        key_schema=schema,
        attribute_definitions=definitions,
        billing_mode="PAY_PER_REQUEST",
        created_ms=0,
        version=version,
        local_indexes=local_indexes,
        global_indexes=global_indexes,
    )


def partitions(table_id, count=1, first_group=1, index=0):
    """Rows of the partitions of a table, or of one of its global indexes."""
    bounds = partition_bounds(table_id, count, index)
    return [
        PartitionRow(
            first_group + i,
            table_id,
            bounds[i],
            bounds[i + 1],
            1,
            (ReplicaRow(1, "n1"),),
        )
        for i in range(count)
    ]


VALIDATION = (400, "ValidationException")


def thing(pk, sk=None, **attributes):
    """An item, or its key, of `table()`."""
    item = {"pk": {"S": pk}}
    if sk is not None:
        item["sk"] = {"N": str(sk)}
    return {**item, **attributes}


class NoLedger:
    """Nobody to share throughput with: what `router.admission.throughput` needs of a client."""

    def __init__(self, now):
        self.now = now

    def next_id(self):
        return 1

    def call_later(self, delay_s, function):
        return IDLE

    def call(self, request, on_answer, deadline, leader=True):
        raise AssertionError("nothing rings")


def throughput(now, *, enforces=False):
    """Limits of tables that no other router shares."""
    return Throughput(
        NoLedger(now),
        lambda: 1_700_000_000.0,
        name="r1",
        region="us-east-1",
        account_id="000000000000",
        enforces=enforces,
    )


class Harness:
    """A router without sockets."""

    def __init__(self, wordings=WORDINGS[NEWEST], enforces=False, stretch=None, **storage):
        self.storage = Partitions(**storage)
        self.catalog = FakeCatalog()
        self.metrics = RouterMetrics()
        self.time = 1000.0
        self.tasks = []
        self.replies = []
        self.cluster = Cluster(self.storage, self.catalog)
        self.tables = PartitionMap(
            self.cluster, self.metrics, lambda: self.time, self.tasks.append, stretch
        )
        self.services = Services(
            regional=self.cluster,
            stretch=stretch,
            tables=self.tables,
            metrics=self.metrics,
            region="us-east-1",
            account_id="000000000000",
            now=lambda: self.time,
            wall_clock=lambda: 1_700_000_000.0,
            throughput=throughput(lambda: self.time, enforces=enforces),
            **bare_parts(),
        )
        self.dispatcher = Dispatcher(self.services, HANDLERS, wordings)

    def add_table(self, row=None, count=1, first_group=1):
        """Make a table known and served; its global indexes have as many partitions, of groups behind its own."""
        row = row or table()
        rows = partitions(row.table_id, count, first_group)
        self.storage.serve(rows, table_rules(row))
        for index in row.global_indexes:
            rows += partitions(row.table_id, count, first_group + len(rows), index.number)
            self.storage.serve(rows[-count:])
        self.catalog.change([row, *rows])
        return self

    def add_tokens(self):
        """Give the cluster its table of tokens, in group 99."""
        row = replace(tokens_table("uuid", 0), table_id=299, status="ACTIVE")
        return self.add_table(row, first_group=99)

    def split(self, at):
        """Split the first partition of `table()`; group 9 is the child. The router learns of it when it asks."""
        known = self.catalog.view.partitions(300).rows[0]
        self.storage.split(known.group, at, 9)
        self.catalog.hidden = [replace(known, end=at, version=2), replace(known, start=at, group=9)]

    def move(self, rows):
        """Give the items of `table()` to other groups. The router learns of it when it asks."""
        self.catalog.gone = self.catalog.view.partitions(300).rows
        self.catalog.hidden = rows
        for row in self.catalog.gone:
            del self.storage.replicas[row.group]
        self.storage.serve(rows)

    def start(self, operation, request):
        """Dispatch; the reply, if it is there, is the last of `replies`."""
        body = request if isinstance(request, bytes) else json.dumps(request).encode()
        self.dispatcher.dispatch(
            operation,
            body,
            RequestContext(b"R" * 52),
            lambda status, answer: self.replies.append((status, json.loads(answer or b"null"))),
        )

    def run_tasks(self):
        """Run look-ups to their end."""
        while self.tasks:
            asyncio.run(self._gather())

    async def _gather(self):
        tasks, self.tasks[:] = list(self.tasks), []
        await asyncio.gather(*tasks)

    def request(self, operation, request):
        """Dispatch and return (status, body)."""
        before = len(self.replies)
        self.start(operation, request)
        self.run_tasks()
        assert len(self.replies) == before + 1, "a request has exactly one reply"
        return self.replies[-1]

    def request_on_loop(self, operation, request):
        """Do a `request` whose reply may take turns of a loop, as a large page does."""

        async def reply():
            before = len(self.replies)
            self.start(operation, request)
            while len(self.replies) == before:
                await self._gather()
                await asyncio.sleep(0)
            return self.replies[-1]

        return asyncio.run(reply())

    def ok(self, operation, **members):
        """A request that must succeed; its body."""
        members.setdefault("TableName", "Things")
        status, body = self.request(operation, members)
        assert status == 200, body
        return body

    def error(self, operation, **members):
        """A request that must fail; (status, short code, message)."""
        members.setdefault("TableName", "Things")
        status, body = self.request(operation, members)
        assert status != 200, body
        return status, body["__type"].split("#")[1], body.get("message", body.get("Message"))

    def put(self, *items):
        for item in items:
            self.ok("PutItem", Item=item)
