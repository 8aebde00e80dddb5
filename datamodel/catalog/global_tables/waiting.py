"""What a job that deletes a replica notes while it waits for other regions, and what ends the waiting. Pure.

No timeout ends it, because the replica may hold acknowledged writes that no other region has. Only an operator can
abandon a region. Both notes are arguments of the job.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from datamodel.catalog.rows import JobRow

_REASON: Final = "waits_for"
_ABANDONED: Final = "abandoned"
CLOSING: Final = "closing"
"""The job has this argument once the replica takes no more writes from clients."""
HAS_LEFT: Final = "has_left"
"""The job has this argument once the other regions have the replica's last changes, and know that it goes."""


def waiting_reason(job: JobRow) -> str:
    """Return what the job waits for, as a phrase for people; empty if it has noted nothing."""
    return str(job.args.get(_REASON, ""))


def with_waiting_reason(job: JobRow, reason: str) -> JobRow:
    """Return the job's next version, which waits for that; an empty reason says that it waits no longer."""
    args = {name: value for name, value in job.args.items() if name != _REASON}
    if reason:
        args[_REASON] = reason
    return replace(job, args=args, version=job.version + 1)


def abandoned_regions(job: JobRow) -> frozenset[str]:
    """Return the regions that an operator has abandoned, for which the job no longer waits."""
    return frozenset(str(job.args.get(_ABANDONED, "")).split())


def with_abandoned(job: JobRow, regions: Iterable[str]) -> JobRow:
    """Return the job with these regions abandoned too, in the same version."""
    names = " ".join(sorted(abandoned_regions(job).union(regions)))
    return replace(job, args={**job.args, _ABANDONED: names})
