"""The exit codes of `quorate backup`, `restore` and `backups verify`, from the admin's answers. Pure.

A code of 0 means that nothing is missing, except what the operator has accepted.
"""

from collections.abc import Iterable, Sequence

from proto import admin_pb2
from runtime.archive.verifications import PASSED, result_of


def backup_exit_code(backup: admin_pb2.ClusterBackup) -> int:
    """Return 1 for a cluster backup that has failed, was deleted or leaves something out."""
    return int(backup.status not in ("CREATING", "AVAILABLE") or is_incomplete(backup.omissions))


def restore_exit_code(restore: admin_pb2.Restore) -> int:
    """Return 1 for a restore, or the plan of one, that has failed or does not bring something back."""
    return int(restore.status == "FAILED" or is_incomplete(restore.omissions))


def verify_exit_code(results: Sequence[admin_pb2.Verified]) -> int:
    """Return 1 if a restore on an empty cluster would fail or lack something, or if nothing was read."""
    return int(result_of(results) != PASSED)


def is_incomplete(omissions: Iterable[admin_pb2.Omission]) -> bool:
    """Whether something is left out that the operator has not accepted."""
    return not all(each.is_accepted for each in omissions)
