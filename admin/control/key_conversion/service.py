"""Serves `quorate encryption convert-keys`: begins or gives up one table's conversion, or allows its Scans."""

from dataclasses import replace
from typing import Any, Final
from uuid import UUID

import grpc

from admin.control.features import AdminContext
from admin.control.key_conversion.disks import why_no_room
from admin.control.key_conversion.regions import proposing_writes
from admin.control.key_conversion.requests import (
    has_committed,
    starting_writes,
    undoing_writes,
    why_not_convertible,
)
from catalog.global_tables.key_secrets import is_changing_keys, wanted_secret
from catalog.job_kinds import CONVERT_KEYS
from catalog.rows import NEXT_TABLE_ID, JobRow, SettingRow
from catalog.tables.key_conversions import COPY_ID, hidden_name
from catalog.tables.system_tables import is_system
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.table_names import table_name_fault
from proto import admin_pb2
from runtime.cluster.catalog import CatalogUnavailable, RowWrite, WritePlan, update
from runtime.cluster.new_tables import new_secret

ATTEMPTS_MAX: Final = 10
"""Attempts to write. A running job rewrites its row every two seconds."""


class _Refused(Exception):
    pass


def _allowing_scans(table: TableDescription) -> list[RowWrite]:
    if not table.key_schema.secret or is_changing_keys(table):
        raise _Refused("its keys are not converted yet, so a Scan can still begin in the old order")
    if not table.may_have_old_scans:
        return []
    if table.is_remote:
        raise _Refused(
            "it is a strong table: give --admin the address of an admin of the stretch cluster"
        )
    return [update(replace(table, may_have_old_scans=False, version=table.version + 1))]


class KeyConversionService:
    """The admin's call `ConvertKeys`. Any admin answers it."""

    def __init__(self, context: AdminContext) -> None:
        self._context, self._catalog = context, context.catalog

    async def convert(
        self, request: admin_pb2.ConvertKeysRequest, context: Any
    ) -> admin_pb2.ConvertKeysResponse:
        """Do what is asked, unless it is so already. A failure aborts the gRPC call."""

        async def plan() -> WritePlan[None]:
            name = request.table_name
            table = None if table_name_fault(name) else await self._catalog.fetch_table(name)
            if table is None or is_system(table):
                raise _Refused("there is no such table")
            if request.allows_scans:
                return _allowing_scans(table), None
            job_id = CONVERT_KEYS.job_id(table.converted_from or table.table_id)
            job = await self._catalog.fetch(JobRow, job_id)
            if request.cancels:
                return await self._cancelling(table, job), None
            if job is not None or table.key_schema.secret or wanted_secret(table) is not None:
                return [], None
            return await self._starting(table), None

        try:
            await self._catalog.change(plan, ATTEMPTS_MAX)
        except _Refused as error:
            await context.abort(
                grpc.StatusCode.FAILED_PRECONDITION, f"table {request.table_name}: {error}"
            )
        except CatalogUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        return admin_pb2.ConvertKeysResponse()

    def _now_ms(self) -> int:
        return int(self._context.platform.wall_clock() * 1000)

    async def _starting(self, table: TableDescription) -> list[RowWrite]:
        counter = await self._catalog.fetch(SettingRow, NEXT_TABLE_ID)
        await self._catalog.catch_up()
        view, random_bytes = self._catalog.view, self._context.platform.random_bytes
        reason = why_not_convertible(view, table)
        if reason := reason or await why_no_room(self._context.nodes, view, {table.table_id}):
            raise _Refused(reason)
        secret = new_secret(random_bytes, is_in_memory=False)
        if table.replication is not None:
            return proposing_writes(table, secret, self._now_ms())
        return starting_writes(
            view,
            table,
            counter,
            uuid=str(UUID(bytes=random_bytes(16), version=4)),
            secret=secret,
            now_ms=self._now_ms(),
        )

    async def _cancelling(self, table: TableDescription, job: JobRow | None) -> list[RowWrite]:
        if table.key_schema.secret or (job is not None and has_committed(job)):
            raise _Refused("it has no plain keys any more, and there is no way back")
        if wanted_secret(table) is not None:
            raise _Refused("it is a global table, and other regions may have converted it already")
        if job is None:
            return []
        copy = await self._catalog.fetch_table(hidden_name(table.name, int(job.args[COPY_ID])))
        return undoing_writes(job, table, copy, self._now_ms())
