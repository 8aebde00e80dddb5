"""A database in the test's loop whose table `items` has recovery on, and its past as a command reads it."""

import asyncio
from contextlib import asynccontextmanager

import grpc

from admin.admin_api import AdminServer
from cli.backups.past import Past
from cli.connecting.connection import AdminTarget
from datamodel.items.items import decode_item
from tests.local.backups.bucket_jobs import admin_of, recoverable
from tests.local.database import started


def value_of(body):
    """Return the text of an item's attribute `v`; None for an absent item."""
    return decode_item(body)["v"]["S"] if body else None


class Reading:
    """The blocking calls of `Past`, each in a thread."""

    def __init__(self, database, address):
        self.database = database
        self.admin = admin_of(database)
        self.target = AdminTarget(address)
        self.pauses = []
        self.past = Past(self.target, self.pauses.append)
        self.table = None

    async def put(self, **values):
        for key, value in values.items():
            if value is None:
                await self.database.on_table("DeleteItem", Key={"pk": {"S": key}})
            else:
                await self.database.put(key, v={"S": value})

    async def now(self):
        moment = await asyncio.to_thread(self.past.moment, ["items"])
        self.table = self.table or moment.tables["items"]
        return moment.at_ms

    async def items(self, at_ms):
        bodies = await asyncio.to_thread(list, self.past.items(self.table, at_ms))
        items = {decode_item(body)["pk"]["S"]: value_of(body) for body in bodies}
        assert len(items) == len(bodies)
        return items

    async def changes(self, since_ms, until_ms, *keys):
        reading = self.past.changes(self.table, since_ms, until_ms, [{"S": key} for key in keys])
        found = await asyncio.to_thread(list, reading)
        assert [each.key for each in found] == sorted({each.key for each in found})
        return {
            decode_item(each.old or each.new)["pk"]["S"]: (value_of(each.old), value_of(each.new))
            for each in found
        }

    async def pages(self, key):
        return await asyncio.to_thread(list, self.past.history("items", {"pk": {"S": key}}))

    async def history(self, key):
        pages = await self.pages(key)
        return [value_of(each.item.encode()) for page in pages for each in page.versions]


@asynccontextmanager
async def reading(create=recoverable):
    # Tests count and hold up reads of the store, so nothing else may read it whole.
    async with started("--backup-verify-interval", "0") as database:
        await create(database)
        server = AdminServer(admin_of(database).api, grpc.aio.server())
        port = await server.start("127.0.0.1:0")
        try:
            yield Reading(database, f"127.0.0.1:{port}")
        finally:
            await server.stop(0)
