"""In-process databases that share a store, and the `quorate` command against their admins."""

import asyncio
import io
import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import cache
from typing import NamedTuple

import grpc

from admin.admin_api import AdminServer
from catalog.tables.system_tables import users_tables
from cli.backups.running import run
from cli.connecting.connection import AdminTarget
from cli.erasing.running import erase
from cli.main import build_parser
from runtime.access.identities import Identities
from tests.local.database import HERE, started

ACCOUNT = "000000000000"
_parser = cache(build_parser)


def table_names(view):
    return {table.name for table in users_tables(view.tables.values())}


def missing(answer):
    """Return the kinds and names of the omissions in a command's JSON that make it fail."""
    return sorted(
        (each["kind"], each["name"]) for each in answer["omissions"] if not each["is_accepted"]
    )


class Ran(NamedTuple):
    """What a command returned and printed."""

    code: int
    out: str
    err: str


class Operated:
    """A database, its admin, and the commands."""

    def __init__(self, database, admin, address, thread):
        self.database = database
        self.call = database.call
        self.admin = admin
        self.identities = Identities(admin.catalog, admin.secret_cipher, ACCOUNT, os.urandom)
        self.store_prefix = admin.api.cluster_backups.context.store_prefix
        self.address = address
        self._target = AdminTarget(address)
        self._thread = thread

    async def quorate(self, *arguments):
        out, err, flags = io.StringIO(), io.StringIO(), _parser().parse_args(arguments)
        loop = asyncio.get_running_loop()
        command = erase if arguments[0] == "erase" else run
        code = await loop.run_in_executor(self._thread, command, self._target, flags, out, err)
        await self.database.router(HERE).catalog.catch_up()
        return Ran(code, out.getvalue(), err.getvalue())

    async def done(self, *arguments):
        """The answer of a command that must succeed, as JSON."""
        ran = await self.quorate(*arguments, "--json")
        assert ran.code == 0, ran
        return json.loads(ran.out)

    async def refused(self, *arguments):
        """The message of a command that must fail and change nothing."""
        view = self.admin.catalog.view
        before = table_names(view), self.identities.revision
        ran = await self.quorate(*arguments)
        assert (ran.code, ran.out) == (1, ""), ran
        assert (table_names(view), self.identities.revision) == before
        return ran.err

    async def put(self, table, *keys, **attributes):
        for key in keys:
            await self.call("PutItem", TableName=table, Item={"pk": {"S": key}, **attributes})

    async def keys(self, table, **members):
        found = await self.call("Scan", TableName=table, **members)
        return sorted(item["pk"]["S"] for item in found["Items"])

    async def until(self, holds):
        assert await self.admin.catalog.wait_for(holds, 120)


@asynccontextmanager
async def operated(store, *flags):
    flags = ("--backup-store", str(store), "--archive-interval", "0.1", *flags)
    async with started(*flags) as database:
        admin = database._instance.regions[HERE].admin
        server = AdminServer(admin.api, grpc.aio.server())
        port = await server.start("127.0.0.1:0")
        try:
            with ThreadPoolExecutor(1) as thread:
                yield Operated(database, admin, f"127.0.0.1:{port}", thread)
        finally:
            await server.stop(0)
