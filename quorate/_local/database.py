"""The assembled `quorate local` behind its ports: it takes requests, starts over, and moves its clock.

A reset deletes nothing table by table. It replaces the whole `Instance`, so no state of any feature can survive it.
In memory, the next instance is started ahead of time and the old one is stopped afterwards.
"""

import argparse
import asyncio
import contextlib
import gc
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from cli.seeding.seed import Seed
from cli.templates.errors import SeedError
from datamodel.errors import ResourceNotFoundError, ServiceUnavailableError, error_body
from quorate._local import data_folder, keys
from quorate._local.instance import Instance, Threads
from quorate._local.region import Cluster
from quorate._local.seeding import Loader, seed_of
from router.composition import Router
from router.context import Reply, RequestContext
from router.streams.follow import ShardRecords
from runtime.objects.store import Buckets, ObjectStore
from runtime.process.platform import Platform
from storagenode.engines.engine import Snapshot

SKIPPED_S_MAX: Final = 100 * 365 * 86_400
"""How far the clock can be ahead in all: a hundred years."""
STEP_S_MAX: Final = 365 * 86_400
"""Maximum step of the clock, a year: time to live ignores items that expired more than five years ago."""
HELD_MAX: Final = 10_000
"""Maximum requests held while the clock moves or a data directory is emptied; more get `ServiceUnavailable`."""
TRIGGERS_S_MAX: Final = 25.0
SPARE_DELAY_S: Final = 0.001
"""Delay of the background work after a reset, so that the caller has its answer first."""


