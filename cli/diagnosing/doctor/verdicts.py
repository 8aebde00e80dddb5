"""The thresholds of `quorate doctor`, and what a check says. Its parser imports this, so it imports little."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

NAMES_SHOWN_MAX: Final = 10
"""Maximum number of names in one finding. A cluster can have thousands of tables."""

CHECKS: Final = (
    *("health", "processes", "version", "partitions", "zones", "machines", "redundancy"),
    *("sync", "file-system", "free-space", "open-files", "clocks", "round-trips"),
    *("access", "https", "certificates", "encryption"),
    *("store", "backups", "recovery", "deletion-protection", "strong-tables", "limits"),
)
"""The names of all checks, in the order in which they are shown."""


@dataclass(frozen=True, slots=True)
class Thresholds:
    """Where a measurement becomes a finding. Each is the flag of the same name.

    Attributes:
        sync_max_ms: For nine in ten syncs. etcd asks for 10 ms in 99 of 100, but a probe of a second has too few
            syncs for that share, and one hiccup would fail a good disk.
        file_systems: Those that can tell whether a read would wait, and reserve space for the log.
        free_min_percent: Room for compactions, for the garbage in blob files, and for a lost node's replicas.
        open_files_min: What a storage node asks the system for at least. Routers ask for twice that.
        clock_offset_max_ms: The offset that CockroachDB and YugabyteDB allow. No read depends on it here, but a
            restore to a named time is off by as much. NTP does far better, so more means that it does not run.
        round_trip_slack_ms: What a round trip may take beyond `--round-trip-ms`: half of the shortest wait that
            counts on one, the 50 ms for which a replica holds an eventual read.
        backup_age_max_hours: Two days, so that a daily backup may be late, but may not be left out twice.
    """

    sync_max_ms: float = 10.0
    file_systems: tuple[str, ...] = ("ext4", "xfs")
    free_min_percent: int = 20
    open_files_min: int = 8192
    clock_offset_max_ms: float = 500.0
    round_trip_slack_ms: float = 25.0
    backup_age_max_hours: float = 48.0


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that is not as production needs it.

    Attributes:
        process: The name of the process; empty for the whole cluster, or the machine.
        text: What is wrong.
        advice: What to do.
        detail: Names of tables and backups, and the words of other systems. Only this may hold users' text.
    """

    process: str
    text: str
    advice: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Unchecked:
    """A check that could not be made, for one process or, if that is empty, for all."""

    process: str
    reason: str


@dataclass(frozen=True, slots=True)
class Passed:
    """What a check has seen. It counts only if that check yields nothing else."""

    text: str


Verdict = Finding | Unchecked | Passed


def some(names: Sequence[str], separator: str = ", ") -> str:
    """Join the first names, and count the rest."""
    rest = len(names) - NAMES_SHOWN_MAX
    return separator.join(names[:NAMES_SHOWN_MAX]) + (f" and {rest} more" if rest > 0 else "")
