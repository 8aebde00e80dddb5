"""Finds the key conversions that have passed their commit point after the time of a lost catalog. Pure.

A secret belongs to a table id and never changes, so no recovery pairs partitions with a wrong one. But the catalog
that is left may still name the old partitions, while clients have written to the copy. The disks tell: from the
commit point on the old partitions are hidden, and the copy's are not.

A catalog that knows the copy has its secret, and the job passes its commit point again. An older one lacks it.
"""

from collections.abc import Iterator
from dataclasses import replace

from catalog.job_kinds import CONVERT_KEYS, Step
from catalog.rows import JobRow
from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import TableDescription
from cli.recovery.plan import Plan
from cli.recovery.survey import Survey
from proto.wire.feed_messages import HIDDEN


def finished_conversions(survey: Survey, plan: Plan) -> Iterator[tuple[TableDescription, JobRow]]:
    """Yield each table whose copy has served and can go on, with the next version of its job."""
    view, hidden = survey.catalog, _hidden(survey)
    for table in _tables(survey, plan):
        copy = view.tables_by_id.get(table.converts_to)
        job = view.jobs.get(CONVERT_KEYS.job_id(table.table_id))
        if job is None or copy is None or not copy.is_opened:
            continue
        if False in hidden.get(copy.table_id, ()) or True in hidden.get(table.table_id, ()):
            yield table, replace(job, step=Step.SETTLE, version=job.version + 1)


def maybe_converted(survey: Survey, plan: Plan) -> Iterator[TableDescription]:
    """Yield the other tables with plain keys that have given up their partitions, while unknown ones have appeared.

    A table that was deleted looks the same, if another one was created.
    """
    hidden = _hidden(survey)
    finished = {table.table_id for table, _ in finished_conversions(survey, plan)}
    for table in _tables(survey, plan):
        has_left = table.table_id not in hidden or True in hidden[table.table_id]
        is_plain = not table.key_schema.secret and table.table_id not in finished
        if has_left and is_plain and (plan.forgotten or table.converts_to):
            yield table


def _tables(survey: Survey, plan: Plan) -> list[TableDescription]:
    tables = users_tables(survey.catalog.tables.values()) if plan.has_lost_catalog else []
    return [each for each in tables if each.serves_items and not each.is_remote]


def _hidden(survey: Survey) -> dict[int, set[bool]]:
    """Return, by table id, whether its replicas are hidden. Those that have no rules say nothing."""
    found: dict[int, set[bool]] = {}
    for held in (copy.held for copies in survey.replicas.values() for copy in copies):
        if held.HasField("fence"):
            found.setdefault(held.partition.table_id, set()).add(held.fence >= HIDDEN)
    return found
