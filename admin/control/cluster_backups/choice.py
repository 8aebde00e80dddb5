"""Which state of each table an operator's restore reads, out of all that a cluster has in the store. Pure."""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from admin.control.cluster_backups.context import NotFound, Refused
from catalog.backups.rows import ArchiveRow, BackupRow, Moment
from catalog.backups.times import SPOILED, moment_at, restorable, spoiled_at
from catalog.cluster_backups.omissions import DELETED, MORE, TABLE, Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.cluster_backups.strong_tables import has_own_items
from catalog.json_rows import table_of_text
from catalog.strong_tables.archives import is_converting
from catalog.tables.table_descriptions import TableDescription
from datamodel.wording import some, time_text

STRAGGLER_US: Final = 60_000_000
"""An archive that ends more than this before the newest one does not hold the others back."""
RESTORE_BY_API: Final = (
    "RestoreTableToPointInTime and RestoreTableFromBackup restore a strong table"
)


class Archived(NamedTuple):
    """A table with recovery on."""

    row: ArchiveRow
    table: TableDescription


@dataclass(frozen=True)
class Holdings:
    """What can be restored of one cluster: this one by its catalog, another by the store alone.

    Attributes:
        store_prefix: Its folder in the store.
        is_own: Whether it is this cluster.
        archives: Its tables with recovery on.
        backups: Its AVAILABLE backups, including the parts of cluster backups.
        cluster_backups: Its AVAILABLE cluster backups.
        problems: What could not be read.
        incomplete: The ids of the cluster backups of which the manifest of a table could not be read.
    """

    store_prefix: str
    is_own: bool
    archives: tuple[Archived, ...] = ()
    backups: tuple[BackupRow, ...] = ()
    cluster_backups: tuple[ClusterBackupRow, ...] = ()
    problems: tuple[str, ...] = ()
    incomplete: frozenset[str] = frozenset()

    @cached_property
    def recovery_days(self) -> dict[str, int]:
        """The recovery period of each table that has one, by its TableId."""
        return {each.table.uuid: each.row.period_days for each in self.archives}

    def knows(self, named: str) -> bool:
        """Whether a backup, a cluster backup or a table with recovery on has that name or id."""
        return (
            self.cluster_backup(named) is not None
            or any(named in (row.backup_id, row.name) for row in self.backups)
            or any(named == each.table.name for each in self.archives)
        )

    def cluster_backup(self, named: str) -> ClusterBackupRow | None:
        """Return the newest cluster backup with that name or id."""
        found = [each for each in self.cluster_backups if named in (each.name, each.backup_id)]
        return max(found, key=lambda each: each.backup_id, default=None)


@dataclass(frozen=True, slots=True)
class Source:
    """A state of a table. `at_us` is 0 for the latest one of this cluster; `backup` is None for a point in time.

    With `is_replica` it is the replica row of a strong table, and has no items.
    """

    table: TableDescription
    moment: Moment
    at_us: int
    backup: BackupRow | None = None
    is_replica: bool = False


def of_replica(table: TableDescription) -> Source:
    """Return the source for the settings that a strong table has in a region."""
    return Source(table, Moment(0), 0, is_replica=True)


def of_backup(holdings: Holdings, row: BackupRow) -> Source:
    """Return the state that a backup has."""
    table_id = row.table_id if holdings.is_own else 0
    moment = Moment(table_id, row.at_us, backup=row.manifest)
    return Source(table_of_text(row.table), moment, row.at_us, row)


def named_backup(holdings: Holdings, named: str, table_name: str = "") -> Source:
    """Return the backup with that name, id or ARN, or a table's part of that cluster backup. Raises `Refused`."""
    word = named.rpartition("/backup/")[2]
    found = [
        row
        for row in holdings.backups
        if word in (row.backup_id, row.name, row.cluster_backup or None)
    ]
    if not found:
        raise NotFound(
            f"cluster {holdings.store_prefix} has no finished backup {named}{_unread(holdings)}"
        )
    matching = [row for row in found if table_name in ("", row.table_name)]
    if not matching:
        has = some(row.table_name for row in found)
        raise NotFound(f"backup {named} does not have the table {table_name}, but {has}")
    if len(matching) > 1:
        ids = some(row.backup_id for row in matching)
        raise Refused(f"several backups are named {named}; give the id: {ids}")
    return of_backup(holdings, matching[0])


