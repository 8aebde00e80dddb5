"""Step 2: moves what releases up to 0.17.6 have noted only in a global table's jobs into its row. Pure.

It runs before each turn of such a job, so the job's handler sees only today's form.
"""

from typing import Final

from catalog.global_tables.members import Event
from catalog.global_tables.membership import live_members, replication_of, with_event
from catalog.migrations.m1_members import after_departures
from catalog.rows import JobRow
from catalog.tables.table_descriptions import TableDescription

LAST_ROW: Final = "replica"
"""The argument of a job `disassociate` that only tells the others: the table as it last was with its replicas."""
IS_SETTLED: Final = "is_active"
"""Such a job has this argument if another one gives the table its rules and its status."""


def with_progress_of(table: TableDescription, job: JobRow, now_ms: int) -> TableDescription:
    """Return an adopted table with what an older admin has noted only in a job that deletes a replica."""
    known = replication_of(table)
    live = live_members(known)
    abandoned = [each for each in str(job.args.get("abandoned", "")).split() if each in live]
    if "has_left" in job.args or (table.status == "DELETING" and abandoned and abandoned == live):
        return with_event(table, known.region, Event.DETACHED)
    return after_departures(table, abandoned, now_ms)
