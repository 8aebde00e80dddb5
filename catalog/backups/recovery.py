"""Recovery to a point in time: how it is switched, how it is shown, and which time a restore may ask for.

Sources: findings on the service published in October 2026 by the authors of an AWS controller
(DDB-TABLE-083 to 086, 100); tests of floci that were written against the service.
"""

from dataclasses import replace
from typing import Any

from catalog.backups.rows import RECOVERY_DAYS_MAX, ArchiveRow, Moment
from catalog.backups.times import SPOILED, moment_at, restorable, spoiled_at
from catalog.backups.wording import invalid_request, milliseconds, time_text
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.backups import (
    PointInTimeRecoverySpecification,
    RestoreTableToPointInTimeInput,
)
from datamodel.errors import InvalidRestoreTimeError, PointInTimeRecoveryUnavailableError

# --- on and off ---


def check_switch(asked: PointInTimeRecoverySpecification) -> None:
    """Raise `ValidationError` for what is wrong with a request by itself."""
    if not asked.PointInTimeRecoveryEnabled and asked.RecoveryPeriodInDays is not None:
        raise invalid_request(
            "Cannot specify RecoveryPeriodInDays when disabling point-in-time recovery."
        )


def is_on(row: ArchiveRow | None) -> bool:
    """Whether a table with this row, or without one, has recovery on."""
    return row is not None and row.period_days > 0


def switched(
    row: ArchiveRow | None,
    table: TableDescription,
    asked: PointInTimeRecoverySpecification,
    now_ms: int,
) -> ArchiveRow | None:
    """The table's row as a request wants it; `row` itself if it is so already.

    A period that is not named stays while recovery is on, and is the longest otherwise.
    """
    days_now = 0 if row is None else row.period_days
    days = 0
    if asked.PointInTimeRecoveryEnabled:
        days = asked.RecoveryPeriodInDays or days_now or RECOVERY_DAYS_MAX
    return with_days(row, table, days, now_ms)


def with_days(
    row: ArchiveRow | None, table: TableDescription, days: int, now_ms: int
) -> ArchiveRow | None:
    """The table's row with a period, which is 0 for off; `row` itself if it is so already."""
    days_now = 0 if row is None else row.period_days
    if days == days_now:
        return row
    if row is None:
        return ArchiveRow(table.table_id, table.name, table.uuid, days, now_ms)
    enabled_ms = row.enabled_ms if days_now else now_ms
    return replace(row, period_days=days, enabled_ms=enabled_ms, version=row.version + 1)


def has_begun(row: ArchiveRow) -> bool:
    """Whether the archive has a moment since recovery was switched on."""
    return any(window.latest_us >= row.enabled_ms * 1000 for window in row.windows)


def render_recovery(row: ArchiveRow | None, now_ms: int) -> dict[str, Any]:
    """The `ContinuousBackupsDescription` of a table with this row, or without one."""
    recovery: dict[str, Any] = {"PointInTimeRecoveryStatus": "DISABLED"}
    if row is not None and is_on(row):
        times = restorable(row, now_ms)
        recovery = {
            "PointInTimeRecoveryStatus": "ENABLED",
            "RecoveryPeriodInDays": row.period_days,
            "EarliestRestorableDateTime": times.earliest_ms / 1000,
            "LatestRestorableDateTime": times.latest_ms / 1000,
        }
    # The service reports ENABLED for every table.
    return {"ContinuousBackupsStatus": "ENABLED", "PointInTimeRecoveryDescription": recovery}


def recovery_is_off(table_name: str) -> PointInTimeRecoveryUnavailableError:
    """The error for a table that has no times to restore."""
    return PointInTimeRecoveryUnavailableError(
        f"Point in time recovery is not enabled for table '{table_name}'"
    )


# --- the time of a restore ---


def check_not_both_times(request: RestoreTableToPointInTimeInput) -> None:
    """Raise `ValidationError` if a request names a time and asks for the latest."""
    if request.RestoreDateTime is not None and request.UseLatestRestorableTime:
        raise invalid_request(
            "Both RestoreDateTime and UseLatestRestorableTime cannot be set for point-in-time restore "
            "request. Please specify either RestoreDateTime time or UseLatestRestorableTime"
        )


def asked_time_ms(request: RestoreTableToPointInTimeInput) -> int | None:
    """The time that a request names; None for the latest. Raises `ValidationError` if it asks for neither."""
    if request.RestoreDateTime is not None:
        return milliseconds(request.RestoreDateTime)
    if not request.UseLatestRestorableTime:
        raise invalid_request(
            "Either one of RestoreDateTime or UseLatestRestorableTime must be specified, but not both"
        )
    return None


def own_moment(row: ArchiveRow, at_ms: int | None, now_ms: int) -> Moment:
    """The moment of a table that this cluster archives; the latest if `at_ms` is None.

    Raises:
        InvalidRestoreTimeError: The time cannot be restored.
    """
    if at_ms is None:
        return Moment(row.table_id)
    moment = moment_at(row, at_ms, now_ms)
    if moment is None:
        raise _outside(row, at_ms, now_ms)
    return moment


def foreign_moment(row: ArchiveRow, at_ms: int | None, now_ms: int) -> Moment:
    """Return the moment in another cluster's archive. This cluster cannot wait for it, so the store must have it.

    Raises:
        InvalidRestoreTimeError: The time cannot be restored.
        PointInTimeRecoveryUnavailableError: No time can be restored yet.
    """
    if not has_begun(row):
        raise PointInTimeRecoveryUnavailableError(
            f"Point in time recovery is not available for table '{row.table_name}': "
            "its first copy is not in the archive yet"
        )
    if at_ms is None:
        window = next(each for each in reversed(row.windows) if each.latest_us)
        if spoiled_at(row, window.latest_us, now_ms):
            raise _outside(row, window.latest_us // 1000, now_ms)
        return Moment(0, window.latest_us, window.folder)
    moment = moment_at(row, at_ms, now_ms)
    if moment is None or not moment.is_fixed:
        raise _outside(row, at_ms, now_ms)
    return replace(moment, table_id=0)


def _outside(row: ArchiveRow, at_ms: int, now_ms: int) -> InvalidRestoreTimeError:
    earliest, latest = map(time_text, restorable(row, now_ms))
    reason = row.trouble if has_begun(row) else "its first copy is not in the archive yet"
    if spoiled_at(row, at_ms * 1000, now_ms):
        reason = SPOILED
    return InvalidRestoreTimeError(
        f"RestoreDateTime '{time_text(at_ms)}' must be within EarliestRestorableDateTime '{earliest}' "
        f"and LatestRestorableDateTime '{latest}' for table '{row.table_name}'"
        + (f": {reason}" if reason else "")
    )
