"""A cluster on one event loop in a thread of this process."""

import asyncio
import secrets
import time
from argparse import Namespace
from collections.abc import Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from prometheus_client import CollectorRegistry

import admin.main
import router.main
import storagenode.main
from admin.composition import Admin
from quorate._local.flags import flags_of, parse_flags
from quorate._local.instance import Threads
from quorate._local.memory_disk import memory_disk
from quorate._local.memory_links import MemoryNetwork
from router.composition import Router
from runtime import system
from runtime.process.platform import Platform
from runtime.process.waiting import until
from runtime.settings.flags import InitialMember
from runtime.settings.setting import ADMIN, ROUTER, STORAGE
from storagenode.composition import StorageNode
from storagenode.data_directory import DataDirectory
from tests.model.drivers.cluster import WAIT_S, RunningCluster
from tests.model.drivers.setups import Setup
from tests.support import thresholds
from tests.support.ports import free_ports


class InProcessCluster(RunningCluster):
    """The parts of `quorate local`, but with one or three storage nodes."""

    def __init__(self, stack: ExitStack, setup: Setup) -> None:
        super().__init__(stack)
        stack.enter_context(thresholds.applied(setup.values))
        # All nodes stop together, so none needs to wait for another to take over.
        stack.enter_context(patch("storagenode.composition.hand_over"))
        self._folder = Path(stack.enter_context(TemporaryDirectory())) if setup.is_on_disk else None
        # Links are in memory, so their ports are only names. A node gives their host for its gRPC port too.
        self._members = [
            InitialMember(f"node{n}", f"az{n}", f"127.0.0.1:{n}")
            for n in range(1, setup.replicas + 1)
        ]
        self._parsed = parse_flags([*self.flags, "--http-port=0", "--grpc-port=0"])
        self._loop = _loop_in_thread(stack)
        self._parts = AsyncExitStack()
        stack.callback(lambda: self._run(self._parts.aclose()))
        addresses = self._run(self._start())
        self.connect(addresses.http, addresses.grpc, self._admin_address)

    def _run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(WAIT_S)

    def _flags_of(self, process: str, **own: Any) -> Namespace:
        flags = flags_of(process, self._parsed.region, self._parsed)
        vars(flags).update(
            own, initial_cluster=self._members, catalog=[address for _, _, address in self._members]
        )
        return flags

    def _own_platform(self) -> Platform:
        return replace(self._platform, registry=CollectorRegistry())

    async def _start(self) -> Any:
        self._platform = Platform(
            now=time.monotonic,
            wall_clock=time.time,
            random_bytes=secrets.token_bytes,
            join_threads=Threads().join,
            network=MemoryNetwork(),
        )
        self._nodes = await asyncio.gather(*(self._start_storage(*each) for each in self._members))
        await self._start_admin()
        flags = self._flags_of(ROUTER)
        self._router = Router(router.main.options_of(flags), self._own_platform())
        self._router.start()
        self._parts.push_async_callback(self._router.stop)
        await self._router.catalog.ready()
        endpoints = router.main.endpoints_of(flags, self._platform, self._router, lambda: True)
        self._parts.push_async_callback(endpoints.stop, 0)
        return await endpoints.start()

    async def _start_storage(self, name: str, zone: str, address: str) -> StorageNode:
        flags = self._flags_of(
            STORAGE, name=name, az=zone, link_listen=address, grpc_listen="127.0.0.1:0"
        )
        if self._folder is None:
            disk = memory_disk()
        else:
            flags.data_dir = self._folder / name
            directory = DataDirectory(flags.data_dir)
            self._parts.callback(directory.close)
            disk = storagenode.main.disk_of(flags, directory)
        node = StorageNode(storagenode.main.options_of(flags), self._own_platform(), disk)
        await node.start()
        self._parts.push_async_callback(node.stop)
        return node

    async def _start_admin(self) -> None:
        self._admin_address = f"127.0.0.1:{free_ports(1)[0]}"
        flags = self._flags_of(ADMIN, grpc_listen=self._admin_address)
        part = Admin(admin.main.options_of(flags), self._own_platform())
        await part.start()
        self._parts.push_async_callback(part.stop)
        working = asyncio.create_task(part.run())
        self._parts.push_async_callback(asyncio.wait, [working])
        self._parts.callback(working.cancel)
        await until(
            lambda: part.lease.is_held and len(part.catalog.view.nodes) == len(self._members)
        )

    def back_off(self, attempt: int) -> None:
        self._run(self._refill(seconds=4 ** min(attempt + 1, 8)))

    async def _refill(self, seconds: float) -> None:
        """Refill the throughput of tables and partitions as if time had passed. Tokens do not age."""
        services = self._router.services
        await services.throughput.skip(seconds, services.tables.entries())
        for node in self._nodes:
            for replica in node.node.replicas.values():
                replica.status.load.read_mark.filled_at -= seconds
                replica.status.load.write_mark.filled_at -= seconds

    def stale_reads(self) -> int:
        clients = self._router.services.clients.items()
        return sum(
            cluster.freshness.stale_reads + client.waived_reads for cluster, client in clients
        )


def _loop_in_thread(stack: ExitStack) -> asyncio.AbstractEventLoop:
    """Return an event loop that runs until the stack is closed."""
    started, ended = Future(), Future()

    async def run() -> None:
        started.set_result(asyncio.get_running_loop())
        await asyncio.wrap_future(ended)

    stack.enter_context(ThreadPoolExecutor(1)).submit(system.run_loop, run())
    stack.callback(ended.set_result, None)
    return started.result(WAIT_S)