class LocalDatabase:
    """Everything but the HTTP and gRPC servers. Create and use it on one running loop."""

    def __init__(self, flags: argparse.Namespace, machine: Platform) -> None:
        """Create it from the flags of `quorate local`, with the machine's clocks and randomness."""
        self.root_key_notice = ""  # what to tell the operator about a generated root key
        self._flags = flags
        self._seed: Seed | None = None
        self._machine = replace(machine, join_threads=Threads().join)
        self._instance = Instance(flags, self._machine)
        self._spare: asyncio.Task[Instance] | None = None
        self._held: list[Callable[[], None]] | None = None
        self._changing = asyncio.Lock()

    async def start(self) -> None:
        """Return when every region serves. Raises `SeedError`, or what `StorageNode.start` raises."""
        if self._flags.seed:
            self._seed = seed_of(self._flags)
        if self._flags.data_dir is not None:
            data_folder.check_regions(self._flags.data_dir, self._flags.regions)
        is_new = not any(folder.exists() for folder in self._instance.folders)
        keys.supply_master_key(self._flags, self._machine.random_bytes)
        notice = keys.supply_root_key(self._flags, self._machine.random_bytes)
        await self._instance.start()
        if any(map(data_folder.is_half_seeded, self._instance.folders)):
            self._instance = await self._next_instance(self._instance)
        elif is_new:
            await self._load_seed(self._instance)
        access = self._instance.regions[self._flags.regions[0]].admin.access
        if notice and self._flags.root_access_key_id in access.state().root_key_ids:
            self.root_key_notice = notice
        if self._flags.data_dir is None:
            self._spare = asyncio.create_task(self._next_instance(None))

    async def stop(self) -> None:
        """Stop all regions, and close the data directory if there is one."""
        async with self._changing:
            if self._spare is not None:
                await (await self._spare).stop()
            await self._instance.stop()

    @property
    def is_disposable(self) -> bool:
        """Whether a client may reset it. A suite that is pointed at durable data by a slip would delete that."""
        return self._flags.data_dir is None or bool(self._flags.allow_reset)

    @property
    def archive_store(self) -> ObjectStore | None:
        """The backups of all regions: a `MemoryStore`, unless flags say otherwise. A reset replaces it."""
        return self._instance.archive_store

    @property
    def buckets(self) -> Buckets | None:
        """The buckets of all regions: `MemoryBuckets`, unless flags say otherwise. A reset replaces them."""
        return self._instance.buckets

    @property
    def stretch(self) -> Cluster | None:
        """The cluster that holds strong tables; None with fewer than three regions. A reset replaces it."""
        return self._instance.stretch

    def router(self, region: str) -> Router:
        """A region's router. A reset replaces it."""
        return self._instance.regions[region].router

    def snapshot(self, name: str) -> Snapshot:
        """The data of a region, or of `STRETCH_NAME`, as it is now. The caller closes it before a reset."""
        return self._instance.clusters[name].storage.snapshot()

    def dispatch(
        self, region: str, operation: str, body: bytes, context: RequestContext, reply: Reply
    ) -> None:
        """Execute a request in a region, as `Router.dispatch` does."""
        if self._held is not None:
            if len(self._held) < HELD_MAX:
                self._held.append(partial(self.dispatch, region, operation, body, context, reply))
            else:
                error = ServiceUnavailableError()
                reply(error.http_status, error_body(error))
            return
        instance = self._instance

        def replied(status: int, answer: bytes) -> None:
            instance.in_flight -= 1
            reply(status, answer)

        instance.in_flight += 1
        instance.regions[region].dispatch(operation, body, context, replied)

    async def follow_stream(
        self, region: str, arn: str, *arguments: Any, **named: Any
    ) -> AsyncGenerator[ShardRecords, None]:
        """Follow a stream of a region, as `Router.follow_stream` does. A reset ends it as not found."""
        retired = self._instance.retired
        batches = self.router(region).follow_stream(arn, *arguments, **named)
        while not retired.done():
            coming = asyncio.ensure_future(anext(batches, None))
            try:
                await asyncio.wait((coming, retired), return_when=asyncio.FIRST_COMPLETED)
            finally:
                coming.cancel()
            if coming.done():
                batch = coming.result()
                if batch is None:
                    return
                yield batch
        raise ResourceNotFoundError(f"Requested resource not found: Stream: {arn} not found")

    def now(self) -> float:
        """Unix seconds on the database's clock, which keeps running between moves."""
        return self._instance.now()

    async def advance(self, seconds: float) -> None:
        """Move the clock of all regions forward, and return when everything that became due is done.

        By then expired items are gone from tables, indexes and other regions, old stream records are trimmed,
        throughput has refilled and tokens have aged. Cancelling the call does not stop the work.

        Raises:
            ValueError: `seconds` is negative, not a number, or leads beyond `SKIPPED_S_MAX`.
        """
        await asyncio.shield(self._advance(seconds))

    async def _advance(self, seconds: float) -> None:
        async with self._changing:
            instance = self._instance
            if not 0 <= seconds <= SKIPPED_S_MAX - instance.skipped_s:
                raise ValueError("the clock moves only forward, and at most 100 years in all")
            # Else a region could delete an item whose renewal is still on its way there.
            await instance.deliver()
            years, rest = divmod(seconds, STEP_S_MAX)
            for step in [*[STEP_S_MAX] * int(years), rest]:
                async with self._without_requests():
                    await instance.skip(step)
                await instance.catch_up()

    async def run_triggers(self) -> list[str]:
        """See `Instance.run_triggers`. Raises `TimeoutError` after `TRIGGERS_S_MAX`."""
        async with asyncio.timeout(TRIGGERS_S_MAX):
            return await self._instance.run_triggers()

    async def reset(self) -> None:
        """Drop all state of all regions, load the seed again, and set the clock back to the machine's.

        Requests in flight finish on the old state. Cancelling the call does not stop the work.

        Raises:
            OSError: The data directory cannot be emptied or written. Another reset tries again.
        """
        await asyncio.shield(self._reset())

    async def _reset(self) -> None:
        async with self._changing:
            old = self._instance
            # A function that still ran would write into the next test's tables.
            for region in old.regions.values():
                await region.admin.triggers.abort()
            if self._spare is None:
                async with self._without_requests():
                    self._instance = await self._next_instance(old)
            else:
                self._instance = await self._spare
                self._spare = asyncio.create_task(self._next_instance(old))
            old.retired.set_result(None)

    async def _next_instance(self, old: Instance | None) -> Instance:
        """Dispose of an instance and start a new one. So there are never more than two."""
        await asyncio.sleep(SPARE_DELAY_S)
        if old is not None:
            await old.drain()
            await old.stop()
            for folder in old.folders:
                data_folder.delete(folder)
            if self._flags.data_dir is not None:
                data_folder.delete_backups(
                    self._flags.data_dir, self._flags.backup_store, old.store_prefixes()
                )
            del old
            gc.collect()  # an instance is full of cycles, and automatic collection is rare here
        new = Instance(self._flags, self._machine)
        await new.start()
        await self._load_seed(new)
        return new

    async def _load_seed(self, instance: Instance) -> None:
        """Fill a new instance. If the seed is refused, stop the instance."""
        if self._seed is None:
            return
        try:
            with data_folder.seeding(instance.folders):
                await Loader(instance).load(self._seed)
        except (SeedError, OSError):
            await instance.stop()
            raise

    @contextlib.asynccontextmanager
    async def _without_requests(self) -> AsyncIterator[None]:
        """Let requests in flight finish, and keep new ones waiting until the block ends."""
        held = self._held = []
        try:
            await self._instance.drain()
            yield
        finally:
            self._held = None
            for dispatch in held:
                dispatch()
