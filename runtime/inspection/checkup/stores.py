"""Tries the backup store with a small object, in three steps that each process takes at the same time.

Each writes an object and reads it back, then lists the objects of all, and then deletes its own. The listing shows
whether they use the same store, which equal flags do not: each host may have a folder of its own at that path.

The objects lie at the top of the store, outside every cluster's store prefix, where nothing else looks.
"""

import asyncio
from collections.abc import Awaitable
from typing import Final

from runtime.archive.identity import wrong_store
from runtime.inspection.checkup.measurements import Question, StoreTrial
from runtime.objects.markers import WrongStore, markers_in
from runtime.objects.store import ObjectStore, StoreError, StoreUnavailable

PREFIX: Final = "doctor-probe-"
CONTENT: Final = b"`quorate doctor` has written this to try the store. It can be deleted.\n"
ABANDONED_AFTER_S: Final = 3600
"""Age at which a run deletes the objects of one that was interrupted. No run takes that long."""


def new_run(now_s: float, random: bytes) -> str:
    """Return a value for `Question.run`."""
    return f"{int(now_s)}-{random.hex()}"


async def find_marker(store: ObjectStore, place: str, question: Question) -> StoreTrial:
    """Check that the store is the cluster's, if the question names its marker."""

    async def find() -> list[int]:
        if question.marker and question.marker not in await markers_in(store, question.marker):
            raise wrong_store(place, question.marker)
        return []

    return await _tried(find(), question)


async def write_probe(store: ObjectStore, question: Question) -> StoreTrial:
    """Write the process's object, and read it back."""

    async def write() -> list[int]:
        await store.put(_key(question), CONTENT)
        if await store.get(_key(question)) != CONTENT:
            raise StoreUnavailable("an object came back changed")
        return [question.number]

    return await _tried(write(), question)


async def list_probes(store: ObjectStore, question: Question) -> StoreTrial:
    """Find the processes whose objects are in this store."""

    async def find() -> list[int]:
        ends = [each.key.rpartition("-")[2] async for each in store.objects(PREFIX + question.run)]
        return [int(end) for end in ends if end.isdecimal()]

    return await _tried(find(), question)


async def delete_probe(store: ObjectStore, question: Question) -> StoreTrial:
    """Delete the process's object, and those of runs that were interrupted long ago."""

    async def delete() -> list[int]:
        before_s = _began_s(_key(question)) - ABANDONED_AFTER_S
        old = [e.key async for e in store.objects(PREFIX) if 0 < _began_s(e.key) < before_s]
        await store.delete([_key(question), *old])
        return []

    return await _tried(delete(), question)


def _key(question: Question) -> str:
    return f"{PREFIX}{question.run}-{question.number}"


def _began_s(key: str) -> int:
    """Return when the run of an object began; 0 for a key that no run has made."""
    began = key.removeprefix(PREFIX).partition("-")[0]
    return int(began) if began.isdecimal() and "/" not in key else 0


async def _tried(work: Awaitable[list[int]], question: Question) -> StoreTrial:
    try:
        return StoreTrial(numbers=tuple(await asyncio.wait_for(work, question.timeout_s)))
    except TimeoutError:
        return StoreTrial(f"no answer within {question.timeout_s:g} s")
    except StoreError as error:
        return StoreTrial(
            str(error) or type(error).__name__, is_other=isinstance(error, WrongStore)
        )
