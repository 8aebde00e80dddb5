"""When a new replica gets its items, and when it begins to serve clients. Pure.

It serves no client until a region that has all items has copied them. An earlier update would find no item, make
one from nothing, and as the later write replace the real item in every region.

It gets no items, and is not ACTIVE, until a heartbeat has followed its creation. A region that is restored from a
copy without the replica has nothing to compare after its restart (`restarts.py`). With this rule it either lacks
that heartbeat, which is noticed (`watching.py`), or the job `replicate` is still there, makes the replica again,
and has all items yet to send.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from datamodel.catalog.global_tables.departures import are_apart, with_new_copies
from datamodel.catalog.global_tables.watching import (
    WATCH,
    WATCHED,
    WELL,
    Settings,
    State,
    Watch,
    Watched,
    state_of,
)
from datamodel.catalog.job_kinds import REPLICATE, Step
from datamodel.catalog.regions import Replication
from datamodel.catalog.rows import JobRow
from datamodel.catalog.tables.table_descriptions import TableDescription

_BEAT: Final = "beat/"
"""The prefix of a job's arguments with each region's last heartbeat at the time when it had made its replica."""
_BEATS: Final = 2
"""The region may have stored the next heartbeat already, so it takes two."""


def with_beats(job: JobRow, replication: Replication, settings: Settings) -> JobRow:
    """Return the job, in the same version, with the last heartbeats to the regions that have made new replicas."""
    beats = {
        _BEAT + each.region: beat
        for each in replication.replicas
        if each.status == "CREATING" and (beat := _last_beat(settings, each.region))
    }
    return replace(job, args={**job.args, **beats})


def awaited_regions(job: JobRow, settings: Settings) -> set[str]:
    """Return the regions that have yet to answer the heartbeats for which a job waits."""
    return {
        region
        for name, beat in job.args.items()
        if (region := name.removeprefix(_BEAT)) != name
        and 0 <= _last_beat(settings, region) - int(beat) < _BEATS
    }


def is_too_new(table_id: int, region: str, jobs: Iterable[JobRow], settings: Settings) -> bool:
    """Return whether a region could still lose its CREATING replica of a table unnoticed."""
    return bool(_last_beat(settings, region)) and any(
        job.step == Step.SHARE or region in awaited_regions(job, settings)
        for job in jobs
        if job.table_id == table_id and REPLICATE.matches(job)
    )


def may_copy(
    theirs: Replication | None, ours: Replication, earlier: Settings, settings: Settings
) -> bool:
    """Return whether another region copies all items to this one's new replica, or may be about to.

    A region that has all items and does not copy is believed only after further heartbeats. If it takes this
    replica for filled, this region may have been restored since. If it does not know this replica, it may have been
    restored itself. Either repair brings a new copy.

    Args:
        theirs: The other region's account of the table of that name.
        ours: This region's account.
        earlier: This region's settings when it first got that account.
        settings: Its settings now.
    """
    if theirs is None or theirs.global_id != ours.global_id or theirs.awaits_copy:
        return False
    replica = theirs.replica(ours.region)
    if replica is not None and replica.status in ("CREATING", "DELETING"):
        return True
    if theirs.region not in ours.regions or are_apart(ours, theirs):
        return False
    if replica is None:
        return _may_be_restored(WATCH + theirs.region, Watch, earlier, settings)
    return _may_be_restored(WATCHED + theirs.region, Watched, earlier, settings)


def _may_be_restored(name: str, kind: type[State], earlier: Settings, settings: Settings) -> bool:
    """Return whether the heartbeats in a setting have yet to show that their receiver has lost no time."""
    before, now = state_of(earlier.get(name), kind), state_of(settings.get(name), kind)
    return now.stage != WELL or now.beat < before.beat + _BEATS


def with_copy_ended(table: TableDescription, now_ms: int) -> TableDescription:
    """Return the table, in the same version, as one that serves clients; itself if it awaits no copy."""
    replication = table.replication
    if replication is None or not replication.awaits_copy:
        return table
    ended = replace(table, replication=replace(replication, awaits_copy=False))
    if any(each.status == "CREATING" for each in replication.replicas):
        # Its own copies to those began too early: items that arrive from elsewhere are not sent on.
        return with_new_copies(ended, f"filled:{table.uuid}", now_ms)
    return ended


def _last_beat(settings: Settings, region: str) -> int:
    """Return the last heartbeat that a region has answered; 0 if there is none, or its restore is known already."""
    watch = state_of(settings.get(WATCH + region), Watch)
    return watch.beat if watch.stage == WELL else 0
