"""The catalog setting that lists the regions and their addresses for all processes of the cluster.

Regions come from an admin's `--region-endpoints`, or later from an operator's `quorate regions add`. An operator's
changes survive restarts of admins: only the difference between an admin's flag and its earlier value is applied
(`merged`).
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar

import grpc

from admin.control.reconcilers import Reconciler
from admin.control.regions.verdicts import FILLING, STRANDED
from admin.control.schedule import Schedule
from catalog.global_tables.members import Event, State
from catalog.global_tables.membership import (
    is_stranded,
    other_members,
    own_member,
    replication_of,
    sources,
    with_event,
)
from catalog.global_tables.next_steps import is_alone, standing_order
from catalog.global_tables.repairs import with_loss_accepted, with_repair_requested
from catalog.migrations.m1_members import after_departures
from catalog.regions import have_numbers_of_their_own, is_region_name
from catalog.rows import REGIONS, REGIONS_AT_START, SettingRow
from catalog.tables.table_descriptions import TableDescription
from proto import replication_pb2, replication_pb2_grpc
from runtime.cluster.catalog import (
    CatalogClient,
    RowWrite,
    WritePlan,
    insert,
    update,
)
from runtime.cluster.catalog_view import RowChange
from runtime.cluster.members import check_migrated, member_writes
from runtime.process.channels import OWN_CONNECTION
from runtime.settings.addresses import parse_listen

log = logging.getLogger(__name__)

INTERVAL_S: Final = 1.0
"""Seconds between runs. It can be short, because a run that finds no difference writes nothing."""
FIRST_INTERVAL_S: Final = 0.1
"""The interval until the regions are in the catalog. It is short, because starting processes wait for that."""
TIMEOUT_S: Final = 10.0
"""Timeout after which a process is ready without regions: the acting admin may have none configured."""
ASK_TIMEOUT_S: Final = 5.0
ATTEMPTS_MAX: Final = 5

_Result = TypeVar("_Result")


class RegionRefused(Exception):
    """A change of the known regions was refused; the message says why."""


class UnknownRegion(Exception):
    """There is no region of that name."""


def merged(
    known: Mapping[str, str | int], before: Mapping[str, str | int], told: Mapping[str, str]
) -> dict[str, str | int]:
    """The regions after a start of an admin process.

    Args:
        known: The regions that are known now.
        before: The regions that admins were configured with until now.
        told: The regions that this admin is configured with.
    """
    found = {name: each for name, each in known.items() if name in told or name not in before}
    found |= {name: each for name, each in told.items() if before.get(name) != each}
    return found


class RegionReconciler(Reconciler):
    """The reconciler that merges this admin's `--region-endpoints` into the setting.

    Attributes:
        are_known: Whether there are regions, if there should be; true after a while in any case.
    """

    name = "regions"

    def __init__(self, catalog: CatalogClient, endpoints: Mapping[str, str]) -> None:
        """Create; without endpoints it leaves the setting alone."""
        self.schedule = Schedule(self._interval_s)
        self._catalog = catalog
        self._endpoints = dict(endpoints)
        self.are_known = not endpoints

    def _interval_s(self) -> float:
        """Seconds between runs. Starting processes wait for the first run."""
        return INTERVAL_S if self.are_known else FIRST_INTERVAL_S

    async def learn(self) -> None:
        """Wait until any admin has written the setting, or for `TIMEOUT_S`: then regions are known."""
        if self.are_known:
            return
        written = asyncio.Event()

        def look(_: list[RowChange]) -> None:
            if REGIONS_AT_START in self._catalog.view.settings:
                written.set()

        unsubscribe = self._catalog.subscribe(look)
        look([])
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await written.wait()
        except TimeoutError:
            log.warning("no admin has written the regions yet")
        finally:
            unsubscribe()
        self.are_known = True

    async def reconcile(self) -> None:
        """Write the setting if this admin's flag differs from that of earlier admins.

        Raises:
            CatalogUnavailable, WriteConflict: It could not be written.
        """
        if not self._endpoints:
            return
        seen = self._catalog.view.settings.get(REGIONS_AT_START)
        if seen is not None and seen.values == self._endpoints:
            return
        before = await self._catalog.fetch(SettingRow, REGIONS_AT_START)
        if before is not None and before.values == self._endpoints:
            return
        known = await self._catalog.fetch(SettingRow, REGIONS)
        values: Mapping[str, str | int] = {} if known is None else known.values
        # Without `REGIONS_AT_START`, the setting has only the admins' flag.
        following = merged(values, values if before is None else before.values, self._endpoints)
        await self._catalog.write(
            [
                _next(REGIONS, known, following),
                _next(REGIONS_AT_START, before, self._endpoints),
            ]
        )


def _next(name: str, row: SettingRow | None, values: Mapping[str, str | int]) -> RowWrite:
    if row is None:
        return insert(SettingRow(name, values))
    return update(SettingRow(name, values, row.version + 1))


# --- what operators say ---


async def add_region(
    catalog: CatalogClient,
    open_channel: Any,
    own: str,
    name: str,
    endpoint: str,
    *,
    is_checked: bool,
) -> list[str]:
    """Store a region's new or changed address; return the regions that it knows.

    Args:
        catalog: Where that is kept.
        open_channel: Opens a gRPC channel, as `channels.open_channel`.
        own: Name of this region.
        name: The region's name.
        endpoint: gRPC address of its routers.
        is_checked: Verify that the endpoint belongs to that region.

    Raises:
        RegionRefused: The name or address is invalid, or another region answers there, or none.
        CatalogUnavailable: The catalog did not answer.
    """
    if not is_region_name(name):
        raise RegionRefused(f"{name!r} is no name of a region")
    try:
        host, port = parse_listen(endpoint)
    except ValueError as error:
        raise RegionRefused(str(error)) from error
    if endpoint.startswith(":") or not host or not port:
        raise RegionRefused(f"{endpoint!r}: expected the host and port of a region's routers")
    knows = await _identify(open_channel, name, endpoint) if is_checked else []

    def change(values: dict[str, str | int]) -> None:
        if not have_numbers_of_their_own({*values, own, name}):
            raise RegionRefused(f"{name} cannot be told from another region: choose another name")
        values[name] = endpoint

    await _change(catalog, change)
    return knows


async def _identify(open_channel: Any, name: str, endpoint: str) -> list[str]:
    """Verify which region answers at an address; return the regions that it knows."""
    # A connection that is shared with the heartbeats would fail at once while they wait to connect again.
    async with open_channel(endpoint, options=OWN_CONNECTION) as channel:
        stub: Any = replication_pb2_grpc.ReplicationStub(channel)  # type: ignore[no-untyped-call]
        try:
            answer = await stub.Identify(replication_pb2.IdentifyRequest(), timeout=ASK_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise RegionRefused(
                f"no region answers at {endpoint} ({error.code().name}); --unchecked adds it nonetheless"
            ) from error
    if answer.region != name:
        raise RegionRefused(f"at {endpoint} is {answer.region}, not {name}")
    return list(answer.known)


async def remove_region(
    catalog: CatalogClient, own: str, name: str, now_ms: Callable[[], int], *, is_gone: bool
) -> list[str]:
    """Remove a region from the setting.

    Args:
        catalog: Where that is kept.
        own: Name of this region.
        name: The region's name.
        now_ms: Wall clock.
        is_gone: Drop the replicas that tables have there, without asking it. Changes that have not passed
            between the two regions are given up.

    Returns:
        The tables whose replicas there are dropped.

    Raises:
        UnknownRegion: There is no such region.
        RegionRefused: The region is this one, or tables have replicas there.
        CatalogUnavailable: The catalog did not answer.
    """
    if name == own:
        raise RegionRefused(f"{name} is this region")
    await catalog.ready()
    tables = sorted(t.name for t in catalog.view.tables.values() if _has_replica(t, name))
    if tables and not is_gone:
        raise RegionRefused(
            f"{name} has replicas of {', '.join(tables)}: delete them first, or use --force if it is gone for good"
        )

    def change(values: dict[str, str | int]) -> None:
        if values.pop(name, None) is None and not tables:
            raise UnknownRegion(f"there is no region {name}")

    await _change(catalog, change)

    def give_up(table: TableDescription | None) -> tuple[TableDescription | None, None]:
        if table is not None and _has_replica(table, name):
            table = _given_up(table, [name], now_ms())
        return table, None

    for table in tables:
        await _change_members(catalog, table, now_ms, give_up)
    return tables


async def abandon_changes(
    catalog: CatalogClient, table_name: str, now_ms: Callable[[], int]
) -> list[str]:
    """Let the deletion of a table's replica go on without waiting, and return the regions that it waited for.

    The replica that is being deleted, here or in another region, loses the changes that it has not handed over.

    Raises:
        RegionRefused: No replica of such a table is being deleted.
        CatalogUnavailable: The catalog did not answer.
    """

    def abandon(table: TableDescription | None) -> tuple[TableDescription, list[str]]:
        if table is None or table.replication is None:
            raise RegionRefused(f"there is no table {table_name!r} with replicas in other regions")
        replication = table.replication
        if table.status == "DELETING" or standing_order(replication):
            regions = [each.region for each in replication.replicas]
            return with_event(table, replication.region, Event.DETACHED), regions
        regions = other_members(replication, State.DROPPED, State.LEAVING)
        if not regions:
            raise RegionRefused(f"no replica of {table_name} is being deleted")
        return _given_up(table, regions, now_ms()), regions

    regions = await _change_members(catalog, table_name, now_ms, abandon)
    extra = {"table": table_name, "region": ", ".join(regions)}
    log.warning("a replica goes with changes that an abandoned region may lack", extra=extra)
    return regions


async def accept_loss(
    catalog: CatalogClient, table_name: str, now_ms: Callable[[], int], state: str = ""
) -> bool:
    """Let a stranded or stale replica serve the items that it has, and return whether it is a regional table now.

    `state` is the verdict on it. Only that tells of a lost range of keys, because the catalog does not.

    Raises:
        RegionRefused: There is no such replica, or another one is left to fill it.
        CatalogUnavailable: The catalog did not answer.
    """

    def accept(table: TableDescription | None) -> tuple[TableDescription, bool]:
        has_lost_keys = state in (STRANDED, FILLING)
        if table is None or table.replication is None or not (table.awaits_copy or has_lost_keys):
            raise RegionRefused(f"there is no replica of {table_name!r} that refuses its clients")
        replication = replication_of(table)
        if state == STRANDED and not table.awaits_copy:
            return with_loss_accepted(table, now_ms()), False
        if not is_stranded(replication):
            raise RegionRefused(
                f"{table_name} can still be filled from {', '.join(sources(replication))}: wait for that, or "
                "remove a region that is gone for good with --force"
            )
        table = with_event(table, replication.region, Event.LOSS_ACCEPTED)
        if own_member(replication).state == State.FILLING:
            return with_loss_accepted(table, now_ms()), is_alone(table)
        return with_event(table, replication.region, Event.DETACHED), True

    is_regional = await _change_members(catalog, table_name, now_ms, accept)
    log.warning("a replica that is not whole serves its items", extra={"table": table_name})
    return is_regional


def _has_replica(table: TableDescription, region: str) -> bool:
    return table.replication is not None and table.replication.replica(region) is not None


def _given_up(table: TableDescription, regions: list[str], now_ms: int) -> TableDescription:
    """Return a table without these members, whose last writes may have reached only some of the others."""
    table = after_departures(table, regions, now_ms)
    for region in regions:
        table = with_event(table, region, Event.DETACHED)
    return with_repair_requested(table, f"removed:{now_ms}", now_ms)


async def _change_members(
    catalog: CatalogClient,
    name: str,
    now_ms: Callable[[], int],
    change: Callable[[TableDescription | None], tuple[TableDescription | None, _Result]],
) -> _Result:
    """Store what `change` makes of the table of a name, and return its result."""
    await catalog.ready()

    async def plan() -> WritePlan[_Result]:
        table = await catalog.fetch_table(name) if name in catalog.view.tables else None
        if table is not None:
            check_migrated(table)
        changed, result = change(table)
        if table is None or changed is None:
            return [], result
        return member_writes(catalog.view, table, changed, now_ms()), result

    return await catalog.change(plan, ATTEMPTS_MAX)


async def _change(catalog: CatalogClient, change: Callable[[dict[str, str | int]], None]) -> None:
    """Change the setting."""

    async def plan() -> WritePlan[None]:
        row = await catalog.fetch(SettingRow, REGIONS)
        known: Mapping[str, str | int] = {} if row is None else row.values
        values = dict(known)
        change(values)
        if values == known:
            return [], None
        writes = [_next(REGIONS, row, values)]
        if await catalog.fetch(SettingRow, REGIONS_AT_START) is None:
            # Until now the setting held only the admins' flag.
            writes.append(_next(REGIONS_AT_START, None, known))
        return writes, None

    await catalog.change(plan, ATTEMPTS_MAX)
