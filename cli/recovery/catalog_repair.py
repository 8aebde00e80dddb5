"""Computes the writes that make the catalog agree with the plan of `quorate recover`. Pure."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from typing import Final

from admin.control.recovery.jobs import recovery_job
from catalog.job_kinds import RECOVER_TABLE, REPLACE_REPLICA, SPLIT
from catalog.rows import (
    CATALOG_GROUP,
    FIRST_LATER_REPLICA_ID,
    FIRST_USER_GROUP,
    FIRST_USER_TABLE_ID,
    GIVEN_UP_DISKS,
    NEXT_GROUP_ID,
    NEXT_REPLICA_ID,
    NEXT_TABLE_ID,
    PartitionRow,
    ReplicaRow,
    SettingRow,
)
from catalog.strong_tables.conversions import with_fence
from catalog.strong_tables.quarantine import release_job, with_quarantine
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import TriggerState
from cli.recovery.key_conversions import finished_conversions
from cli.recovery.plan import Kept, Plan
from cli.recovery.quarantine import NO_OTHERS, OtherClusters, quarantines
from cli.recovery.survey import Survey
from datamodel.items.key_encoding import index_of_key
from proto.wire.feed_messages import EMPTIED
from runtime.cluster.catalog import RowWrite, insert, remove, supersede, update
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.table_rules import encode_rules, table_rules

NUMBERS_SKIPPED: Final = 1_000
"""How far a lost catalog's counters are set beyond the highest id that any disk knows. The lost replicas may have
given out higher ids, which must not be used twice. Their number is unknown, and skipping ids costs nothing."""
TRIGGER_VERSIONS_SKIPPED: Final = 1 << 24
"""How far the version of a trigger's state is raised. It must pass any version that the lost catalog had, and an
admin stores fewer versions than this in a year."""


def catalog_writes(
    survey: Survey, plan: Plan, now_ms: int, others: OtherClusters = NO_OTHERS
) -> list[RowWrite]:
    """Return the writes, in an order in which the command can be run again after any of them."""
    view = survey.catalog
    counters = _counters(survey, plan)
    set_back = _with_newer_rules(survey) if plan.has_lost_catalog else {}
    tables = set_back | quarantined_rows(survey, plan, others)
    conversions = list(finished_conversions(survey, plan))
    for table, _ in conversions:
        # No client may write to the old partitions until the copy has taken their place again.
        fenced = with_fence(tables.get(table.table_id, table), is_fenced=True)
        tables[table.table_id] = replace(fenced, version=table.version + 1)
    empty = list(_empty_partitions(survey, plan, tables, counters[NEXT_GROUP_ID], now_ms))
    counters[NEXT_GROUP_ID] += len(empty)
    writes = []
    for name, value in counters.items():
        if plan.has_lost_catalog or (empty and name == NEXT_GROUP_ID):
            writes += _setting(view, name, {"value": value})
    known = view.settings.get(GIVEN_UP_DISKS)
    given_up = dict.fromkeys(sorted(plan.given_up | survey.given_up), now_ms)
    writes += _setting(view, GIVEN_UP_DISKS, {**given_up, **(known.values if known else {})})
    writes += table_writes(view, tables, now_ms)
    writes += [update(job) for _, job in conversions]
    writes += _trigger_states(view) if plan.has_lost_catalog else ()
    kept = [row for row in _kept_rows(view, plan) if row != view.group(row.group)]
    writes += _table_jobs(view, plan, set(set_back), now_ms)
    # Insert new partitions before old ones shrink or go, so that the rows cover every key at all times. If the
    # command is run again, it looks for holes only where the catalog has a row.
    writes += [insert(row) for row in [*empty, *kept] if view.group(row.group) is None]
    writes += [update(row) for row in kept if view.group(row.group) is not None]
    # Until the rows name a move's new replica or a split's child, only its job keeps the admin from closing it.
    writes += _ended_jobs(view, plan)
    return [*writes, *map(remove, plan.vanished)]


def quarantined_rows(
    survey: Survey, plan: Plan, others: OtherClusters
) -> dict[int, TableDescription]:
    """Return, by id, the next versions of the tables whose quarantine begins or changes."""
    set_back = _with_newer_rules(survey) if plan.has_lost_catalog else {}
    # An admin may still send rules of the lost catalog that no disk has seen. They must not lift the fence.
    skipped = NUMBERS_SKIPPED if plan.has_lost_catalog else 0
    rows = {}
    for table, quarantine in quarantines(survey.catalog, plan, others):
        rules_version = set_back.get(table.table_id, table).rules_version + skipped
        following = replace(table, rules_version=rules_version, version=table.version + 1)
        rows[table.table_id] = with_quarantine(following, quarantine)
    return rows


def table_writes(
    view: CatalogView, tables: dict[int, TableDescription], now_ms: int
) -> Iterator[RowWrite]:
    """Yield the writes of changed tables, and of the jobs that end their quarantines."""
    for table in tables.values():
        # An admin may still have a later row of the lost catalog, and would overwrite one with the same version.
        yield supersede(table.version - 1, replace(table, version=table.version + NUMBERS_SKIPPED))
        job = release_job(table, now_ms)
        if table.quarantine is not None and job.job_id not in view.jobs:
            yield insert(job)


def _setting(view: CatalogView, name: str, values: dict[str, str | int]) -> list[RowWrite]:
    """Return the write that gives a setting these values; none if it has them."""
    known = view.settings.get(name)
    if known is None:
        return [insert(SettingRow(name, values))]
    return [] if known.values == values else [update(SettingRow(name, values, known.version + 1))]


def _counters(survey: Survey, plan: Plan) -> dict[str, int]:
    """Return the next free number of a group, a replica and a table."""
    counters = {
        NEXT_GROUP_ID: FIRST_USER_GROUP,
        NEXT_REPLICA_ID: FIRST_LATER_REPLICA_ID,
        NEXT_TABLE_ID: FIRST_USER_TABLE_ID,
    }
    for name in counters:
        if name in survey.catalog.settings:
            counters[name] = int(survey.catalog.settings[name].values["value"])
    if not plan.has_lost_catalog:
        return counters
    held = [each for report in survey.disks.values() for each in report.replicas]
    closed = [each for report in survey.disks.values() for each in report.closed]
    members = [member for each in held for member in each.partition.replicas]
    used = {
        NEXT_GROUP_ID: [*survey.replicas, *(each.group for each in closed)],
        NEXT_REPLICA_ID: [each.replica_id for some in (held, closed, members) for each in some],
        NEXT_TABLE_ID: [each.partition.table_id for each in held],
    }
    return {name: max([value, *used[name]]) + NUMBERS_SKIPPED for name, value in counters.items()}


def _with_newer_rules(survey: Survey) -> dict[int, TableDescription]:
    """Return, by id, the tables whose partitions have newer rules than the catalog, with a version above those."""
    tables: dict[int, TableDescription] = {}
    for copies in survey.replicas.values():
        for held in (copy.held for copy in copies):
            table = survey.catalog.tables_by_id.get(held.partition.table_id)
            # No rules may bring an emptied partition back.
            if (
                table is not None
                and held.rules_version > table.rules_version
                and held.fence != EMPTIED
            ):
                version = max(
                    tables.get(table.table_id, table).rules_version, held.rules_version + 1
                )
                tables[table.table_id] = replace(
                    table, rules_version=version, version=table.version + 1
                )
    return tables


def _trigger_states(view: CatalogView) -> Iterator[RowWrite]:
    """Yield the states of triggers with higher versions than the lost catalog can have had.

    An admin numbers the positions that it stores by that version, and a position never replaces a higher one.
    """
    for state in view.rows(TriggerState).values():
        yield update(replace(state, version=state.version + TRIGGER_VERSIONS_SKIPPED))


def _kept_rows(view: CatalogView, plan: Plan) -> Iterator[PartitionRow]:
    """Yield the row of each partition that goes on: a survivor alone, or an intact group with its voters."""
    for group, kept in sorted(plan.survivors.items()):
        if group != CATALOG_GROUP:
            yield _row_of(view, kept, [ReplicaRow(kept.copy.held.replica_id, kept.copy.node_id)])
    for _, kept in sorted(plan.intact.items()):
        members = sorted(kept.copy.held.partition.replicas, key=lambda member: member.replica_id)
        voters = [ReplicaRow(m.replica_id, m.node_id) for m in members if not m.is_learner]
        yield _row_of(view, kept, voters)


def _row_of(view: CatalogView, kept: Kept, replicas: list[ReplicaRow]) -> PartitionRow:
    """Return a kept partition's row with these replicas; a new row if the catalog has missed its split."""
    held = kept.copy.held.partition
    row = view.group(held.group)
    if row is None:
        parent = view.partitions(held.table_id, index_of_key(held.start)).find(held.start)
        parents = () if parent is None else (parent.group,)
        place = held.group, held.table_id, held.start, kept.end
        return PartitionRow(*place, held.epoch + 1, tuple(replicas), parents=parents)
    if (row.end, set(row.replicas)) == (kept.end, set(replicas)):
        return row
    epoch = max(row.epoch, held.epoch) + 1
    return replace(
        row, end=kept.end, epoch=epoch, replicas=tuple(replicas), version=row.version + 1
    )


