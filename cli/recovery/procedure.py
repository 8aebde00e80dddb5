"""Carries out the plan of `quorate recover`, in these steps.

    give up   every node that answers stops listening to the silent disks of lost groups
    close     a lost group's other replicas go, so that the survivor stays the best copy
    commit    survivors apply the rest of their logs, which may split or move them: the plan is made again
    catalog   its rows follow the plan; a lost catalog restarts with these rows, in one step
    restart   each survivor becomes the only member of its group, behind its table's fence if that has one

The command keeps no state. A group looks lost until its restart, which is atomic and comes last, so after a crash
of the command or of a node the same command finishes the work.

Invariants:

- No disk is given up that the operator was not shown, unless an earlier run has given it up (`_plan_again`).
- No damaged copy of a table's items is discarded that the operator was not shown, nor the last copy of a table that
  the catalog does not know.
- A survivor is restarted only after the silent disks are given up, and the group's other replicas are closed.
  Otherwise the old members could form a second majority.
- The catalog follows the plan before any partition restarts. A restarted group no longer looks lost, so a
  second run would not correct its row.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from catalog.rows import CATALOG_GROUP, TableRow
from cli.recovery.catalog_repair import catalog_writes, quarantined_rows, table_writes
from cli.recovery.plan import Plan, plan_recovery
from cli.recovery.quarantine import NO_OTHERS, OtherClusters
from cli.recovery.survey import CannotRecover, Disks, Survey, gathered
from proto import control_pb2
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, RowWrite, WriteConflict
from runtime.cluster.table_rules import table_rules
from runtime.process.platform import Platform, connect
from runtime.settings.setting import ADMIN

ROWS_PER_WRITE: Final = 25
"""Rows in one write to a catalog that has its majority. A write is one log entry, so it is kept small. The rows
need not change together, since `catalog_writes` orders them so that the command can go on after any."""
WRITE_TIMEOUT_S: Final = 15.0
"""Timeout of such a write. It includes connecting to the nodes, and finding or electing the catalog's leader."""
ATTEMPTS_MAX: Final = 5
"""Maximum attempts at a catalog that admins are changing meanwhile. Each surveys all disks again, so they
are few."""
RESTARTS_PER_CALL: Final = 64
"""Groups that one call restarts. They share the node's syncs, but all of them are stopped until the call ends."""

_CONTENDED: Final = "the catalog was changed by others during each attempt to update it"


async def carry_out(
    platform: Platform, disks: Disks, survey: Survey, shown: Plan, others: OtherClusters = NO_OTHERS
) -> Plan:
    """Carry out a plan that was shown to the operator; return it as it was in the end.

    Raises:
        CannotRecover: It was not finished. The command can be run again.
    """
    given_up = shown.given_up | survey.given_up
    await _give_up(disks, survey, given_up)
    if not shown.has_work:
        if others.waived:
            await _waive(platform, disks, others)
        return shown
    # Until now the silent disks could still have changed the survivors, so the first survey may be outdated.
    survey, plan = await _plan_again(disks, given_up, (), shown)
    await _close_others(disks, plan)
    await gathered(_commit_logs(disks, plan, *each) for each in _by_node(plan).items())
    for _ in range(ATTEMPTS_MAX):
        survey, plan = await _plan_again(disks, given_up, plan.survivors, shown)
        await _close_others(disks, plan)
        writes = catalog_writes(survey, plan, survey.time_ms(platform.wall_clock), others)
        if plan.has_lost_catalog:
            await _restart_catalog(disks, plan, writes)
            break
        if await _write(platform, disks, survey, writes):
            break
    else:
        raise CannotRecover(_CONTENDED)
    assert plan.given_up <= given_up, "the silent disks are given up before a survivor restarts"
    tables = {**survey.catalog.tables_by_id, **quarantined_rows(survey, plan, others)}
    await gathered(_restart(disks, plan, tables, *each) for each in _by_node(plan).items())
    # The survivors have left their shared Raft groups by now. Giving up once more makes the nodes drop those.
    await _give_up(disks, survey, given_up)
    return plan


async def _waive(platform: Platform, disks: Disks, others: OtherClusters) -> None:
    """Shorten the quarantines that an earlier recovery or a restore has begun."""
    for _ in range(ATTEMPTS_MAX):
        survey = await disks.survey()
        now_ms = survey.time_ms(platform.wall_clock)
        writes = table_writes(survey.catalog, quarantined_rows(survey, Plan(), others), now_ms)
        if await _write(platform, disks, survey, list(writes)):
            return
    raise CannotRecover(_CONTENDED)


