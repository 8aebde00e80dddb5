"""The clusters of `quorate local`: a storage node, an admin and a region's router, assembled as in processes."""

import argparse
import asyncio
import logging
import os
from contextlib import AsyncExitStack, nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from prometheus_client import CollectorRegistry

import admin.main
import router.main
import storagenode.main
from admin.composition import Admin
from admin.control.diagnosis.audit_search import Writer
from admin.control.diagnosis.slow_requests import Reports
from catalog.access_rows import AuthMode
from catalog.global_tables.locked_replicas import lock_in
from catalog.job_kinds import DELETE_TABLE, REPLICATE
from catalog.rows import CATALOG_GROUP, JobRow
from quorate._local.flags import NAME, flags_of, region_address
from quorate._local.lenient import dispatch_leniently
from quorate._local.memory_disk import memory_disk
from raft.group import GroupId
from router.composition import Router
from router.context import Dispatch
from runtime.archive.formats import store_prefix_of
from runtime.cluster.catalog import CatalogClient, WriteConflict
from runtime.cluster.key_gate import job_blocker
from runtime.inspection.slow_requests import Question
from runtime.process.platform import Platform
from runtime.process.waiting import until
from runtime.settings.setting import ADMIN, ROUTER, STORAGE
from storagenode.assembly.supervisor import EXIT_FAILED
from storagenode.composition import StorageNode
from storagenode.data_directory import DataDirectory
from storagenode.engines.engine import EngineDamage

log = logging.getLogger(__name__)

MEMORY_CHECKPOINT_BYTES: Final = 256 << 10
"""A checkpoint in memory is cheap, and it frees the log entries before it."""