def _empty_partitions(
    survey: Survey, plan: Plan, tables: dict[int, TableDescription], first_group: int, now_ms: int
) -> Iterator[PartitionRow]:
    """Yield a new partition for each hole. The acting admin opens its one replica, and adds the others."""
    load = Counter({n: len(each.replicas) for n, each in survey.disks.items() if each.cluster_id})
    groups = count(first_group)
    for hole in plan.holes:
        table_id = hole.row.table_id
        table = tables.get(table_id) or survey.catalog.tables_by_id.get(table_id)
        if table is None:
            continue  # it was kept only for the stream or the decisions of a deleted table
        node_id = min(load, key=load.__getitem__)
        load[node_id] += 1
        rules = b"" if hole.row.index else encode_rules(table_rules(table))
        place = next(groups), table_id, hole.start, hole.end
        replicas = (ReplicaRow(1, node_id),)
        yield PartitionRow(*place, 1, replicas, first_rules=rules, created_ms=now_ms)


def _ended_jobs(view: CatalogView, plan: Plan) -> Iterator[RowWrite]:
    """Yield the removals of the jobs that move or split a partition whose row the plan changes.

    A lost catalog may also have a move that was given up since. Its new replica can never join again.
    """
    changed = {*plan.survivors, *(row.group for row in plan.vanished)}
    for job in view.jobs.values():
        if not (REPLACE_REPLICA.matches(job) or SPLIT.matches(job)):
            continue
        group, child = int(job.args["group"]), int(job.args.get("child", -1))
        if group in changed or child in changed or child in plan.intact:
            yield remove(job)
        elif REPLACE_REPLICA.matches(job) and group in plan.intact:
            members = plan.intact[group].copy.held.partition.replicas
            if all(each.replica_id != job.args["new"] for each in members):
                yield remove(job)


