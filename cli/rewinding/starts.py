"""The file in which a rewind notes its times before it writes, so that the same command can go on after a crash.

A second run that started afresh would undo what other clients have written since the first start, take an age such
as `10m ago` for another time, and name a time for undoing at which the table was half rewound. The times are all
that it needs: the archive tells which items are done. The file stays when the rewind is finished, since whoever
lost the terminal cannot know that, and runs it again. It is a `Start` as JSON.

Keeping the times in the catalog would save a flag on another machine, but backups and recoveries would need rules
for that row.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec

from cli.base.failures import CommandFailed
from datamodel.items.attribute_values import AttributeValue
from runtime import durable

VERSION: Final = 1


class Start(msgspec.Struct, frozen=True, kw_only=True):
    """The times of a rewind, in Unix milliseconds.

    Attributes:
        typed_to: The text of `--to`.
        typed_until: The text of `--until`, if it was given.
        to_ms: The time that items go back to.
        until_ms: Items that were written after this time are left alone.
        started_ms: When the first run started, which is the time to rewind to in order to undo it.
        is_finished: Whether a run has put all its items back.
        has_ended: Whether a run has come to its end, though perhaps with items left alone or refused.
    """

    version: int = VERSION
    typed_to: str
    typed_until: str | None
    to_ms: int
    until_ms: int
    started_ms: int
    is_finished: bool = False
    has_ended: bool = False

    def has_times_of(self, later: "Start") -> bool:
        """Whether a later run names the same times, in the same words or in others."""
        is_same_to = later.typed_to == self.typed_to or later.to_ms == self.to_ms
        return is_same_to and (
            later.typed_until == self.typed_until or later.until_ms == self.until_ms
        )


class _Versioned(msgspec.Struct):
    version: int


class Starts:
    """The starts of the rewinds of one table and one choice of keys and attribute.

    Its methods raise `CommandFailed`.
    """

    def __init__(
        self,
        environment: Mapping[str, str],
        table_uuid: str,
        partition_keys: Sequence[AttributeValue],
        narrowing: Sequence[str] = (),
    ) -> None:
        """Choose their folder: below `XDG_STATE_HOME`, or else `~/.local/state`."""
        home = environment.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
        keys = sorted(map(msgspec.json.encode, partition_keys))
        keys += map(msgspec.json.encode, narrowing)
        name = sha256(b"\n".join([table_uuid.encode(), *keys])).hexdigest()[:32]
        self._folder = Path(home, "quorate", "rewinds", name)

    def find(self, asked: Start) -> Start | None:
        """Return the latest start that names the same times, if there is one."""
        try:
            paths = sorted(self._folder.iterdir(), reverse=True)
        except (FileNotFoundError, NotADirectoryError):
            return None
        except OSError as error:
            raise CommandFailed(f"the starts of earlier rewinds cannot be read: {error}") from None
        starts = (_read(path) for path in paths if path.suffix == ".json")
        return next((each for each in starts if each.has_times_of(asked)), None)

    def write(self, start: Start) -> None:
        """Store a start durably."""
        try:
            durable.write_file(self._path(start), msgspec.json.encode(start))
        except OSError as error:
            raise CommandFailed(
                f"the rewind cannot be noted: {error}. Set XDG_STATE_HOME to a folder that can be written"
            ) from None

    def forget(self, start: Start) -> None:
        """Remove a start under which nothing was written. If that fails, it does no harm."""
        with suppress(OSError):
            self._path(start).unlink()

    def _path(self, start: Start) -> Path:
        return self._folder / f"{start.started_ms}.json"


def _read(path: Path) -> Start:
    try:
        data = path.read_bytes()
        if msgspec.json.decode(data, type=_Versioned).version == VERSION:
            return msgspec.json.decode(data, type=Start)
        reason = "a newer release has written it"
    except (OSError, ValueError) as error:
        reason = str(error)
    raise CommandFailed(
        f"the start of an earlier rewind cannot be read from {path}: {reason}."
        " Remove the file. To go on with that rewind, name its start with --until"
    )
