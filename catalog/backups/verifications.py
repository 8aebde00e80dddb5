"""The row that keeps the outcome of the latest verification of a backup, or of a table with recovery on."""

from dataclasses import dataclass
from typing import Final

from catalog.json_rows import json_row_kind


@dataclass(frozen=True, slots=True)
class VerificationRow:
    """The result of an admin's last reading of all that a restore would read.

    Attributes:
        subject: Names the backup, cluster backup or archive. A name is never used for another one.
        verified_ms: When the reading ended, in Unix milliseconds.
        problems: What is damaged, missing or unreadable, a sentence each; empty if all was whole.
    """

    subject: str
    verified_ms: int
    problems: tuple[str, ...] = ()
    version: int = 1


VERIFICATION_ROWS: Final = json_row_kind("verification", VerificationRow, lambda row: row.subject)