def _table_jobs(
    view: CatalogView, plan: Plan, with_new_rules: set[int], now_ms: int
) -> Iterator[RowWrite]:
    """Yield, for each table that has lost something, the job that repairs what depends on it."""
    # By table, the times up to which other regions have what was written to its lost partitions.
    sent: dict[int, list[int]] = {table_id: [] for table_id in with_new_rules}
    with_lost_items = set(with_new_rules)
    for held in (kept.copy.held for kept in plan.survivors.values()):
        times = sent.setdefault(held.partition.table_id, [])
        times += [held.sent_us] if held.HasField("sent_us") else []
        if not index_of_key(held.partition.start):
            with_lost_items.add(held.partition.table_id)
    for row in [*plan.vanished, *(hole.row for hole in plan.holes)]:
        sent.setdefault(row.table_id, [])
        if not row.index:
            with_lost_items.add(row.table_id)
    for table_id, times in sorted(sent.items()):
        table = view.tables_by_id.get(table_id)
        if table is not None:
            earlier = view.jobs.get(RECOVER_TABLE.job_id(table_id))
            sent_us = min(times, default=now_ms * 1000)
            job = recovery_job(table, earlier, now_ms, sent_us, table_id in with_lost_items)
            yield insert(job) if earlier is None else update(job)
