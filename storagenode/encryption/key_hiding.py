"""Decides when a disk hides the keys that it has stored readably, or under an older node key.

The engine does the work while the node serves, and keeps its own progress (`Engine.hide_keys`). It is due while the
key file's `hidden` is below the newest generation. An empty disk begins hidden.

The work needs disk space for a while, and two full disks of a partition refuse its writes. So the admin gives one
zone at a time its *turn*, and a node pauses before it comes near its reserve.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Final

from storagenode.encryption.conversion import Conversion
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.engines.engine import Engine

log = logging.getLogger(__name__)

TURN_S: Final = 30.0
"""A turn ends by itself this long after the admin's last call, since the admin passes over a silent node."""
ROOM_BYTES: Final = 1 << 30
ROOM_DIVISOR: Final = 16
"""The work pauses with less than `ROOM_BYTES` above the reserve, or than this fraction of a smaller disk."""
POLL_S: Final = 1.0
"""Seconds between looks at what a due conversion waits for."""


class KeyHiding:
    """The hiding of one disk's keys."""

    def __init__(
        self,
        keys: DiskKeys,
        engine: Engine,
        conversion: Conversion,
        room_bytes: Callable[[], int | None],
        size_bytes: int,
        now: Callable[[], float],
    ) -> None:
        """Create; `run` does the work.

        Args:
            keys: The disk's keys.
            engine: Its engine.
            conversion: Rewrites its values.
            room_bytes: Returns its free space less the reserve; None if that is not known.
            size_bytes: Its size.
            now: Monotonic seconds.
        """
        self._wake = asyncio.Event()
        self._keys, self._engine, self._conversion = keys, engine, conversion
        self._room_bytes, self._now = room_bytes, now
        self._room_bytes_min = min(ROOM_BYTES, size_bytes // ROOM_DIVISOR)
        self._turn_until = -inf
        self._progress = ""

    @property
    def is_due(self) -> bool:
        """Whether there is work. Values come first: their conversion also rewrites the blob files."""
        file = self._keys.file
        return file.hidden < file.converted == file.generation

    @property
    def wants_turn(self) -> bool:
        """Whether the node would work now if its zone had the turn."""
        return self.is_due and not self._lacking_bytes()

    def set_turn(self, *, has_turn: bool) -> None:
        """Note what the admin has just said."""
        self._turn_until = self._now() + TURN_S if has_turn else -inf
        self._wake.set()

    def note(self) -> str:
        """Return the message for operators; empty if nothing is due."""
        return (self._obstacle() or self._progress or "hides its keys") if self.is_due else ""

    def _lacking_bytes(self) -> int:
        room = self._room_bytes()
        return 0 if room is None else max(self._room_bytes_min - room, 0)

    def _obstacle(self) -> str:
        if self._lacking_bytes():
            return (
                "cannot hide its keys until its disk has "
                f"{self._room_bytes_min >> 20} MB free above --disk-reserve"
            )
        return (
            "" if self._now() < self._turn_until else "waits for its zone's turn to hide its keys"
        )

    async def begin_hidden(self) -> None:
        """Have an empty disk hide its keys from the first one on."""
        if self.is_due:
            generation = self._keys.file.generation
            await self._engine.hide_keys(None)
            await self._keys.note_hidden(generation)

    async def run(self) -> None:
        """Hide the keys whenever that is due, until cancelled."""
        keys = self._keys
        while True:
            self._wake.clear()
            if not (self.is_due and self._now() < self._turn_until):
                await self._wake.wait()
                continue
            # The generation is read before the work. If a rotation comes meanwhile, another round follows.
            generation = keys.file.generation
            log.info("begins to hide the keys on this disk", extra={"generation": generation})
            if not keys.file.hidden:
                await self._conversion.wrap_table_values(self._permit)
            await self._engine.hide_keys(self._permit)
            await keys.note_hidden(generation)
            self._progress = ""
            log.info(
                "all keys on this disk are hidden under its newest node key",
                extra={"generation": generation},
            )

    async def _permit(self, progress: str) -> None:
        self._progress = progress
        while self._obstacle():
            self._wake.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(POLL_S):
                    await self._wake.wait()