class Cluster:
    """A storage node and an admin, which exist once `start` has returned. The stretch cluster has no more."""

    storage: StorageNode
    admin: Admin

    def __init__(self, name: str, flags: argparse.Namespace, platform: Platform) -> None:
        """Create it from the flags of `quorate local`. `name` is a region's, or `STRETCH_NAME`."""
        self._name = name
        self._flags = flags
        self._platform = replace(platform, registry=CollectorRegistry())
        self.catalog_copies: list[CatalogClient] = []  # of all parts that follow its catalog

    async def start(self, stack: AsyncExitStack) -> None:
        """Return when tables can be created. Closing `stack` stops what was started.

        Each part starts when the one that it needs is ready, so none of them backs off.
        """
        await self._start_storage(stack)
        await self._start_admin(stack)

    def store_prefix(self) -> str:
        """Its folder in the backup store; empty if it was never formed."""
        region = flags_of(ADMIN, self._name, self._flags).region
        cluster_id = self.storage.core.cluster_id()
        return cluster_id and store_prefix_of(region, cluster_id)

    async def catch_up(self) -> None:
        """Let the control plane do what is due now, and wait until routers have heard of it."""
        jobs = self.admin.catalog.view.jobs
        earlier = set(jobs)
        await self.admin.reconcile_now()
        await self._await_catalog_copies()
        begun = set(jobs) - earlier
        # A job that waits for a KMS key would wait for the caller, who alone can enable that.
        await until(lambda: all(self._waits_for_key(jobs[each]) for each in begun & jobs.keys()))
        await self._await_catalog_copies()

    def _waits_for_key(self, job: JobRow) -> bool:
        """Whether a job may need a KMS key that cannot be used: its table's, or that of another replica."""
        view = self.admin.catalog.view
        table = view.tables_by_id.get(job.table_id)
        if (REPLICATE.matches(job) or DELETE_TABLE.matches(job)) and table and table.replication:
            locks = (lock_in(table.replication, each.region) for each in table.replication.replicas)
            if any(locks):
                return True
        return bool(job_blocker(view, job))

    async def _await_catalog_copies(self) -> None:
        position = self.storage.node.replicas[GroupId(CATALOG_GROUP)].flushed_feed_position
        await until(lambda: all(copy.position >= position for copy in self.catalog_copies))

    async def _start_storage(self, stack: AsyncExitStack) -> None:
        flags = flags_of(STORAGE, self._name, self._flags)
        options = storagenode.main.options_of(flags)
        # No follower ever needs old entries.
        options = replace(options, raft=replace(options.raft, log_slack_entries=0))
        if flags.data_dir is None:
            disk = memory_disk()
            options = replace(options, checkpoint_bytes=MEMORY_CHECKPOINT_BYTES)
        else:
            directory = DataDirectory(flags.data_dir)
            stack.callback(directory.close)
            directory.refuse_newer()
            disk = storagenode.main.disk_of(flags, directory)
        self.storage = StorageNode(options, self._platform, disk)
        await self.storage.start()
        stack.push_async_callback(self.storage.stop)
        if flags.data_dir is not None:
            self.storage.watch_files(storagenode.main.FILES_CHECK_S, storagenode.main.LOG_CHECK_S)
        replicas = self.storage.node.replicas
        await until(
            lambda: (
                GroupId(CATALOG_GROUP) in replicas
                and all(r.status.is_leading or not r.status.is_sound for r in replicas.values())
            )
        )
        if not replicas[GroupId(CATALOG_GROUP)].status.is_sound:
            raise EngineDamage("the catalog is damaged, and there is no other replica")

    async def _start_admin(self, stack: AsyncExitStack) -> None:
        options = admin.main.options_of(flags_of(ADMIN, self._name, self._flags))
        triggers = replace(
            options.triggers,
            own_endpoint=lambda: self._flags.urls.get(self._name, ""),
            is_disposable=self._flags.data_dir is None,
        )
        options = replace(options, triggers=triggers, is_one_process=True)
        self.admin = Admin(options, self._platform)
        self.catalog_copies.append(self.admin.catalog)
        await self.admin.start()
        stack.push_async_callback(self.admin.stop)
        working = asyncio.create_task(self._run_admin())
        stack.push_async_callback(asyncio.wait, [working])
        stack.callback(working.cancel)
        await until(lambda: self.admin.lease.is_held and self.admin.catalog.view.nodes)
        with suppress(WriteConflict):  # the running admin has just written the same rows
            await self.admin.regions.reconcile()
        if self.admin.auth_mode.mode is AuthMode.ENFORCE:
            self.admin.secret_cipher.check()
        if self.admin.access.lacks_root_key:
            await self.admin.access.provide_root_key()

    async def _run_admin(self) -> None:
        try:
            await self.admin.run()
        except Exception:
            log.critical("the control plane failed", exc_info=True)
            os._exit(EXIT_FAILED)


class Region(Cluster):
    """A cluster with a router."""

    router: Router
    dispatch: Dispatch

    async def start(self, stack: AsyncExitStack) -> None:
        """Return when tables can be created. Closing `stack` stops what was started."""
        await super().start(stack)
        options = router.main.options_of(flags_of(ROUTER, self._name, self._flags))
        # The admin has metrics of the same names.
        self.router = Router(options, replace(self._platform, registry=CollectorRegistry()))
        self.catalog_copies.append(self.router.catalog)
        self.admin.api.slow_requests.ask_routers = self._ask_router
        writers = [Writer.at_hand(ROUTER, NAME, self.router.trail_source)]
        self.admin.audit_search.others = lambda _since_s: nullcontext(writers)
        self.dispatch = self.router.dispatch
        if self._flags.lenient:
            self.dispatch = partial(dispatch_leniently, self.dispatch)
        self.router.start()
        stack.push_async_callback(self.router.stop)
        server = self._platform.grpc_server()
        self.router.add_region_service(server)
        server.add_insecure_port(region_address(self._name))
        await server.start()
        stack.push_async_callback(server.stop, None)
        await self.router.catalog.ready()

    def stretch_copies(self) -> list[CatalogClient]:
        """The copies of the stretch cluster's catalog that its admin and its router keep."""
        connections = (self.admin.stretch, self.router.services.stretch)
        if self.admin.stretch is not None and self.admin.stretch.is_apart:
            return []  # they are never loaded
        return [each.catalog for each in connections if each is not None]

    async def _ask_router(self, question: Question) -> Reports:
        return [(NAME, self.router.slow_log.report(question))]
