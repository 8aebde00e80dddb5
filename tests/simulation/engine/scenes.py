"""Directed lives, for bugs that show only if a process dies just behind one kind of write.

Such a life does nothing else, and has no background work, whose flushes would hide a missing sync.
"""

import random
from collections.abc import Iterator
from itertools import count

from storagenode.encryption.cipher import DiskCipher
from tests.simulation.engine import disk, lives
from tests.simulation.engine.model import KEYS
from tests.simulation.engine.workload import Life
from tests.support.old_forms import ReadableKeysCipher

LIVES = 16
"""They are short, and only some end in a power cut."""


def direct(script: str) -> None:
    """Make all lives of this process follow a script, which is the name of a method of `Scene`."""
    Scene.script = script
    lives.Life, lives.LIVES, lives.ciphers = Scene, LIVES, _ciphers
    disk.TWO_LOGS_SHARE = 1.0


def _ciphers(rng: random.Random, number: int) -> Iterator[DiskCipher]:
    key = rng.randbytes(32)
    for life in range(number):
        cipher = ReadableKeysCipher() if (life, Scene.script) == (0, "convert") else DiskCipher()
        cipher.set_keys([key], {}, {}, rng.randbytes)
        cipher.allows_plain = False
        yield cipher


class Scene(Life):
    """Opens the engine and checks it, writes without a sync, follows the script, and dies."""

    script = ""

    async def run(self) -> None:
        rng = self.chance("run")
        await self._begin(rng)
        for _ in range(10):
            await self._commit([(key, rng.randbytes(8)) for key in rng.sample(KEYS, 4)], "plain")
        if self._is_killed:
            await getattr(self, self.script)()
            disk.kill(self._history)
        self._engine.close()

    async def leave_unsynced(self) -> None:
        pass

    async def write_with_sync(self) -> None:
        if len(self._history.batches) % 2 == 0:  # an odd batch would take `write_durably`
            await self._commit([], "plain")
        await self._commit([], "synced")

    async def make_durable(self) -> None:
        self._engine.make_durable()
        self._history.record("promise", self._history.safe)

    async def convert(self) -> None:
        steps = count()

        async def permit(_: str) -> None:
            if next(steps) == 3:
                disk.kill(self._history)

        if self._hides_keys:
            await self._engine.hide_keys(permit)
            self._history.record("hidden")
