"""Arguments of jobs: what one waits for, and how far the deletion of a replica is. Pure."""

from dataclasses import replace
from typing import Final

from catalog.rows import JobRow

_REASON: Final = "waits_for"
CLOSING: Final = "closing"
"""The job has this argument once the replica takes no more writes from clients."""
IS_DROP: Final = "is_drop"
"""The job has this argument if another region has dropped the replica, and no client has called DeleteTable."""


def waiting_reason(job: JobRow) -> str:
    """Return what the job waits for, as a phrase for people; empty if it has noted nothing."""
    return str(job.args.get(_REASON, ""))


def with_waiting_reason(job: JobRow, reason: str) -> JobRow:
    """Return the job's next version, which waits for that; an empty reason says that it waits no longer."""
    args = {name: value for name, value in job.args.items() if name != _REASON}
    if reason:
        args[_REASON] = reason
    return replace(job, args=args, version=job.version + 1)
