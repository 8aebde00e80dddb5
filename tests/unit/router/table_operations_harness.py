"""A router's table operations over a catalog in memory, and a control plane of a few lines that does their jobs."""

import asyncio
import json
from dataclasses import replace

import grpc
import msgspec

from catalog.cluster_version import OLDEST
from catalog.rows import JobRow, PartitionRow, ReplicaRow
from catalog.stored_rows import row_item
from catalog.tables.table_descriptions import initial_partitions
from datamodel.items.key_encoding import partition_bounds
from proto.replication_pb2 import DescribeTableResponse
from router.context import RequestContext, Services
from router.dispatch import Dispatcher
from router.metrics import RouterMetrics
from router.operations.handlers import HANDLERS
from router.routing.clusters import Cluster
from router.routing.partition_map import PartitionMap
from runtime.cluster.catalog import CatalogClient, insert, remove, update
from tests.unit.catalog_fakes import FakeCluster
from tests.unit.router.bare_parts import bare_parts
from tests.unit.router.harness import throughput

ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/"
CREATE = {
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def elsewhere(table=None, item_count=0, targets=()):
    """What a region answers that has such a table, or none."""
    description = b"" if table is None else msgspec.json.encode(row_item(table))
    targets = [msgspec.json.encode(target) for target in targets]
    return lambda _: DescribeTableResponse(
        description=description,
        item_count=item_count,
        scalable_targets=targets,
        cluster_version=OLDEST,
    )


def away(_):
    """A region that does not answer."""
    meta = grpc.aio.Metadata()
    raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, meta, meta, "away")


class Channel:
    """To the replication service of another region."""

    def __init__(self, answer):
        self._answer = answer

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        pass

    def unary_unary(self, method, **_):
        async def call(request, timeout):  # noqa: ASYNC109
            return self._answer(request)

        return call


class Router:
    """A dispatcher over one fake cluster.

    Attributes:
        works: Whether jobs get done.
        regions: What other regions answer to `DescribeTable`, by endpoint.
    """

    def __init__(self, cluster):
        self.cluster = cluster
        self.catalog = CatalogClient(cluster)
        self.works = True
        self.regions = {}
        self.time = 1_700_000_000.5
        self.tasks = set()
        loop = asyncio.get_running_loop()
        metrics = RouterMetrics()
        regional = Cluster(cluster, self.catalog)
        services = Services(
            regional,
            PartitionMap(regional, metrics, loop.time, self.spawn),
            metrics,
            "us-east-1",
            "000000000000",
            loop.time,
            lambda: self.time,
            throughput(loop.time),
            open_channel=lambda endpoint: Channel(self.regions[endpoint]),
            **bare_parts(),
        )
        self.services = services
        self.dispatcher = Dispatcher(services, HANDLERS)
        self.catalog.subscribe(self.handle)
        self.catalog.start()

    def spawn(self, coroutine):
        task = asyncio.get_running_loop().create_task(coroutine)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    def handle(self, changes):
        for change in changes:
            if isinstance(change.new, JobRow) and self.works:
                self.spawn(self.work(change.new))

    async def work(self, job):
        await asyncio.sleep(0.01)
        table = self.catalog.view.tables[job.table_name]
        if job.kind == "create_table":
            count = initial_partitions(table)
            bounds = partition_bounds(table.table_id, count)
            rows = [
                PartitionRow(
                    table.table_id * 1000 + i,
                    table.table_id,
                    bounds[i],
                    bounds[i + 1],
                    1,
                    (ReplicaRow(1, "n"),),
                )
                for i in range(count)
            ]
            writes = [insert(row) for row in rows]
            indexes = tuple(replace(i, status="ACTIVE") for i in table.global_indexes)
            made = replace(table.with_status("ACTIVE"), global_indexes=indexes)
            rows = [
                update(replace(row, status="ENABLED", version=row.version + 1))
                for row in self.catalog.view.streams.values()
                if row.table_id == table.table_id
            ]
            await self.catalog.write([*writes, update(made), *rows, remove(job)])
        elif job.kind == "delete_table":
            await self.catalog.write([remove(table), remove(job)])
        elif job.kind in ("share_settings", "replicate"):  # (as if other regions had been told)
            await self.catalog.write([remove(job)])
        else:
            await self.catalog.write([*self.settle(table, job), remove(job)])

    def settle(self, table, job):
        """What an admin writes when index, stream or time to live are as asked for."""
        active = replace(table, status="ACTIVE", version=table.version + 1)
        number = job.args.get("number")
        match job.kind:
            case "create_index":
                index = next(i for i in table.global_indexes if i.number == number)
                return [update(active.with_global_index(replace(index, is_backfilling=True)))]
            case "delete_index":
                left = tuple(i for i in table.global_indexes if i.number != number)
                return [update(replace(active, global_indexes=left))]
        if table.time_to_live is not None:
            live = replace(table.time_to_live, is_changing=False)
            active = replace(active, status=table.status, time_to_live=live)
        ends = {"ENABLING": "ENABLED", "DISABLING": "DISABLED"}
        rows = [
            update(replace(row, status=ends[row.status], version=row.version + 1))
            for row in self.catalog.view.streams.values()
            if row.status in ends
        ]
        return [update(replace(active, status="ACTIVE")), *rows]

    async def call(self, operation, **members):
        future = asyncio.get_running_loop().create_future()

        def reply(status, body):
            future.set_result((status, json.loads(body or b"{}")))

        body = json.dumps(members).encode()
        self.dispatcher.dispatch(operation, body, RequestContext(b"R" * 52), reply)
        return await future

    async def ok(self, operation, **members):
        status, body = await self.call(operation, **members)
        assert status == 200, body
        return body

    async def fails(self, operation, **members):
        status, body = await self.call(operation, **members)
        assert status != 200
        code = body["__type"].partition("#")[2]
        return status, code, body.get("message", body.get("Message"))


def run(scenario):
    async def wrapped():
        router = Router(FakeCluster())
        try:
            async with asyncio.timeout(20):
                await router.catalog.ready()
                await scenario(router)
        finally:
            await router.catalog.stop()

    asyncio.run(wrapped())
