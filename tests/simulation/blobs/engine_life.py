"""One seed of an engine's life: writers, readers and the real background work, against a dictionary.

The store and the blob files outlive each process. As on a node, what was written since the last checkpoint is
written again after a crash, and a range whose deletion was begun is deleted again.
"""

import asyncio
import errno
import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import count, pairwise
from typing import Any

from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.blobs.formats import is_reference
from storagenode.engines.engine import (
    APPLIED,
    DATA,
    EngineDamage,
    EngineFailure,
    Maintenance,
    Mutation,
    Range,
    View,
    WouldBlock,
    group_key,
)
from tests.simulation.blobs.files import BlobFiles
from tests.simulation.blobs.loop import SimulatedLoop
from tests.simulation.clusters.disk import Store
from tests.simulation.options import Violation
from tests.support.memory_engine import MemoryEngine

KEYS = [DATA + bytes([n]) for n in range(60)]
ALL = (DATA, DATA + b"\xff")
GROUP = 1
MARK = group_key(APPLIED, GROUP)
LIVES = 6
SETTLING_S = 12.0
SETTLING_FILE_S = 1.0
"""The collector gets this for each file, if that is more. It rewrites them one by one, in about half that time."""

_Write = Callable[[list[Mutation]], None]


class _Store(MemoryEngine):
    """The store of one process."""

    def __init__(self, disk: Store) -> None:
        super().__init__()
        self._disk = disk
        for batch in (disk.durable.items(), *(batch for batch, _ in disk.batches)):
            super().write(list(batch))

    def write(self, mutations: Iterable[Mutation], *, sync: bool = False) -> None:
        self._disk.batches.append((list(mutations), sync))
        super().write(self._disk.batches[-1][0])

    def make_durable(self) -> None:
        self._disk.settle(self._disk.written)

    def segments(self, start: bytes, end: bytes) -> list[Range]:
        cuts = [start, *(key for key in KEYS[::7] if start < key < end), end]
        return list(pairwise(cuts))


