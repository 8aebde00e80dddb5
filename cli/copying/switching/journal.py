"""What a switch notes about its steps, and where a second run of it goes on. Pure.

The notes lie in the replicators' rows at the new side, one for each table. Each is a `Note` as JSON.
"""

from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import Final

import msgspec

from cli.base.failures import CommandFailed

VERSION: Final = 1


class Step(StrEnum):
    """The steps that are noted, in their order.

    BEGUN: the writers may have been stopped, and the replicators ended. The old side is still the written one.
    SWITCHED: the point of no return. The replicators have ended, and the clients may have been told to move.
    MOVED: the clients have been told, and the command that moves them has succeeded.
    DONE: the new side's settings are set or noted as awaited, and the old side is watched, or what failed
        is reported.
    """

    BEGUN = "begun"
    SWITCHED = "switched"
    MOVED = "moved"
    DONE = "done"


class Written(Enum):
    """The side that may be written, as far as this run knows."""

    UNKNOWN = auto()
    OLD = auto()
    NEW = auto()


HOLD: Final = "a switch is unfinished"
"""The note in the row of the way back, at the old side, while no replicator may use it."""
_ORDER: Final = list(Step)


class Note(msgspec.Struct, frozen=True):
    """The last step that a switch has reached.

    Attributes:
        tables: The names, at the new side, of all tables that switch together; sorted.
        has_way_back: Whether the old side is to be followed back into.
        run: A random text that tells the notes of two runs apart.
        awaited_expiries: By table, the attribute of a time to live that the new side refuses for now. Only the
            entry in a table's own row counts.
    """

    step: Step
    tables: list[str]
    has_way_back: bool
    run: str
    version: int = VERSION
    awaited_expiries: dict[str, str] | msgspec.UnsetType = msgspec.UNSET


class _Versioned(msgspec.Struct):
    version: int


def encode(note: Note) -> str:
    """Return a note as its row keeps it."""
    return msgspec.json.encode(note).decode()


def decode(table: str, text: str) -> Note | None:
    """Return the note in a table's row; None for an empty text.

    Raises `CommandFailed` if it is newer or damaged.
    """
    if not text:
        return None
    try:
        if (version := msgspec.json.decode(text, type=_Versioned).version) != VERSION:
            raise CommandFailed(
                f"the switch of {table} was noted in version {version}, and this Quorate reads {VERSION}:"
                " use the release that began it"
            )
        return msgspec.json.decode(text, type=Note)
    except msgspec.MsgspecError as error:
        raise CommandFailed(f"the note about the switch of {table} is damaged: {error}") from None


def awaited_expiry(table: str, text: str) -> str:
    """Return the attribute of the time to live that a table still awaits by its row's note, or an empty text."""
    note = None if text == HOLD else decode(table, text)
    return note.awaited_expiries.get(table, "") if note and note.awaited_expiries else ""


def reached(notes: Mapping[str, Note | None]) -> Note | None:
    """Return how far the switch of these tables has come; None if it has noted nothing.

    A step is noted in one row after the other, and only when it holds for all tables. So the furthest note counts,
    and the first write of SWITCHED switches all tables at once.

    Raises:
        CommandFailed: Some of the tables belong to a switch of other tables.
    """
    found = [note for note in notes.values() if note is not None]
    if not found:
        return None
    tables = sorted(notes)
    # Tables that were switched one by one may be followed back together.
    if len(found) == len(notes) and all(note.step is Step.DONE for note in found):
        return Note(Step.DONE, tables, all(note.has_way_back for note in found), "")
    for name, note in notes.items():
        if note is None or note.tables == tables:
            continue
        if note.step is Step.DONE:
            raise CommandFailed(f"{name} is switched already: name only the tables that are not")
        raise CommandFailed(
            f"a switch of {', '.join(note.tables)} is unfinished: run it again, with exactly these tables"
        )
    return max(found, key=lambda note: _ORDER.index(note.step))
