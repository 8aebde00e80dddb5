"""Formats archives, backups and restores for the terminal."""

from collections.abc import Iterable, Iterator
from typing import Final

from catalog.cluster_backups.rows import UNREADABLE
from cli.backups.exit_codes import is_incomplete
from cli.base.terminal import render_table
from datamodel.plurals import counted
from datamodel.wording import some, time_text
from proto import admin_pb2

ENDED_SHOWN_MAX: Final = 30
"""Maximum number of ended restores shown, the newest ones. The catalog keeps them for months."""


def render_listing(listing: admin_pb2.BackupListing) -> str:
    """The answer of `quorate backups`: a table for each kind that there is, then all that needs attention."""
    listing = _without_old_restores(listing)
    tables = (
        (
            ["TABLE", "RECOVERY", "EARLIEST", "LATEST", "LAG", "VERIFIED"],
            map(_archive, listing.archives),
        ),
        (
            [
                "CLUSTER BACKUP",
                "ID",
                "STATUS",
                "MOMENT",
                "TABLES",
                "ITEMS",
                "BYTES",
                "MASTER KEY",
                "VERIFIED",
            ],
            map(_cluster_backup, listing.cluster_backups),
        ),
        (
            ["BACKUP", "ID", "TABLE", "STATUS", "MOMENT", "EXPIRES", "ITEMS", "BYTES", "VERIFIED"],
            map(_backup, listing.backups),
        ),
        (["RESTORE", "OF", "STATUS", "STARTED", "TABLES"], map(_restore, listing.restores)),
    )
    blocks = [f"cluster {listing.cluster}"]
    blocks += [render_table(head, rows) for head, cells in tables if (rows := list(cells))]
    if listing.table_restores:
        blocks.append(render_tables(listing.table_restores))
    if len(blocks) == 1:
        blocks.append("no tables and no backups")
    if remarks := list(_remarks(listing)):
        blocks.append("\n".join(remarks))
    if listing.other_clusters:
        lines = ["other clusters in the store (for --from):", *listing.other_clusters]
        blocks.append("\n  ".join(lines))
    return "\n\n".join(blocks)


def _without_old_restores(listing: admin_pb2.BackupListing) -> admin_pb2.BackupListing:
    shorter = admin_pb2.BackupListing()
    shorter.CopyFrom(listing)
    rows = shorter.table_restores
    ended = [place for place, each in enumerate(rows) if each.status != "IN_PROGRESS"]
    if older := ended[:-ENDED_SHOWN_MAX]:
        shorter.problems.append(f"--json also shows {counted(len(older), 'older restored table')}")
    for place in reversed(older):
        del rows[place]
    return shorter


def render_tables(tables: Iterable[admin_pb2.TableRestore]) -> str:
    """The tables of restores, with what each is a copy of and how far it is."""
    rows = [
        [
            each.table_name,
            each.source.partition(":table/")[2],
            time_text(each.at_ms) if each.at_ms else "latest",
            each.status,
            str(each.item_count),
            str(each.size_bytes),
        ]
        for each in tables
    ]
    return render_table(["NEW TABLE", "FROM", "MOMENT", "STATUS", "ITEMS", "BYTES"], rows)


def mishaps(tables: Iterable[admin_pb2.TableRestore]) -> Iterator[str]:
    """A line for each failure and each loss, and for the erased items of each table."""
    for each in tables:
        if each.failure:
            yield f"restore of {each.table_name} FAILED: {each.failure}"
        for loss in each.losses:
            yield f"LOST in {each.table_name}: {loss}"
        if each.left_out:
            yield f"left out of {each.table_name}: {counted(each.left_out, 'erased item')}"


def describe_omission(omission: admin_pb2.Omission) -> str:
    """Return one line about something that is left out. Capitals mark what makes the command fail."""
    what = f"{omission.kind} {omission.name}".rstrip()
    return f"{'left out' if omission.is_accepted else 'LEFT OUT'}: {what}: {omission.reason}"


def describe_trouble(archive: admin_pb2.ArchiveState) -> str:
    """Return one line about an archive that makes no progress."""
    since = f" at {time_text(archive.latest_ms)}" if archive.latest_ms else ""
    return f"the archive of {archive.table_name} stands still{since}: {archive.trouble}"


def describe_failure(failed: admin_pb2.FailedVerification) -> str:
    """One line about a backup whose latest verification failed."""
    when = time_text(failed.verified_ms)
    return f"NOT RESTORABLE: {failed.subject}, as verified at {when}: {failed.problems[0]}"