class Life:
    """One seed."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.stats: Counter[str] = Counter()
        self._disk = Store()
        self._is_full = False
        self._files = BlobFiles(lambda: self._is_full)
        self._model: dict[bytes, bytes] = {}
        self._log: list[list[Mutation]] = []
        self._checkpointed: dict[bytes, bytes] = {}
        self._partitions = [ALL]
        self._deleting: Range | None = None
        self._life = 0
        self._index = 0
        self._written_at: dict[bytes, int] = {}  # the index, by value

    def play(self) -> None:
        for self._life in range(LIVES):
            self._run(self._busy)
            self.stats["crashes"] += 1
            if self.rng.random() < 0.7:
                self._disk.crash(self.rng)
                self._files.crash(self.rng)
        self._is_full = self._files.fails_sync = False
        self._run(self._settle)

    def _run(self, life: Callable[[], Any]) -> None:
        async def process() -> None:
            self._engine = engine = BlobEngine(
                _Store(self._disk),
                self._files,
                count().__next__,  # every slice is over at once
                large_bytes=100,
                queued_bytes_max=self.rng.choice((500, 5_000)),
            )
            self._check_mark()
            self._check_whole()
            for batch in self._log:
                self._apply(batch)
            node = Maintenance(lambda: self._partitions, lambda *_: [GROUP])
            tasks = [asyncio.create_task(each) for each in engine.maintenance(node)]
            tasks += [asyncio.create_task(each) for each in life()]
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            figures = engine.blob_figures()
            self.stats.update(moved_bytes=figures.moved_bytes, collected=figures.collected_files)
            for task in done:
                with _failed_sync():
                    task.result()

        loop = SimulatedLoop(self.rng)
        try:
            loop.run_until_complete(process())
        except EngineFailure as error:
            raise Violation("damage", f"life {self._life}: {error}") from error
        finally:
            loop.close()

    # --- what happens in a life ---

    def _busy(self) -> list[Any]:
        end = asyncio.sleep(self.rng.uniform(0.3, 4.0))
        return [end, self._write(), self._read(), self._hold_views(), self._operate()]

    async def _write(self) -> None:
        rng = self.rng
        rate = rng.choice((2, 20, 80))
        while True:
            await asyncio.sleep(rng.expovariate(rate))
            self._write_next(self._batch(rng.choices(KEYS, k=rng.randint(1, 6))))

    def _write_next(self, batch: list[Mutation], write: _Write | None = None) -> None:
        self._index += 1
        self._written_at |= {value: self._index for _, value in batch if value}
        self._apply(batch, write)
        self._note(batch)

    def _apply(self, batch: list[Mutation], write: _Write | None = None) -> None:
        if write is None:
            write = self._engine.write if self.rng.random() < 0.05 else self._engine.write_behind
        write([*batch, (MARK, b"%d" % self._index)])

    def _batch(self, keys: list[bytes]) -> list[Mutation]:
        sizes = (None, 5, 18, 40, 90, 90)
        return [
            (key, size and b"v" + self.rng.randbytes(size - 1))
            for key in keys
            for size in [self.rng.choice(sizes)]
            if not self._is_deleting(key)
        ]

    def _note(self, batch: list[Mutation]) -> None:
        self._log.append(batch)
        for key, value in batch:
            if value is None:
                self._model.pop(key, None)
            else:
                self._model[key] = value

    async def _operate(self) -> None:
        rng = self.rng
        while True:
            if self._deleting is not None:
                await self._delete(*self._deleting)
                await asyncio.sleep(rng.expovariate(2))
                await self._checkpoint()
                self._deleting = None
                self.stats["ranges deleted"] += 1
            await asyncio.sleep(rng.expovariate(3))
            draw = rng.random()
            if draw < 0.3:
                with _failed_sync():  # a process does not end at once
                    await self._checkpoint()
            elif draw < 0.33:
                self._files.fails_sync = True
            elif draw < 0.4:
                self._is_full = not self._is_full and rng.random() < 0.5
            elif draw < 0.55:
                cuts = [ALL[0], *sorted(rng.sample(KEYS, rng.randrange(3))), ALL[1]]
                self._partitions = list(pairwise(cuts))
            elif draw < 0.65:
                self._begin_deletion(rng.choice(self._partitions))
            elif draw < 0.9:
                await self._write_bulk()
            else:
                await self._cancel_drain()

    def _begin_deletion(self, partition: Range) -> None:
        self._deleting = partition
        self._log = [[m for m in each if not self._is_deleting(m[0])] for each in self._log]
        self._checkpointed = self._outside_deletion(self._checkpointed)
        self._model = self._outside_deletion(self._model)

    async def _cancel_drain(self) -> None:
        """Cancel a drain at any of its steps, as a stop does before it takes its checkpoint."""
        with _failed_sync(), suppress(TimeoutError):
            async with asyncio.timeout(self.rng.expovariate(15)):
                await self._engine.drain()

    async def _delete(self, start: bytes, end: bytes) -> None:
        """Delete a range, at times as two neighbours."""
        cuts = [start, *(key for key in self.rng.sample(KEYS, 1) if start < key < end), end]
        await asyncio.gather(*(self._engine.delete_range(*each, 3) for each in pairwise(cuts)))

    async def _write_bulk(self) -> None:
        batch = self._batch(sorted(self.rng.sample(KEYS, 15)))
        self._note(batch)
        await self._engine.write_bulk(batch)

    async def _checkpoint(self) -> None:
        logged, model = len(self._log), dict(self._model)
        await self._engine.drain()
        self._engine.make_durable()
        self._log, self._checkpointed = self._log[logged:], model

    def _outside_deletion(self, state: dict[bytes, bytes]) -> dict[bytes, bytes]:
        return {key: value for key, value in state.items() if not self._is_deleting(key)}

    def _is_deleting(self, key: bytes) -> bool:
        return self._deleting is not None and self._deleting[0] <= key < self._deleting[1]

    # --- checks ---

    def _check_mark(self) -> None:
        """After a crash, the engine holds no value that is newer than its record of what was applied."""
        held = int(self._engine.get(MARK) or 0)
        for key, value in self._engine.iterate(*ALL):
            if self._written_at.get(value, 0) > held:
                raise Violation("ahead", f"{key!r} is of {self._written_at[value]}, not {held}")

    def _check_whole(self) -> None:
        """Even before the replay, each key reads as it did at the last checkpoint, or after a later write."""
        logged = {mutation for batch in self._log for mutation in batch}
        for key in KEYS:
            value = self._engine.get(key)
            is_known = value == self._checkpointed.get(key) or (key, value) in logged
            if not is_known and not self._is_deleting(key):
                raise Violation("lost-write", f"{key!r} is {value!r} after a crash")

    async def _read(self) -> None:
        while True:
            self._check(self._engine, self._model, self._deleting)
            await asyncio.sleep(self.rng.expovariate(6))

    async def _hold_views(self) -> None:
        while True:
            model, deleting = dict(self._model), self._deleting
            if self.rng.random() < 0.5:
                with closing(self._engine.snapshot()) as snapshot:
                    await asyncio.sleep(self.rng.expovariate(1.5))
                    self._check(snapshot, model, deleting)
            else:
                with closing(self._engine.iterate(*ALL)) as cursor:
                    await asyncio.sleep(self.rng.expovariate(1.5))
                    _compare("a cursor", dict(cursor), model, deleting)

    def _check(self, view: View, model: dict[bytes, bytes], deleting: Range | None) -> None:
        _compare("iterate", dict(view.iterate(*ALL)), model, deleting)
        backwards = [pair for pair in view.walk(*ALL, reverse=True) if pair[1] is not None]
        _compare("walk", dict(backwards), model, deleting)
        sizes = {key: len(value) for key, value in model.items()}
        _compare("sizes", {k: n for k, n in view.sizes(*ALL) if n is not None}, sizes, deleting)
        key = self.rng.choice(KEYS)
        with suppress(WouldBlock):
            value = view.get(key) if self.rng.random() < 0.5 else view.get_cached(key)
            _compare("get", {key: value}, {key: model.get(key)}, deleting)

    def _settle(self) -> list[Any]:
        async def settle() -> None:
            if self._deleting is not None:
                await self._delete(*self._deleting)
                self._deleting = None
            await asyncio.sleep(max(SETTLING_S, SETTLING_FILE_S * len(self._files.files)))
            self._check(self._engine, self._model, None)
            self._engine.check_files()
            await self._checkpoint()
            used = sum(is_reference(value) for value in self._disk.durable.values())
            self.stats["references at the end"] += used
            if len(self._files.files) != self._engine.blob_figures().files:
                raise Violation("leak", f"files {sorted(self._files.files)} are on disk")
            await self._engine.delete_range(*ALL, 3)
            await asyncio.sleep(SETTLING_S / 4)
            await self._checkpoint()
            if self._files.files or self._disk.durable.keys() - {MARK}:
                raise Violation("leak", f"{sorted(self._files.files)}, {self._disk.durable}")

        return [settle()]


@contextmanager
def _failed_sync() -> Iterator[None]:
    """Pass over the failure of a sync, which must not be taken for damage."""
    try:
        yield
    except EngineFailure as error:
        if isinstance(error, EngineDamage) or getattr(error.__cause__, "errno", 0) != errno.EIO:
            raise


def _compare(
    what: str, found: dict[bytes, Any], model: dict[bytes, Any], skip: Range | None
) -> None:
    for key in sorted(found.keys() | model.keys()):
        if found.get(key) != model.get(key) and not (skip and skip[0] <= key < skip[1]):
            raise Violation("wrong-value", f"{what}: {key!r} is {found.get(key)!r}")