async def _give_up(disks: Disks, survey: Survey, node_ids: Collection[str]) -> None:
    if node_ids:
        request = control_pb2.GiveUpRequest(node_ids=sorted(node_ids))
        await gathered(disks.order(node_id, "GiveUp", request) for node_id in survey.disks)


async def _plan_again(
    disks: Disks, given_up: set[str], lost: Collection[int], shown: Plan
) -> tuple[Survey, Plan]:
    """Survey and plan anew. Raises `CannotRecover` if that would give up more than the operator was shown."""
    survey = await disks.survey()
    plan = plan_recovery(survey, lost, shown.discarded)
    if more := plan.given_up - given_up:
        raise CannotRecover(f"{', '.join(sorted(more))} would have to be given up too")
    if _unknown_tables(plan) - _unknown_tables(shown):
        raise CannotRecover("more partitions that the catalog does not know would be deleted")
    return survey, plan


def _unknown_tables(plan: Plan) -> set[int]:
    return {copy.held.partition.table_id for copy in plan.last_copies}


async def _close_others(disks: Disks, plan: Plan) -> None:
    for copy in plan.closed:
        await disks.close_replica(copy)


async def _commit_logs(disks: Disks, plan: Plan, node_id: str, groups: Sequence[int]) -> None:
    # A node commits a shared group's log only if all its partitions are named as lost.
    damaged = [copy.held.partition.group for copy in plan.damaged]
    request = control_pb2.CommitLogsRequest(groups=[*groups, *damaged])
    await disks.order(node_id, "CommitLogs", request)


def _by_node(plan: Plan) -> dict[str, list[int]]:
    """Return the groups of the survivors, by the id of the node that has them."""
    groups: dict[str, list[int]] = {}
    for group, kept in sorted(plan.survivors.items()):
        groups.setdefault(kept.copy.node_id, []).append(group)
    return groups


def _restart_of(plan: Plan, group: int) -> control_pb2.RestartGroupsRequest.Group:
    kept = plan.survivors[group]
    return control_pb2.RestartGroupsRequest.Group(
        group=group, replica_id=kept.copy.held.replica_id, end=kept.end
    )


async def _restart_catalog(disks: Disks, plan: Plan, writes: Sequence[RowWrite]) -> None:
    """Restart a lost catalog on its survivor together with the changed rows, so that no admin sees the old ones."""
    restart = _restart_of(plan, CATALOG_GROUP)
    for write in writes:
        row = restart.rows.add(key=write.action.key)
        if write.row is not None:
            row.body, row.size_bytes = write.action.body, write.action.size
    request = control_pb2.RestartGroupsRequest(groups=[restart])
    await disks.order(plan.survivors[CATALOG_GROUP].copy.node_id, "RestartGroups", request)


async def _restart(
    disks: Disks, plan: Plan, tables: Mapping[int, TableRow], node_id: str, groups: Sequence[int]
) -> None:
    restarts = [_restart_of(plan, group) for group in groups if group != CATALOG_GROUP]
    for restart in restarts:
        table = tables.get(plan.survivors[restart.group].copy.held.partition.table_id)
        if table is not None:
            # The survivor gets only the fence, so the table's present rules must still be new to it.
            restart.fence, restart.fence_version = table_rules(table).fence, table.rules_version - 1
    for first in range(0, len(restarts), RESTARTS_PER_CALL):
        some = restarts[first : first + RESTARTS_PER_CALL]
        await disks.order(node_id, "RestartGroups", control_pb2.RestartGroupsRequest(groups=some))


async def _write(
    platform: Platform, disks: Disks, survey: Survey, writes: Sequence[RowWrite]
) -> bool:
    """Write to a catalog that has its majority; return False if a row has changed since the survey."""
    addresses = [disks.hellos[node_id].address for node_id in survey.disks]
    client = connect(platform, ADMIN, "recover", "", addresses)
    catalog = CatalogClient(client)
    client.start()
    try:
        for first in range(0, len(writes), ROWS_PER_WRITE):
            await catalog.write(writes[first : first + ROWS_PER_WRITE], WRITE_TIMEOUT_S)
    except WriteConflict:
        return False
    except CatalogUnavailable as error:
        raise CannotRecover(f"the catalog does not answer: {error}") from error
    finally:
        client.stop()
    return True
