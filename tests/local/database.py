"""The database of `quorate local` on a test's own loop, without ports."""

import asyncio
import json
import random
import time
from contextlib import asynccontextmanager
from functools import wraps

import uvloop

from quorate._local.database import LocalDatabase
from quorate._local.flags import parse_flags
from router.context import RequestContext
from runtime.process.platform import Platform
from tests.conformance.tables import create_request

HERE, THERE = "us-east-1", "eu-west-1"
STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}}
INDEX = {
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "g")],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "byg",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


class Refused(Exception):
    """An error answer, with its body."""


class Database(LocalDatabase):
    """With shorthands for requests to one table, `items`.

    `archive_store.content` has the archive's objects, and `buckets.make(name).content` those of a bucket.
    """

    async def call(self, operation, region=HERE, context=None, **members):
        done = asyncio.get_running_loop().create_future()
        body, context = json.dumps(members).encode(), context or RequestContext(b"0" * 52)
        self.dispatch(region, operation, body, context, lambda *reply: done.set_result(reply))
        status, answer = await done
        if status != 200:
            raise Refused(answer.decode())
        return json.loads(answer or "{}")

    async def on_table(self, operation, region=HERE, **members):
        return await self.call(operation, region, TableName="items", **members)

    async def create(self, **members):
        made = await self.call("CreateTable", **create_request("items", "S", **members))
        return made["TableDescription"]

    async def put(self, key, region=HERE, **attributes):
        await self.on_table("PutItem", region, Item={"pk": {"S": key}, **attributes})

    async def keys(self, region=HERE, **members):
        found = await self.on_table("Scan", region, **members)
        return sorted(item["pk"]["S"] for item in found["Items"])

    async def replicate(self):
        await self.on_table("UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
        for region in (HERE, THERE):
            assert await self.router(region).catalog.wait_for(lambda view: not view.jobs, 60)


@asynccontextmanager
async def started(*flags, **platform):
    chance = random.Random()  # unseeded: a restart must not repeat request ids
    machine = Platform(
        now=time.monotonic, wall_clock=time.time, random_bytes=chance.randbytes, **platform
    )
    database = Database(parse_flags(flags), machine)
    await database.start()
    try:
        yield database
    finally:
        await database.stop()


def _is_of_an_earlier_loop(report):
    """Whether gRPC has failed to pass a late completion on to the closed loop of an earlier test.

    `grpc.aio` has one completion queue for the whole process, and whichever loop runs empties it.
    """
    is_grpcs = "PollerCompletionQueue._handle_events" in report["message"]
    return is_grpcs and str(report.get("exception")) == "Event loop is closed"


def on_loop(test):
    """Run an async test. An exception that only the loop hears of fails it too."""

    @wraps(test)
    def run(*args, **kwargs):
        unhandled = []

        async def watched():
            asyncio.get_running_loop().set_exception_handler(lambda _, it: unhandled.append(it))
            await test(*args, **kwargs)

        uvloop.run(watched())
        assert all(map(_is_of_an_earlier_loop, unhandled)), unhandled

    return run