def point_in_time(holdings: Holdings, table_name: str, at_ms: int, now_ms: int) -> Source:
    """Return a table at a time, or at its latest for 0. Raises `Refused`."""
    found = [each for each in holdings.archives if each.table.name == table_name]
    if not found:
        ids = some(row.backup_id for row in holdings.backups if row.table_name == table_name)
        hint = f"; --backup takes its backups: {ids}" if ids else ", and no backup of it"
        raise NotFound(
            f"cluster {holdings.store_prefix} has no table {table_name} with recovery on{hint}{_unread(holdings)}"
        )
    archived = max(found, key=lambda each: each.row.table_id)
    row, table = archived
    if not at_ms and (table.is_remote or is_converting(table)):
        raise Refused(
            f"{table_name} is a strong table or was being converted, so this cluster's archive may lack its "
            f"latest writes. --time restores an earlier state; {RESTORE_BY_API}"
        )
    # Only the cluster itself can make all partitions pass the newest stamp, which gives a whole latest state.
    latest_us = 0 if holdings.is_own else max((each.latest_us for each in row.windows), default=0)
    if span := spoiled_at(row, at_ms * 1000 or latest_us, now_ms):
        until = time_text(span.after_us // 1000)
        hint = f". --time restores it up to {until}" if span.after_us else ""
        raise Refused(f"{table_name} cannot be restored to that time: {SPOILED}{hint}")
    if holdings.is_own:
        if not at_ms:
            return Source(table, Moment(row.table_id), 0)
        if (moment := moment_at(row, at_ms, now_ms)) is not None:
            return Source(table, moment, moment.at_us)
        spans: list[tuple[int, int]] = [restorable(row, now_ms)]
    else:
        source = newest_archived(holdings, archived, at_ms * 1000)
        if source is not None and at_ms * 1000 in (0, source.at_us):
            return source
        spans = [
            (-(-w.earliest_us // 1000), w.latest_us // 1000) for w in row.windows if w.latest_us
        ]
    if not spans:
        raise Refused(f"the store does not have a whole copy of {table_name} yet")
    offered = " and ".join(f"from {time_text(first)} to {time_text(last)}" for first, last in spans)
    raise Refused(f"{table_name} cannot be restored to {time_text(at_ms)}, only {offered}")


def newest_archived(holdings: Holdings, archived: Archived, until_us: int = 0) -> Source | None:
    """Return the last state that the store has of an archive, not after `until_us` unless that is 0."""
    for window in reversed(archived.row.windows):
        at_us = min(window.latest_us, until_us or window.latest_us)
        if window.latest_us and at_us >= window.earliest_us:
            table_id = archived.row.table_id if holdings.is_own else 0
            return Source(archived.table, Moment(table_id, at_us, window.folder), at_us)
    return None


class Salvage(NamedTuple):
    """The newest state of a cluster that can be had: tables, a cluster backup for the rest, and remarks."""

    sources: list[Source]
    cluster_backup: ClusterBackupRow | None
    notes: list[str]
    omissions: list[Omission]


def salvage(holdings: Holdings, until_us: int = 0) -> Salvage:
    """Choose the newest state of every table, not after `until_us` unless that is 0.

    Tables with recovery on get one moment where they can, so that transactions among them are whole.
    """
    backups = [row for row in holdings.backups if not until_us or row.at_us <= until_us]
    wholes = [row for row in holdings.cluster_backups if not until_us or row.at_us <= until_us]
    whole = max(wholes, key=lambda row: row.at_us, default=None)
    ends = [(each, newest_archived(holdings, each, until_us)) for each in holdings.archives]
    # An archive that a conversion has ended must not set the time for the others.
    times = [end.at_us for _, end in ends if end is not None and has_own_items(end.table)]
    common_us = min((at for at in times if at >= max(times) - STRAGGLER_US), default=0)
    if times and whole is not None:
        # An archive's progress reaches the store late, above all after a gap. The cluster backup is one moment too.
        common_us = max(common_us, whole.at_us)
    candidates = [of_backup(holdings, row) for row in backups]
    for archived, end in ends:
        if end is not None:
            at_common = newest_archived(holdings, archived, common_us)
            is_common = at_common is not None and at_common.at_us == common_us
            candidates.append(at_common if at_common is not None and is_common else end)

    is_shared = len({each.table.name for each in candidates if each.at_us == common_us}) > 1

    def rank(source: Source) -> tuple[int, bool, int]:
        # A backup of the last seconds must not take one table out of a moment that it shares with others. A much
        # later one does, because after an outage of the store a backup can arrive before the archive's progress.
        is_at_common = is_shared and source.at_us == common_us
        is_much_later = source.at_us > common_us + STRAGGLER_US
        return source.table.table_id, is_at_common or is_much_later, source.at_us

    newest = {each.table.name: each for each in sorted(candidates, key=rank)}
    left = _with_last_backup(holdings, backups)
    # The archive of a table that has left the stretch cluster outlives it, and ends in a conversion.
    alive = {each.row.table_id for each in holdings.archives if not is_converting(each.table)}
    deleted = {
        name
        for name, each in newest.items()
        if each.table.table_id in left
        or (each.table.table_id not in alive and _was_gone(each, whole, holdings))
    }
    sources = [each for name, each in sorted(newest.items()) if name not in deleted]
    omissions = [
        Omission(TABLE, name, "it had been deleted; --table with --backup restores it", True)
        for name in sorted(deleted)
    ]
    omissions += _without_state(holdings, whole, newest, until_us)
    return Salvage(sources, whole, list(_notes(sources, whole, backups)), omissions)


def spoiled_states(holdings: Holdings, sources: list[Source], now_ms: int) -> Iterable[Omission]:
    """Yield an omission for each state that may lack writes, because those have stamps in the future."""
    rows = {each.row.table_id: each.row for each in holdings.archives}
    for source in sources:
        row = rows.get(source.table.table_id)
        if source.backup is None and row is not None and spoiled_at(row, source.at_us, now_ms):
            yield Omission("some writes of table", source.table.name, SPOILED)


def _with_last_backup(holdings: Holdings, backups: list[BackupRow]) -> set[int]:
    """Return the ids of the tables whose system backup shows that they were deleted.

    `quorate recover` can undo a deletion, and the system backup stays in the store. Either of two things shows
    that: a backup that was begun later, or an archive that goes on and no longer calls its table `DELETING`.
    """
    by_age = sorted(backups, key=lambda row: (row.created_ms, row.backup_type == "SYSTEM"))
    last = {row.table_id: row for row in by_age}
    archived_us = {
        row.table_id: max((window.latest_us for window in row.windows), default=0)
        for row, table in holdings.archives
        if table.status != "DELETING"
    }
    return {
        table_id
        for table_id, row in last.items()
        if row.backup_type == "SYSTEM" and archived_us.get(table_id, 0) <= row.at_us
    }


def _was_gone(source: Source, whole: ClusterBackupRow | None, holdings: Holdings) -> bool:
    """Whether a cluster backup that is newer than a table's last state proves that the table had been deleted.

    A backup has every table of its time, or names it as left out. It proves nothing where that list, or its own
    list of tables, is not whole.
    """
    if whole is None or source.at_us >= whole.at_us or whole.backup_id in holdings.incomplete:
        return False
    return not any(_may_be(each, source.table) for each in whole.left_out if each.reason != DELETED)


def _may_be(omission: Omission, table: TableDescription) -> bool:
    is_named = omission.kind == TABLE and omission.name == table.name
    return omission.kind == MORE or (is_named and omission.table_id in (0, table.table_id))


def _without_state(
    holdings: Holdings,
    whole: ClusterBackupRow | None,
    newest: dict[str, Source],
    until_us: int,
) -> Iterable[Omission]:
    """Yield what the cluster is known to have had, and the store lacks. `newest` has the states that there are."""
    described = [each.table for each in holdings.archives]
    described += [
        table_of_text(row.table) for row in holdings.backups if row.table_name not in newest
    ]
    created_ms: dict[str, int] = {}
    for table in sorted(described, key=lambda each: each.created_ms):
        if table.name not in newest:
            created_ms.setdefault(table.name, table.created_ms)
    for name, at_ms in created_ms.items():
        if 0 < until_us < at_ms * 1000:
            yield Omission(TABLE, name, "it was created after that time", is_accepted=True)
        else:
            yield Omission(TABLE, name, "the store has no whole state of it up to that time")
    for each in () if whole is None else whole.left_out:
        state = newest.get(each.name)
        # A state with a lower id is of an earlier table of that name.
        has_state = state is not None and state.table.table_id >= each.table_id
        if each.kind != TABLE or not (
            has_state or each.reason == DELETED or each.name in created_ms
        ):
            yield each


def _notes(
    sources: list[Source], whole: ClusterBackupRow | None, backups: list[BackupRow]
) -> Iterable[str]:
    if len({each.at_us for each in sources}) > 1:
        oldest = min(sources, key=lambda each: each.at_us)
        yield (
            "The tables come from different moments, so transactions among them may not be whole. The oldest "
            f"is {oldest.table.name}, of {time_text(oldest.at_us // 1000)}."
        )
    if whole is not None and (
        older := some(s.table.name for s in sources if s.at_us < whole.at_us)
    ):
        yield f"These tables are older than the cluster backup {whole.name}, and lack later writes: {older}."
    restored_us = {each.table.table_id: each.at_us for each in sources}
    if passed_over := some(
        sorted({r.table_name for r in backups if r.at_us > restored_us.get(r.table_id, r.at_us)})
    ):
        yield (
            f"These tables have a backup that is newer than the restored moment: {passed_over}. It was passed over "
            "to keep transactions among the tables whole; --table with --backup restores it."
        )


def _unread(holdings: Holdings) -> str:
    return f" (not all could be read: {some(holdings.problems)})" if holdings.problems else ""
