"""What a cluster backup lacks, and what a restore does not bring back."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

TABLE: Final = "table"
OMISSIONS_KEPT: Final = 100
"""Maximum omissions that a row of the catalog lists. Every process holds the row in memory; the rest is counted."""

NOT_READY: Final = "it was not ready when the backup began"
DELETED: Final = "it was deleted while the backup was made"
NAMESAKE: Final = "this cluster has another of that name, which stays"
MORE: Final = "more"
"""The kind of the omission that counts those beyond `OMISSIONS_KEPT`."""

# A backup's row without `omissions` names its tables in these sentences. Manifests in the store keep such rows.
_NOTES: Final = {
    NOT_READY: "These tables were not ready when the backup began, and are not in it: ",
    DELETED: "These tables were deleted while the backup was made, and are not in it: ",
}
_LOCKED: Final = " (its KMS key cannot be used)"
_COUNTED: Final = re.compile(r" and (\d+) more$")


@dataclass(frozen=True, slots=True)
class Omission:
    """One thing that is left out. The names of the fields are stored.

    Attributes:
        kind: What it is, such as `TABLE`.
        name: Its name; empty for all of that kind.
        reason: Why it is left out, for people.
        is_accepted: Whether the operator has asked for that, or nothing of use is lost. If not, the command fails.
        table_id: The id of a table that a backup leaves out; 0 if it is not known.
    """

    kind: str
    name: str
    reason: str
    is_accepted: bool = False
    table_id: int = 0

    @property
    def text(self) -> str:
        """What is left out and why, for people."""
        return f"{self.kind} {self.name}".rstrip() + f": {self.reason}"


def kept(omissions: Iterable[Omission]) -> tuple[Omission, ...]:
    """Return the omissions in a form that fits a row. Those that make a command fail come first."""
    ordered = sorted(dict.fromkeys(omissions), key=lambda each: each.is_accepted)
    if rest := ordered[OMISSIONS_KEPT:]:
        reason = f"{len(rest)} further omissions are not listed"
        return *ordered[:OMISSIONS_KEPT], Omission(MORE, "", reason, rest[0].is_accepted)
    return tuple(ordered)


def omissions_in_notes(notes: Iterable[str]) -> Iterator[Omission]:
    """Yield the tables that the notes of a backup's row name."""
    for note in notes:
        for reason, beginning in _NOTES.items():
            if note.startswith(beginning):
                yield from _listed(note.removeprefix(beginning).removesuffix("."), reason)


def _listed(names: str, reason: str) -> Iterator[Omission]:
    for name in _COUNTED.sub("", names).split(", "):
        why = _LOCKED.strip(" ()") if name.endswith(_LOCKED) else reason
        yield Omission(TABLE, name.removesuffix(_LOCKED), why)
    if counted := _COUNTED.search(names):
        yield Omission(MORE, "", f"{counted[1]} further tables are not listed")
