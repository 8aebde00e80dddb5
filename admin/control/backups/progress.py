"""Computes a window's progress from the reports of its partitions. Pure."""

from bisect import bisect_left
from collections.abc import Mapping

from proto.wire.archive_messages import ArchiveReport
from runtime.archive.formats import Covered, Progress
from runtime.archive.rounds import covers_table


def progress_of(
    table_id: int, folder: str, before: Progress | None, reports: Mapping[int, ArchiveReport]
) -> Progress | None:
    """Return the window's progress after these reports by group; None if known partitions leave a gap.

    A partition that did not report stays where it was, and so holds the window's latest time back. It is never left
    out: around a split there is no progress until both parts have reported.
    """
    known = {} if before is None else {each.group: each for each in before.partitions}
    for group, report in reports.items():
        archived, old = report.archived, known.get(group)
        if archived is None or archived.folder != folder or archived.is_broken:
            continue
        # A new leader reports what was noted, which can be less than the store has.
        if old is not None and old.archived.closed_us > archived.closed_us:
            archived = old.archived
        known[group] = Covered(group, report.start, report.end, archived)
    partitions = sorted(known.values(), key=lambda each: each.start)
    if not covers_table(((each.start, each.end) for each in partitions), table_id):
        return None
    latest_us = min(each.archived.closed_us for each in partitions)
    firsts = [each.archived.first_base_us for each in partitions]
    earliest_us = (before and before.earliest_us) or (max(firsts) if all(firsts) else 0)
    if not 0 < earliest_us <= latest_us:
        return Progress(partitions, 0, 0)
    return Progress(partitions, earliest_us, latest_us)


def has_lost_split(
    progress: Progress, reports: Mapping[int, ArchiveReport], *, are_later: bool
) -> bool:
    """Whether the progress has a split that the reporting partitions never made, because their disks were set back.

    A partition keeps its first key and its ancestors, and never gets back the keys that a split has taken from it.
    Those keys count only in a confirmed leader's report, and only if the reports `are_later` than the progress.
    """
    known = {each.group: each for each in progress.partitions}
    starts = [each.start for each in progress.partitions]
    for group, report in reports.items():
        old, ancestors = known.get(group), report.archived and report.archived.ancestors
        if old is not None and (old.start, old.archived.ancestors) != (report.start, ancestors):
            return True
        if are_later and report.newest_us:
            first, end = bisect_left(starts, report.start), bisect_left(starts, report.end)
            if any(each.group != group for each in progress.partitions[first:end]):
                return True
    return False