def describe_verified(found: admin_pb2.Verified) -> str:
    """Describe the result of verifying one table, or the catalog's copy."""
    what = found.table_name or "settings and identities"
    if found.backup_name:
        what = f"backup {found.backup_name}: {what}"
    if found.trouble and not found.at_ms:
        return f"{what}: NO TIME CAN BE RESTORED: {found.trouble}"
    if found.table_name and not (found.at_ms or found.problems):
        return f"{what}: NOT VERIFIED: {' '.join(found.notes)}"
    if found.at_ms:
        what += f" at {time_text(found.at_ms)}"
    state = "INCOMPLETE" if is_incomplete(found.omissions) else "whole"
    if found.problems:
        # Here only a key makes the store unreadable: any other failure of the store ends the call.
        is_locked = all(each.startswith(UNREADABLE) for each in found.problems)
        state = "LOCKED, NOT VERIFIED" if is_locked else "DAMAGED"
    if found.table_name:
        state += f", {counted(found.item_count, 'item')} read ({found.size_bytes} bytes)"
    later = [f"LATER WRITES ARE NOT ARCHIVED: {found.trouble}"] if found.trouble else []
    remarks = [*map(describe_omission, found.omissions), *(f"note: {each}" for each in found.notes)]
    return "\n  ".join([f"{what}: {state}", *found.problems, *later, *remarks])


def describe_record(record: admin_pb2.Verification) -> str:
    """Describe the record of one backup's verification in a line."""
    what = f"{record.kind} {record.backup_name}".strip() or "the store"
    what += f" ({record.backup_id})" * bool(record.backup_id)
    what += f" of {record.table_name}" * bool(record.table_name)
    when = record.ended or record.started
    return f"{record.result.upper()}: {what} of cluster {record.cluster}, checked at {when}"


def _remarks(listing: admin_pb2.BackupListing) -> Iterator[str]:
    yield from (describe_trouble(each) for each in listing.archives if each.trouble)
    if strong := some(each.table_name for each in listing.archives if each.is_strong):
        yield f"the stretch cluster's admins show the times and backups of strong tables: {strong}"
    yield from map(describe_failure, listing.failed_verifications)
    for backup in listing.cluster_backups:
        for text in filter(None, (backup.trouble, *map(describe_omission, backup.omissions))):
            yield f"cluster backup {backup.name}: {text}"
    yield from (f"restore {r.restore_id}: {r.trouble}" for r in listing.restores if r.trouble)
    for restore in listing.restores:
        missing = (each for each in restore.omissions if not each.is_accepted)
        yield from (f"restore {restore.restore_id}: {describe_omission(each)}" for each in missing)
    yield from mishaps(listing.table_restores)
    yield from listing.problems


def _time(at_ms: int) -> str:
    return time_text(at_ms) if at_ms else "-"


def _archive(each: admin_pb2.ArchiveState) -> list[str]:
    if not each.period_days:
        return [each.table_name, "off", "-", "-", "-", "-"]
    return [
        each.table_name,
        counted(each.period_days, "day"),
        _time(each.earliest_ms),
        _time(each.latest_ms),
        f"{each.lag_ms / 1000:.1f} s" if each.latest_ms else "-",
        _time(each.verified_ms),
    ]


def _cluster_backup(each: admin_pb2.ClusterBackup) -> list[str]:
    return [
        each.name,
        each.backup_id,
        each.status,
        _time(each.at_ms),
        f"{each.tables_done} of {each.tables}" if each.status == "CREATING" else str(each.tables),
        str(each.item_count),
        str(each.size_bytes),
        each.master_key_id or "-",
        _time(each.verified_ms),
    ]


def _backup(each: admin_pb2.TableBackup) -> list[str]:
    return [
        each.name,
        each.backup_id,
        each.table_name,
        each.status,
        _time(each.at_ms),
        _time(each.expires_ms),
        str(each.item_count),
        str(each.size_bytes),
        _time(each.verified_ms),
    ]


def _restore(each: admin_pb2.Restore) -> list[str]:
    failed = f", {each.tables_failed} failed" if each.tables_failed else ""
    return [
        each.restore_id,
        each.source,
        each.status,
        _time(each.started_ms),
        f"{each.tables_done} of {each.tables}{failed}",
    ]
