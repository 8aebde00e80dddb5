"""The admin's answer to `quorate doctor`."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from msgspec import json

from admin.control.diagnosis.catalog_facts import catalog_facts
from admin.control.diagnosis.examination import Examination, examine_processes
from admin.control.nodes import StorageNodes
from admin.control.upgrading import fetch_reports, obstacles
from catalog.cluster_version import NEWEST
from catalog.rows import ADMIN_LEASE, SettingRow
from proto import admin_pb2
from runtime.archive.identity import noted_store
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.inspection.asking import TIMEOUT_S, Inspection

TIMEOUT_S_MAX: Final = 100.0
"""The longest timeout that a caller may ask for. With the time to answer, it is within an inspector's own limit."""


def bounded_timeout_s(asked_s: float) -> float:
    """Return the timeout for a request that asks for this one; 0 asks for the default."""
    return min(asked_s, TIMEOUT_S_MAX) if asked_s > 0 else TIMEOUT_S


async def diagnose(
    request: admin_pb2.DiagnoseRequest,
    inspect: Callable[[float], Inspection],
    catalog: CatalogClient,
    nodes: StorageNodes,
    fetch_status: Callable[[], Awaitable[admin_pb2.ClusterStatusResponse]],
    slow_verification: Callable[[], tuple[int, int] | None],
) -> admin_pb2.DiagnoseResponse:
    """Examine every process and, if the catalog answers now, add what it says."""
    timeout_s = bounded_timeout_s(request.timeout_s)
    inspection = inspect(timeout_s)

    async def examine() -> Examination:
        async with inspection:
            return await examine_processes(inspection, noted_store(catalog.view).wanted_marker)

    # Side by side, because a silent node and a silent catalog usually come together, and each takes a timeout.
    examination, is_up_to_date = await asyncio.gather(examine(), _is_up_to_date(catalog, timeout_s))
    if is_up_to_date:
        status, now_ms = await fetch_status(), int(inspection.platform.wall_clock() * 1000)
        is_upgraded = catalog.view.is_at_least(NEWEST)
        waits_for = [] if is_upgraded else obstacles(await fetch_reports(catalog.view, nodes))
        examination.catalog = catalog_facts(
            catalog.view, status, now_ms, waits_for, slow_verification()
        )
    else:
        examination.is_catalog_silent = True
    return admin_pb2.DiagnoseResponse(examination=json.encode(examination))


async def _is_up_to_date(catalog: CatalogClient, timeout_s: float) -> bool:
    """Bring the admin's copy up to date. One that merely was must not make a check pass."""
    if not catalog.is_ready:
        return False
    try:
        await catalog.fetch(
            SettingRow, ADMIN_LEASE, timeout_s
        )  # only a strong read proves a majority
        await catalog.catch_up(timeout_s)
    except CatalogUnavailable:
        return False
    return True
