"""Quorate, as the overload benchmark starts it: HTTPS, signatures, a policy, and mutual TLS inside."""

import argparse
import asyncio
import json
import re
import ssl
import time
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import urlsplit

from tests.bench.capacity.load import Client, Pool, http_body_in, send
from tests.bench.capacity.system import Item, System, connected, new_item
from tests.bench.overload.bystander import samples
from tests.bench.overload.clients import signed
from tests.bench.overload.cluster import prepare, running
from tests.bench.overload.workloads import WORKLOADS, Request, Workload
from tests.bench.systems import ROOT
from tests.cluster.harness import http_get, wait_until
from tests.support.enforcing import Server

TABLE = "loaded0"


def _key(item: Item) -> dict[str, dict[str, str]]:
    return {"pk": {"S": item.pk}, "sk": {"N": str(item.sk)}}


class Quorate(System):
    """Three encrypted storage nodes, a router and an admin. Both indexes are global, and project all attributes."""

    name = "Quorate"

    def __init__(self, stack: ExitStack, directory: Path, has_consumers: bool) -> None:
        options = argparse.Namespace(
            certificates=prepare(directory),
            source=ROOT,
            flags="",
            log=None,
            tables=1,
            cores=0,
            signals=False,
        )
        workload = Workload(WORKLOADS["gets"].request, has_consumers=has_consumers)
        self._cluster = stack.enter_context(running(workload, options))
        self._has_consumers = has_consumers
        asyncio.run(self._cluster.fill())

    def connect(self, in_flight: int) -> Client:
        url = urlsplit(self._cluster.endpoint.url)
        tls = ssl.create_default_context(cafile=self._cluster.endpoint.authority_file)
        return Pool(
            (
                tls.wrap_socket(connected(url.port), server_hostname=url.hostname)
                for _ in range(in_flight)
            ),
            http_body_in,
        )

    def _request(self, operation: str, **members: object) -> bytes:
        text = json.dumps({"TableName": TABLE, **members})
        return signed(self._cluster.endpoint, Request(operation, TABLE, text))

    def put(self, item: Item) -> bytes:
        token = {"S": item.token}
        return self._request(
            "PutItem", Item=_key(item) | {"a": token, "b": token, "filler": {"S": item.filler}}
        )

    def get(self, item: Item) -> bytes:
        return self._request("GetItem", Key=_key(item), ConsistentRead=True)

    def query(self, item: Item) -> bytes:
        """Return the request for a strongly consistent read of all items under the item's partition key."""
        return self._query("pk", item.pk, ConsistentRead=True)

    def _query(self, attribute: str, value: str, **members: object) -> bytes:
        return self._request(
            "Query",
            KeyConditionExpression=f"{attribute} = :v",
            ExpressionAttributeValues={":v": {"S": value}},
            **members,
        )

    def _of_nodes(self, metric: str) -> dict[int, float]:
        return {
            node["pid"]: sum(
                samples(http_get(node["metrics"], 60)[1], f"quorate_storagenode_{metric}")
            )
            for node in self._cluster.local.processes("storagenode")
        }

    def roles(self) -> dict[str, list[int]]:
        followers = self.followers()
        return {
            "router": self._cluster.routers,
            "leader": [pid for pid in self._cluster.nodes if pid not in followers],
            "followers": followers,
            "admin": [each["pid"] for each in self._cluster.local.processes("admin")],
        }

    def followers(self) -> list[int]:
        found = [pid for pid, led in self._of_nodes("shared_group_leads").items() if not led]
        assert len(found) == 2, "no single node leads all partitions"
        return found

    def wait_for_indexes(self, client: Client, newest: list[Item]) -> None:
        if not self._has_consumers:
            return
        missing = [
            self._query(name, item.token, IndexName=f"by_{name}")
            for item in newest
            for name in "ab"
        ]

        def are_found() -> bool:
            results = zip(missing, send(client, missing, 1), strict=True)
            missing[:] = [query for query, result in results if b"filler" not in result.answer]
            return not missing

        wait_until(are_found, 120, "the newest items in both indexes")

    def wait_for_archive(self) -> None:
        def restorable_until() -> float:
            backups = self._cluster.sdk.describe_continuous_backups(TableName=TABLE)
            recovery = backups["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            return recovery["LatestRestorableDateTime"].timestamp()

        if self._has_consumers:
            now = time.time()
            wait_until(lambda: restorable_until() >= now, 120, "all writes in the archive", 0.3)

    def check(self) -> None:
        assert all(self._of_nodes("log_sync_seconds_count").values()), "a node does not sync"
        forged = re.sub(rb"Signature=\w+", b"Signature=" + b"0" * 64, self.get(new_item(0)))
        with closing(self.connect(1)) as client:
            assert not send(client, [forged], 1)[0].answer, "a wrong signature was accepted"
        if self._has_consumers:
            assert any(self._of_nodes("archive_written_bytes_total").values()), "no archive"
            local = self._cluster.local
            streams = Server(local.http, local.grpc).client("dynamodbstreams")
            arn = streams.list_streams(TableName=TABLE)["Streams"][0]["StreamArn"]
            shard = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]
            iterator = streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            assert streams.get_records(ShardIterator=iterator, Limit=1)["Records"], "no stream"
