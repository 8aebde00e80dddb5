"""A cluster of one commit, and its requests in DynamoDB's API and in PartiQL."""

import os
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from functools import cached_property
from pathlib import Path
from typing import Any

import boto3

from tests.bench.features.items import PROJECTED, WANTED, Has, Item, Table, View, typed
from tests.bench.features.libraries import Awaiting, Blocking, Boto3
from tests.bench.features.meters import ALL, ROUTER, Reading
from tests.bench.features.store import IN_FLIGHT, Store, Tables
from tests.bench.features.transports import Dax, Grpc, Http, JsonPipeline, Members, Pipeline
from tests.bench.frame import children_cpu_seconds, cpu_seconds, loop_cpu_seconds
from tests.bench.systems import ROOT
from tests.cluster.harness import CREDENTIALS, LocalCluster, wait_until
from tests.conformance.tables import create_request
from tests.support.dax import create_cluster, first_of_free_ports
from tests.upgrade.releases import python_of

WAITING_S_MAX = 600
# Splits by load and the history of metrics would come in the middle of some row. A paced backfill only waits more.
_FLAGS = ("--split-read-units=0", "--split-write-units=0", "--history-days=0", "--backfill-rate=0")
_ENVIRONMENT = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_ACCESS_KEY_ID": CREDENTIALS["aws_access_key_id"],
    "AWS_SECRET_ACCESS_KEY": CREDENTIALS["aws_secret_access_key"],
    "PATH": os.defpath,
}
_WITHOUT_SECRETS = """
import runpy, sys
from router.tables import management
management.new_secret = lambda *_, **__: b""
del sys.argv[: sys.argv.index("-m") + 1]
runpy.run_module(sys.argv[0], run_name="__main__")
"""


