"""The one-process database on a thread, with a past: its clock begins days ago, and its admin has a real port."""

import asyncio
import io
import json
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import grpc
import uvloop

from admin.admin_api import AdminServer
from admin.composition import Admin
from cli.main import main
from quorate._local.control.routes import Control
from quorate._local.database import LocalDatabase
from quorate._local.flags import flags_of, parse_flags
from quorate._local.front_door import FrontDoor
from quorate.client import Credentials
from router.main import endpoints_of
from runtime.history.metrics import Point
from runtime.process.platform import Platform
from runtime.settings.setting import ROUTER
from services.metrics.series import COUNT, DAY_S, Series, minute_of
from services.metrics.summaries import single
from tests.support.enforcing import KEY_FLAGS, REGION, ROOT_KEY, Server

AHEAD_S = 1800
"""Recorded traffic goes on for so long, so a test may take that time."""


@dataclass(frozen=True)
class Past(Server):
    """Until `reach_the_present`, its clock is `days` and an hour behind."""

    admin_address: str
    database: LocalDatabase
    admin: Admin
    loop: asyncio.AbstractEventLoop
    days: int
    folder: Path

    def run(self, coroutine) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    def reach_the_present(self) -> None:
        self.run(self.database.advance(time.time() - self.database.now()))

    def record(
        self, series: Series, value: Callable[[int], float], every_s: int = 60, unit: str = COUNT
    ) -> None:
        """Store `value(Unix second)` for all the days, where it is not 0."""
        now_s = minute_of(time.time())
        times = range(now_s - self.days * DAY_S, now_s + AHEAD_S, every_s)
        points = [Point(series, unit, at, single(each)) for at in times if (each := value(at))]
        self.run(self.admin.history.metrics.put(points))

    def record_now(self, series: Series, value: float) -> None:
        point = Point(series, COUNT, minute_of(time.time()), single(value))
        self.run(self.admin.history.metrics.put([point]))

    def command(self, *arguments: str, key: Credentials = ROOT_KEY) -> tuple[int, str, str]:
        """Exit code, output and errors of `quorate advise`."""
        file = self.folder / f"{key.access_key} 'key'"
        file.write_text(
            f"[default]\naws_access_key_id = {key.access_key}\naws_secret_access_key = {key.secret_key}\n"
        )
        file.chmod(0o600)
        found = ("--admin", self.admin_address, "--credentials", str(file))
        with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
            code = main(["advise", *found, *arguments])
        return code, out.getvalue(), err.getvalue()

    def advice(self, *arguments: str, key: Credentials = ROOT_KEY) -> dict[str, Any]:
        flags = ("--json", "--all", "--endpoint-url", self.http)
        code, out, err = self.command(*flags, *arguments, key=key)
        assert (code, err) == (0, "")
        return json.loads(out)


async def _start(stack: AsyncExitStack, days: int, folder: Path, more: tuple[str, ...]) -> Past:
    ports = ("--http-port", "0", "--grpc-port", "0")
    flags = parse_flags((*ports, "--auth", "enforce", *KEY_FLAGS, *more))
    machine = Platform(
        now=time.monotonic,
        wall_clock=lambda: time.time() - days * DAY_S - 3600,
        random_bytes=secrets.token_bytes,
    )
    database = LocalDatabase(flags, machine)
    await database.start()
    stack.push_async_callback(database.stop)
    backend = FrontDoor(database, Control(database, [REGION]), REGION)
    present = replace(machine, wall_clock=time.time)  # by which clients sign
    endpoints = endpoints_of(flags_of(ROUTER, REGION, flags), present, backend, lambda: True)
    stack.push_async_callback(endpoints.stop, 0.1)
    addresses = await endpoints.start()
    admin = database._instance.regions[REGION].admin
    server = AdminServer(admin.api, grpc.aio.server())
    port = await server.start("127.0.0.1:0")
    stack.push_async_callback(server.stop, 0.1)
    http, loop = f"http://{addresses.http}", asyncio.get_running_loop()
    return Past(http, addresses.grpc, f"127.0.0.1:{port}", database, admin, loop, days, folder)


@contextmanager
def running_past(folder: Path, *flags: str, days: int = 8) -> Iterator[Past]:
    loop, stack = uvloop.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield asyncio.run_coroutine_threadsafe(_start(stack, days, folder, flags), loop).result()
    finally:
        try:
            asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result()
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()
