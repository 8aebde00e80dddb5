"""The results that a verification of a backup can have. Admins record them, and commands exit by them. Pure."""

from collections.abc import Sequence
from typing import Final

from proto import admin_pb2

PASSED: Final = "passed"
INCOMPLETE: Final = "incomplete"
FAILED: Final = "failed"
INTERRUPTED: Final = "interrupted"


def result_of(results: Sequence[admin_pb2.Verified]) -> str:
    """Judge a reading that has ended. It is incomplete if a restore would lack something, or nothing was read."""
    if any(each.problems for each in results):
        return FAILED
    is_read = any(each.at_ms or not each.table_name for each in results)
    return PASSED if is_read and not shortcomings(results) else INCOMPLETE


def shortcomings(results: Sequence[admin_pb2.Verified]) -> list[str]:
    """Return what is damaged, and then what a restore would lack, a sentence each."""

    def named(found: admin_pb2.Verified, text: str) -> str:
        return f"{found.table_name}: {text}" if found.table_name else text

    return [
        *(named(each, problem) for each in results for problem in each.problems),
        *(named(each, each.trouble) for each in results if each.trouble),
        *(
            f"{omission.kind} {omission.name}: {omission.reason}"
            for each in results
            for omission in each.omissions
            if not omission.is_accepted
        ),
    ]