def global_index(attribute: str, name: str, within: str = "") -> Members:
    """Return an index by an attribute. `within` a partition key, that attribute is its sort key."""
    keys = zip((within, attribute) if within else (attribute,), ("HASH", "RANGE"), strict=False)
    schema = [{"AttributeName": each, "KeyType": kind} for each, kind in keys]
    return {"IndexName": name, "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}


class Cluster:
    """Three encrypted storage nodes, a router and an admin, which check no callers."""

    def __init__(
        self, stack: ExitStack, directory: Path, source: Path, flags: Sequence[str] = _FLAGS
    ) -> None:
        self.directory, self._stack, self._source = directory, stack, source
        self._python = sys.executable if source == ROOT else python_of(source)
        self.tables = Tables()
        port = first_of_free_ports(2)
        flags = (*flags, "--no-restart", f"--dax-ports={port}-{port + 1}")
        self.local = LocalCluster(directory / "cluster", *flags, source=source)
        self.local.start()
        stack.callback(self._stop)
        self._pids = [self.local.up_process.pid, *(each["pid"] for each in self.local.processes())]
        self._loops = {each["name"]: each["pid"] for each in self.local.processes("storagenode")}
        self._loops[ROUTER] = self.local.processes("router")[0]["pid"]
        self.http = Http(stack, self.local.http)
        self._dax_urls: dict[str, str] = {}

    def _stop(self) -> None:
        # The data is thrown away, and an orderly stop would first write it out.
        for process in self.local.processes():
            self.local.kill(process["name"])
        self.local.stop()

    @contextmanager
    def making_plain_keys(self) -> Iterator[None]:
        """Replace the router for a while by one that creates tables without a secret, as 1.0.0rc1 did."""
        self._restart_router((self._python, "-P", "-c", _WITHOUT_SECRETS))
        yield
        self._restart_router(())

    def _restart_router(self, prefix: tuple[str, ...]) -> None:
        name = self.local.processes("router")[0]["name"]
        self.local.kill(name)
        self.local.restart(name, prefix=prefix)
        self.local.wait_process_ready(name)
        self._pids[self._pids.index(self._loops[ROUTER])] = self._loops[ROUTER] = self.local.pid(
            name
        )
        self.http.reconnect()

    def read_cpu(self) -> Reading:
        loops = {name: loop_cpu_seconds(pid) for name, pid in self._loops.items()}
        return loops | {ALL: cpu_seconds(self._pids) + children_cpu_seconds()}

    def open(self, stack: ExitStack, interface: str) -> "Api":
        """Return an interface with new connections."""
        self.http.reconnect()
        match interface:
            case "http":
                return Api(self, self.http)
            case "command":
                self._compile()
                return Api(self, self.http)
            case "partiql":
                return PartiQL(self, self.http)
            case "grpc":
                return Api(self, Grpc(stack, self.local.grpc))
            case "pipeline":
                return Api(self, Pipeline(stack, self.local.grpc))
            case "pipeline_json":
                return Api(self, JsonPipeline(stack, self.local.grpc))
            case "boto3":
                return Library(self, Boto3(stack, self.local.http))
            case "client":
                return Library(self, Blocking(stack, self.local.grpc))
            case "async_client":
                return Library(self, Awaiting(stack, self.local.grpc))
        return Api(self, Dax(stack, self._dax_url(interface)))

    def _dax_url(self, interface: str) -> str:
        if interface not in self._dax_urls:
            # Entries of the first expire before they are read again.
            parameters = {"dax": {"query-ttl-millis": 0, "record-ttl-millis": 1}, "cached": None}
            control = boto3.client("dax", endpoint_url=self.local.http, **CREDENTIALS)
            self._dax_urls[interface] = create_cluster(control, interface, parameters[interface])
        return self._dax_urls[interface]

    def _compile(self) -> None:
        """Give the commands bytecode, as installed ones have."""
        packages = [each.parent for each in self._source.glob("*/__init__.py")]
        compiled = [each for each in packages if each.name not in ("tests", "docs")]
        subprocess.run([self._python, "-m", "compileall", "-q", *compiled], check=True)

    def spawn(self, *arguments: object) -> subprocess.Popen[str]:
        """Start this commit's `quorate`. Nothing in the caller's environment can send it elsewhere."""
        return subprocess.Popen(
            [self._python, "-m", "quorate", *map(str, arguments)],
            cwd=self.directory, env=_ENVIRONMENT | {"HOME": str(self.directory)}, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip

    def run(self, *arguments: object) -> str:
        """Return the output of a command that succeeds."""
        with self.spawn(*arguments) as process:
            try:
                output, errors = process.communicate(timeout=WAITING_S_MAX)
            finally:
                process.kill()
        assert process.returncode == 0, f"quorate {arguments[0]}: {output}{errors}"
        return output


class Api(Store):
    """DynamoDB's requests over one transport."""

    is_typed = True
    _CURSOR = ("LastEvaluatedKey", "ExclusiveStartKey")

    def __init__(self, cluster: Cluster, transport: Http | Grpc | Dax | Boto3) -> None:
        self.cluster, self.tables, self._transport = cluster, cluster.tables, transport

    @cached_property
    def plain(self) -> "Api":
        return Api(self.cluster, self.cluster.http)

    def read_cpu(self) -> Reading:
        return self.cluster.read_cpu()

    def request(self, operation: str, **members: Any) -> Any:
        return self._transport.encode(operation, members)

    def ask(self, requests: Sequence[Any], in_flight: int = IN_FLIGHT) -> list[Any]:
        return self._transport.ask(requests, in_flight)

    def decode(self, answer: Any) -> Members:
        return self._transport.decode(answer)

    def call(self, operation: str, **members: Any) -> Members:
        return self.decode(self.ask([self.request(operation, **members)])[0])

    def wait_for(self, status: str, path: str, operation: str, **members: Any) -> None:
        """Return once the member at `path` of an answer, whose names have dots between them, is `status`."""

        def has_it() -> bool:
            found = answer = self.call(operation, **members)
            for name in path.split("."):
                found = found[name]
            assert found not in ("FAILED", "COMPLETED_WITH_ERRORS"), answer
            return found == status

        wait_until(has_it, WAITING_S_MAX, f"{path} {status}")

    def wait_for_table(self, name: str) -> None:
        self.wait_for("ACTIVE", "Table.TableStatus", "DescribeTable", TableName=name)

    def items_in(self, answer: Any) -> list[Item]:
        match self.decode(answer):
            case {"Item": item}:
                return [item]
            case {"Items": items}:
                return items
            case {"Responses": dict(by_table)}:
                return [item for items in by_table.values() for item in items]
            case {"Responses": responses}:
                return [each["Item"] for each in responses]
            case {"Records": records}:
                return [each["dynamodb"]["NewImage"] for each in records]
        return []

    def count_in(self, answer: Any) -> int:
        return self.decode(answer)["Count"]

    # tables

    def create(self, name: str, has: Has) -> None:
        request = create_request(name, "S" if Has.NO_SORT_KEY in has else "SN")
        if Has.STREAM in has:
            request["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        if Has.INDEXES in has:
            request["GlobalSecondaryIndexes"] = [global_index(each, f"by_{each}") for each in "ab"]
            request["AttributeDefinitions"] += [
                {"AttributeName": each, "AttributeType": "S"} for each in "ab"
            ]
        with self.cluster.making_plain_keys() if Has.PLAIN_KEYS in has else nullcontext():
            self.call("CreateTable", **request)
        self.wait_for_table(name)
        if Has.RECOVERY in has:
            self.switch_recovery_on(name)

    def switch_recovery_on(self, name: str) -> None:
        recovery = {"PointInTimeRecoveryEnabled": True}
        self.call(
            "UpdateContinuousBackups", TableName=name, PointInTimeRecoverySpecification=recovery
        )

    def catch_up(self, table: Table, has: Has, newest: Sequence[int]) -> None:
        now = time.time()

        def is_indexed() -> bool:
            asked = [self.by_index(table, each, name) for each in newest[-4:] for name in "ab"]
            return all(map(self.count_in, self.ask(asked)))

        def is_archived() -> bool:
            backups = self.call("DescribeContinuousBackups", TableName=table.name)
            recovery = backups["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            return recovery["LatestRestorableDateTime"] >= now

        if Has.INDEXES in has:
            wait_until(is_indexed, WAITING_S_MAX, "the newest items in both indexes", 0.1)
        if Has.RECOVERY in has:
            wait_until(is_archived, WAITING_S_MAX, "all writes in the archive", 0.1)

    def _pages(self, operation: str, members: Members) -> Iterator[tuple[Any, Members]]:
        """Yield the request and the answer of each page."""
        given, taken = self._CURSOR
        while True:
            request = self.request(operation, **members)
            yield request, (page := self.decode(self.ask([request])[0]))
            if not page.get(given):
                return
            members = members | {taken: page[given]}

    def everything(self, table: Table, index: str = "") -> Iterator[Item]:
        members = {"IndexName": index} if index else {"ConsistentRead": True}
        for _, page in self._pages("Scan", {"TableName": table.name} | members):
            yield from page["Items"]

    # requests

    def _key(self, table: Table, number: int) -> Members:
        return typed(table.items.key(number))["M"]

    def _keyed(self, table: Table, number: int) -> Members:
        return {"TableName": table.name, "Key": self._key(table, number)}

    def _put(self, table: Table, number: int) -> Members:
        return {"TableName": table.name, "Item": table.item(number, is_typed=True)}

    def _viewed(self, table: Table, view: View, values: Members) -> Members:
        members = {
            View.WHOLE: {},
            View.FILTER: {"FilterExpression": "kind = :kind"},
            View.PROJECTION: {"ProjectionExpression": ", ".join(PROJECTED)},
            View.COUNT: {"Select": "COUNT"},
        }[view]
        if values := values | ({":kind": WANTED} if view is View.FILTER else {}):
            members["ExpressionAttributeValues"] = typed(values)["M"]
        return {"TableName": table.name} | members

    def get(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request("GetItem", **self._keyed(table, *numbers))

    def get_strong(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request("GetItem", **self._keyed(table, *numbers), ConsistentRead=True)

    def batch_get(self, table: Table, numbers: Sequence[int]) -> Any:
        keys = [self._key(table, each) for each in numbers]
        return self.request("BatchGetItem", RequestItems={table.name: {"Keys": keys}})

    def transact_get(self, table: Table, numbers: Sequence[int]) -> Any:
        gets = [{"Get": self._keyed(table, each)} for each in numbers]
        return self.request("TransactGetItems", TransactItems=gets)

    def query(self, table: Table, numbers: Sequence[int], view: View) -> Any:
        """Return the Query for consecutive items of a collection."""
        key = table.items.key(numbers[0])
        values = {":pk": key["pk"]} | ({":sk": key["sk"]} if key["sk"] else {})
        condition = "pk = :pk" + (" AND sk >= :sk" if key["sk"] else "")
        members = self._viewed(table, view, values)
        return self.request(
            "Query", **members, KeyConditionExpression=condition, Limit=len(numbers)
        )

    def by_index(self, table: Table, number: int, attribute: str = "a") -> Any:
        return self.request(
            "Query",
            **self._viewed(table, View.WHOLE, {":token": table.token(number)}),
            IndexName=f"by_{attribute}",
            KeyConditionExpression=f"{attribute} = :token",
        )

    def scan(self, table: Table, view: View) -> list[Any]:
        """Return the requests for all pages."""
        return [request for request, _ in self._pages("Scan", self._viewed(table, view, {}))]

    def changes(self, table: Table) -> list[Any]:
        """Return the requests for the whole stream of a table whose items were written once."""
        arn = self.call("DescribeTable", TableName=table.name)["Table"]["LatestStreamArn"]
        (shard,) = self.call("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
        start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = self.call("GetShardIterator", StreamArn=arn, **start)["ShardIterator"]
        requests, left = [], table.count
        while left > 0:
            requests.append(self.request("GetRecords", ShardIterator=iterator))
            page = self.decode(self.ask(requests[-1:])[0])
            assert page["Records"], f"the stream lacks {left} records"
            iterator, left = page["NextShardIterator"], left - len(page["Records"])
        return requests

    def put(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request("PutItem", **self._put(table, *numbers))

    def put_if(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request(
            "PutItem",
            **self._put(table, *numbers),
            ConditionExpression="a <> :token",
            ExpressionAttributeValues={":token": typed(table.token(*numbers))},
        )

    def update(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request(
            "UpdateItem",
            **self._keyed(table, *numbers),
            UpdateExpression="SET a = :token, b = :token",
            ExpressionAttributeValues={":token": typed(table.token(*numbers))},
        )

    def delete(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request("DeleteItem", **self._keyed(table, *numbers))

    def batch_write(self, table: Table, numbers: Sequence[int]) -> Any:
        puts = [{"PutRequest": {"Item": table.item(each, is_typed=True)}} for each in numbers]
        return self.request("BatchWriteItem", RequestItems={table.name: puts})

    def transact_write(self, table: Table, numbers: Sequence[int]) -> Any:
        puts = [{"Put": self._put(table, each)} for each in numbers]
        # SDKs always send a token.
        return self.request(
            "TransactWriteItems", TransactItems=puts, ClientRequestToken=str(uuid.uuid4())
        )


class Library(Api):
    """Requests through a client library in this process, whose CPU counts too."""

    def read_cpu(self) -> Reading:
        reading = super().read_cpu()
        return reading | {ALL: reading[ALL] + time.process_time()}


class PartiQL(Api):
    """The same reads and updates as statements."""

    _CURSOR = ("NextToken", "NextToken")

    def _statement(self, text: str, *values: object) -> Members:
        return {"Statement": text} | ({"Parameters": list(map(typed, values))} if values else {})

    def _select(self, table: Table, view: View, **equal: object) -> Members:
        equal |= {"kind": WANTED} if view is View.FILTER else {}
        columns = ", ".join(PROJECTED) if view is View.PROJECTION else "*"
        where = " WHERE " + " AND ".join(f"{name} = ?" for name in equal) if equal else ""
        return self._statement(f"SELECT {columns} FROM {table.name}{where}", *equal.values())

    def _update(self, table: Table, number: int) -> Members:
        text = f"UPDATE {table.name} SET a = ? SET b = ? WHERE pk = ? AND sk = ?"
        return self._statement(text, *[table.token(number)] * 2, *table.items.key(number).values())

    def get(self, table: Table, numbers: Sequence[int]) -> Any:
        select = self._select(table, View.WHOLE, **table.items.key(*numbers))
        return self.request("ExecuteStatement", **select)

    def batch_get(self, table: Table, numbers: Sequence[int]) -> Any:
        selects = [self._select(table, View.WHOLE, **table.items.key(each)) for each in numbers]
        return self.request("BatchExecuteStatement", Statements=selects)

    def query(self, table: Table, numbers: Sequence[int], view: View) -> Any:
        select = self._select(table, view, pk=table.items.key(numbers[0])["pk"])
        return self.request("ExecuteStatement", **select, Limit=len(numbers))

    def scan(self, table: Table, view: View) -> list[Any]:
        return [each for each, _ in self._pages("ExecuteStatement", self._select(table, view))]

    def update(self, table: Table, numbers: Sequence[int]) -> Any:
        return self.request("ExecuteStatement", **self._update(table, *numbers))

    def transact_write(self, table: Table, numbers: Sequence[int]) -> Any:
        updates = [self._update(table, each) for each in numbers]
        return self.request(
            "ExecuteTransaction", TransactStatements=updates, ClientRequestToken=str(uuid.uuid4())
        )
