"""Scalable targets in the catalog: read as committed, changed however many others do so at the same time."""

from collections.abc import Callable
from typing import Final

from catalog.alarms.rows import Account, AlarmRow
from catalog.scaling.activities import Activities
from catalog.scaling.rows import (
    ACTIVITIES,
    TARGETS,
    ScalingRow,
    read_activities,
    read_target,
    target_row,
)
from catalog.scaling.targets import Place, ScalableTarget, is_resource
from datamodel.api.operations import SCALING_PREFIX
from router.access.authorisation import authorise
from router.access.permissions.scaling import check_target
from router.call import Call
from runtime.cluster.catalog import RowWrite, WriteContention, WritePlan, insert, remove, update
from runtime.history.alarms import writes_of
from services.alarms.tracking import keep_alarms
from services.scaling.faults import ConcurrentUpdate
from services.scaling.policies import ALARM_KINDS

ATTEMPTS_MAX: Final = 50
"""Maximum attempts to read and write conditionally. Each failed one means that another writer succeeded."""


def now_ms(call: Call) -> int:
    """Wall clock in milliseconds."""
    return int(call.services.wall_clock() * 1000)


def left_s(call: Call) -> float:
    """Seconds until the request's deadline; a little above zero when it has passed."""
    return max(call.deadline - call.services.now(), 0.001)


async def change_target(
    place: Place, call: Call, change: Callable[[ScalableTarget | None], ScalableTarget | None]
) -> ScalableTarget | None:
    """Change the target of a place; returns it as written.

    Args:
        place: What the target scales.
        call: The request.
        change: From the target as it is (None: there is none) to what it shall be (None: gone). Called again when
            somebody else was faster; what it raises ends the request.

    Raises:
        DynamoDBError: The caller may not do this to the target.
        ConcurrentUpdate: Somebody else was faster every time.
    """
    catalog = call.services.catalog

    async def plan() -> WritePlan[ScalableTarget | None]:
        row = await catalog.fetch(ScalingRow, TARGETS + place.key, left_s(call))
        known = None if row is None else read_target(row)
        if call.operation.startswith(
            SCALING_PREFIX
        ):  # DynamoDB's operations are authorised on the table
            authorise(check_target, call, known)
        changed = change(known)
        if changed == known:
            return [], changed
        if changed is None:
            assert row is not None, "what is not there cannot go"
            write = remove(row)
        else:
            following = target_row(changed, row, now_ms(call))
            write = insert(following) if row is None else update(following)
        return [write, *await _alarm_writes(place, known, changed, call)], changed

    try:
        return await catalog.change(plan, ATTEMPTS_MAX, lambda: left_s(call))
    except WriteContention as error:
        raise ConcurrentUpdate from error


async def _alarm_writes(
    place: Place, known: ScalableTarget | None, changed: ScalableTarget | None, call: Call
) -> list[RowWrite]:
    """Return the writes that create and delete a policy's alarms together with the policy."""
    either, services = changed or known, call.services
    if either is None or (known and known.policy) == (changed and changed.policy):
        return []
    names = map(either.alarm_name, ALARM_KINDS)
    rows = [await services.catalog.fetch(AlarmRow, name, left_s(call)) for name in names]
    alarms = {row.name: row for row in rows if row is not None}
    owned = [row for row in alarms.values() if row.target]
    table = services.catalog.view.tables.get(place.table)
    account = Account(services.region, services.account_id)
    return writes_of(keep_alarms(changed, table, owned, alarms, account, now_ms(call)))


async def fetch_targets(call: Call, resource_id: str | None = None) -> list[ScalableTarget]:
    """All targets, or those of a resource, by resource and dimension."""
    return [read_target(row) for row in await _fetch(call, TARGETS, resource_id)]


async def fetch_table_targets(name: str, call: Call) -> list[ScalableTarget]:
    """All targets of a table and its indexes."""
    resource_id = f"table/{name}"
    found = await fetch_targets(call, resource_id)
    prefix = f"{TARGETS}{resource_id}/"
    rows = await call.services.catalog.fetch_all(ScalingRow, prefix, left_s(call))
    return found + [read_target(row) for row in rows]


async def fetch_activities(call: Call, resource_id: str | None) -> list[Activities]:
    """Return the scaling activities of all places, or of those of a resource."""
    return [read_activities(row) for row in await _fetch(call, ACTIVITIES, resource_id)]


async def _fetch(call: Call, kind: str, resource_id: str | None) -> list[ScalingRow]:
    if resource_id is not None and not is_resource(resource_id):
        return []  # nothing was ever registered for it
    prefix = kind if resource_id is None else f"{kind}{resource_id}#"
    return await call.services.catalog.fetch_all(ScalingRow, prefix, left_s(call))
