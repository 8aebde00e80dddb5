"""The rows of a table at each stage of its conversion, and the jobs that do the converting. Pure.

The *source* is the row whose partitions serve the table until the commit point, and the *target* the one whose
partitions are loaded. When a table becomes strong, the source is its region's row and the target is the stretch
row. On the way back it is the other way round. `admin.control.strong_tables.conversion` writes these rows.
"""

from dataclasses import replace
from typing import Any, Final

from catalog.job_kinds import MAKE_STRONG, JobKind, Step
from catalog.rows import VERSIONS_PER_JOB, JobRow
from catalog.stretch import StrongTable
from catalog.strong_tables.settings import new_stretch_row, with_shared_settings
from catalog.tables.table_descriptions import TableDescription

FORMER_IDS_KEPT: Final = 8
"""How many of its times as a strong table a row remembers. Only a recovery asks, and about the recent past."""

_GIVEN_UP: Final = ("DELETING", "CREATION_FAILED")


def conversion_job(kind: JobKind, table: TableDescription, now_ms: int) -> JobRow:
    """Return a new job on the converting region's row, to be written together with a change of that row.

    A table's jobs of one kind share an id. Each begins above all versions of the earlier ones, so that an admin
    which has slept since then can neither change the job nor write to the table in its name.
    """
    version = table.version * VERSIONS_PER_JOB
    return kind.new((table.table_id,), table.name, table.table_id, now_ms, version=version)


def can_be_undone(job: JobRow) -> bool:
    """Return whether a job makes a table strong, and has not decided to commit yet."""
    return MAKE_STRONG.matches(job) and job.step in (Step.BEGIN, Step.COPY, Step.FENCE)


def why_unsettled(table: TableDescription) -> str:
    """Return which change of a table must end before its settings are copied; empty if there is none."""
    name = next((index.name for index in table.global_indexes if index.status != "ACTIVE"), "")
    if name:
        return f"the index {name} is being changed"
    # The copy of a regional table has new time stamps. That of a replica keeps its versions.
    if table.erasing and table.replication is None:
        return "items of it are being erased"
    is_changing = table.time_to_live is not None and table.time_to_live.is_changing
    return "time to live is being changed" if is_changing else ""


def has_ended(stretch: TableDescription) -> bool:
    """Return whether a row of the stretch cluster is about to go, or is going."""
    is_ended = stretch.strong is not None and stretch.strong.phase == "ENDED"
    return is_ended or stretch.status == "DELETING"


def why_given_up(own: TableDescription, stretch: TableDescription | None) -> str:
    """Return why a table that is ENTERING must stay regional after all; empty if its conversion may go on."""
    if any(member.status in _GIVEN_UP for member in _strong(own).members):
        return "its other members were deleted"
    if stretch is None:
        return ""
    for member in _strong(stretch).members:
        if member.status == "CREATION_FAILED":
            return f"{member.region} has another table of that name"
    if has_ended(stretch):
        return "the stretch cluster has ended it"
    if [each.number for each in own.global_indexes] != [
        each.number for each in stretch.global_indexes
    ]:
        return "its indexes have changed"
    return ""


def _strong(table: TableDescription) -> StrongTable:
    assert table.strong is not None, "it is a row of a strong table"
    return table.strong


def _with_new_rules(table: TableDescription, **changes: Any) -> TableDescription:
    """Return a row's next version, whose partitions need other rules."""
    return replace(
        table, version=table.version + 1, rules_version=table.rules_version + 1, **changes
    )


def with_fence(table: TableDescription, *, is_fenced: bool) -> TableDescription:
    """Return the next version of a row, with or without a fence. It is a new one even if the fence stays."""
    return _with_new_rules(table, is_fenced=is_fenced)


def opened_row(target: TableDescription) -> TableDescription:
    """Return the next version of a target, once its partitions are open."""
    return replace(target, is_opened=True, version=target.version + 1)


def _loaded_indexes(table: TableDescription, *, is_added: bool) -> TableDescription:
    """Return a target whose indexes get the loaded items, and with `is_added` also those that are there before."""
    indexes = tuple(replace(index, is_added=is_added) for index in table.global_indexes)
    return replace(table, global_indexes=indexes)


# --- becoming strong ---


def entering_target(own: TableDescription, uuid: str, now_ms: int) -> TableDescription:
    """Return the stretch row, still without an id, into which a region's table is loaded."""
    return _loaded_indexes(new_stretch_row(own, uuid, now_ms), is_added=False)


def committed_stretch_row(stretch: TableDescription, own: TableDescription) -> TableDescription:
    """Return the stretch row as of the commit point."""
    return _with_new_rules(
        stretch,
        status="ACTIVE",
        strong=replace(_strong(stretch), phase="STRONG", home=""),
        is_loading=False,
        is_opened=False,
        time_to_live=own.time_to_live,
    )


def entered_source_row(
    own: TableDescription, stretch: TableDescription, now_ms: int
) -> TableDescription:
    """Return the source region's row as a replica row like the others, after the commit point."""
    copied = with_shared_settings(own, stretch)
    strong = replace(_strong(copied), phase="STRONG", home="")
    return _with_new_rules(copied, strong=strong, is_fenced=False, converted_ms=now_ms)


def undone_source_row(own: TableDescription) -> TableDescription:
    """Return the source region's row as it was before the conversion."""
    status = "ACTIVE" if own.status == "UPDATING" else own.status
    return _with_new_rules(own, strong=None, is_fenced=False, status=status)


# --- becoming regional ---


def leaving_target(
    own: TableDescription, stretch: TableDescription, *, has_old_items: bool
) -> TableDescription:
    """Return the target region's row while it is loaded. With `has_old_items` it uses its former partitions."""
    copied = _loaded_indexes(with_shared_settings(own, stretch), is_added=has_old_items)
    return _with_new_rules(copied, is_loading=True, is_opened=False)


def left_target_row(
    own: TableDescription, stretch: TableDescription, now_ms: int
) -> TableDescription:
    """Return the target region's row as of the commit point: regional, and UPDATING until its partitions know."""
    return _with_new_rules(
        own,
        strong=None,
        is_loading=False,
        is_opened=False,
        time_to_live=stretch.time_to_live,
        former_global_ids=(*own.former_global_ids, _strong(own).global_id)[-FORMER_IDS_KEPT:],
        converted_ms=now_ms,
    )


def ended_stretch_row(stretch: TableDescription) -> TableDescription:
    """Return the stretch row after the commit point. The regions delete it when they have all noticed."""
    return _with_new_rules(stretch, strong=replace(_strong(stretch), phase="ENDED"))
