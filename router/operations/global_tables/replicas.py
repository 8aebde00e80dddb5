"""What these operations share: a table in all its regions, scalable targets to set, settings to note."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from uuid import UUID

from catalog.global_tables.legacy import legacy_part
from catalog.global_tables.replica_scaling import Wanted, with_setting
from catalog.global_tables.shared_settings import aligned, with_settings
from catalog.jobs import change_jobs
from catalog.regions import Replication
from catalog.scaling.targets import Place, ScalableTarget
from catalog.tables.table_descriptions import TableDescription
from router.call import Call
from router.services.scaling.target_rows import change_target, fetch_table_targets
from router.tables.management import change_table, hold_until_shared, now_ms
from router.tables.other_regions import RegionUnavailable, describe_elsewhere
from runtime.cluster.catalog import RowWrite, insert


@dataclass(frozen=True, slots=True)
class Member:
    """A replica of a global table.

    Attributes:
        region: The replica's region.
        status: As this region knows it.
        table: As it is there; None if the region does not answer.
        targets: What scales it there.
    """

    region: str
    status: str
    table: TableDescription | None
    targets: Sequence[ScalableTarget]


async def members(table: TableDescription, call: Call) -> list[Member]:
    """All replicas of a table, this region's too, by region."""
    replication = table.replication
    assert replication is not None, "it has replicas"

    async def ask(region: str, status: str) -> Member:
        if region == replication.region:
            targets = await fetch_table_targets(table.name, call)
            return Member(region, status, table, targets)
        try:
            found = await describe_elsewhere(region, table.name, call)
        except RegionUnavailable:
            found = None
        if found is None:
            return Member(region, status, None, ())
        return Member(region, status, found.table, found.targets)

    statuses = {each.region: str(each.status) for each in replication.replicas}
    statuses[replication.region] = "ACTIVE"
    return await asyncio.gather(*(ask(region, statuses[region]) for region in sorted(statuses)))


async def set_targets(wanted: Iterable[tuple[Place, Wanted]], call: Call) -> None:
    """Set scalable targets of this region; those that are so already stay."""
    for place, setting in wanted:
        uid = str(UUID(bytes=call.services.random_bytes(16), version=4))

        def change(
            known: ScalableTarget | None,
            place: Place = place,
            setting: Wanted = setting,
            uid: str = uid,
        ) -> ScalableTarget | None:
            return with_setting(known, setting, place, uid, now_ms(call))

        await change_target(place, call, change)


async def change_settings(
    name: str,
    call: Call,
    missing: Callable[[], Exception],
    settings: Callable[[TableDescription, Replication], Mapping[str, str]],
) -> TableDescription:
    """Note settings of a global table, bring this region's table to them, and wait a moment for the other regions.

    Args:
        name: The table's name.
        call: The request.
        missing: The error when there is no such table, or none with replicas.
        settings: Values as JSON, by name, for the table as it is; what it raises ends the request.
    """

    def change(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        if table.replication is None:
            raise missing()
        now = now_ms(call)
        changed = aligned(with_settings(table, settings(table, table.replication), now), now)
        if changed == table:
            return table, ()
        changed = replace(changed, version=table.version + 1)
        return changed, [insert(job) for job in change_jobs(table, changed, now)]

    table = await change_table(name, call, missing, change)
    await hold_until_shared(table, call)
    return table


def is_legacy(table: TableDescription | None) -> bool:
    """Whether a table belongs to a global table of version 2017.11.29."""
    return legacy_part(table) is not None
