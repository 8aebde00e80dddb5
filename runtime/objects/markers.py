"""Tells a store from an empty mount point or a wrong bucket, by an object that it must have: its *marker*.

A share that is not mounted is an ordinary folder. It would take every write, and would seem to have lost every
object. Only a marker's name counts, so a process needs no key and no permission to read it.
"""

from collections.abc import AsyncIterable, AsyncIterator, Callable, Sequence
from typing import Final, Protocol

from runtime.objects.store import Listed, NoSuchFolder, NoSuchObject, ObjectStore, StoreUnavailable

SIGHTINGS_MAX: Final = 10_000
"""Maximum markers whose last sighting is remembered. Beyond it, all are forgotten and looked for again."""


class WrongStore(StoreUnavailable):
    """The store lacks its marker, so it counts as away."""


class Sightings:
    """Looks for markers, and remembers when each was last seen."""

    def __init__(self, now: Callable[[], float], trust_s: float) -> None:
        """Create it. A marker that was seen within the last `trust_s` seconds is not looked for again."""
        self._now, self._trust_s = now, trust_s
        self._seen_at: dict[str, float] = {}

    def was_seen(self, marker: str) -> bool:
        """Whether the last look for a marker has found it."""
        return marker in self._seen_at

    async def shows(self, store: ObjectStore, marker: str, *, afresh: bool = False) -> bool:
        """Whether a store has a marker. With `afresh`, no earlier sighting counts. Raises `StoreError`."""
        began = self._now()
        if not afresh and marker in self._seen_at and began - self._seen_at[marker] < self._trust_s:
            return True
        if marker not in await markers_in(store, marker):
            self._seen_at.pop(marker, None)
            return False
        if len(self._seen_at) >= SIGHTINGS_MAX:
            self._seen_at.clear()
        self._seen_at[marker] = began
        return True


async def markers_in(store: ObjectStore, prefix: str) -> list[str]:
    """Return the keys with a prefix, in order. A folder that does not exist has none. Raises `StoreError`."""
    try:
        return [each.key async for each in store.objects(prefix)]
    except NoSuchFolder:
        return []


class Guard(Protocol):
    """Raises `WrongStore`, or another `StoreError`, unless a store is the right one."""

    async def __call__(self, *, is_write: bool = False, afresh: bool = False) -> None:
        """Check the store for one call. See `Sightings.shows` for `afresh`."""


class GuardedStore:
    """An `ObjectStore` that is away while its `guard` objects.

    A mount can vanish during a call. So the guard is asked before every call, and again after one whose outcome a
    wrong store could have given too: a write, a deletion, a missing object, and the end of a listing.
    """

    def __init__(self, store: ObjectStore, guard: Guard) -> None:
        self._store, self._guard = store, guard

    async def put(self, key: str, data: bytes) -> None:
        """See `ObjectStore`."""
        await self._guard(is_write=True)
        await self._store.put(key, data)
        await self._guard(is_write=True)

    async def upload(self, key: str, chunks: AsyncIterable[bytes]) -> str:
        """See `ObjectStore`."""
        await self._guard(is_write=True)
        etag = await self._store.upload(key, chunks)
        await self._guard(is_write=True)
        return etag

    async def get(self, key: str) -> bytes:
        """See `ObjectStore`."""
        await self._guard()
        try:
            return await self._store.get(key)
        except NoSuchObject:
            await self._guard(afresh=True)
            raise

    async def read(self, key: str, etag: str = "", start: int = 0) -> AsyncIterator[bytes]:
        """See `ObjectStore`."""
        await self._guard()
        try:
            async for chunk in self._store.read(key, etag, start):
                yield chunk
        except NoSuchObject:
            await self._guard(afresh=True)
            raise

    async def objects(self, prefix: str, after: str = "") -> AsyncIterator[Listed]:
        """See `ObjectStore`."""
        await self._guard()
        async for listed in self._store.objects(prefix, after):
            yield listed
        await self._guard(afresh=True)

    async def folders(self, prefix: str) -> list[str]:
        """See `ObjectStore`."""
        await self._guard()
        found = await self._store.folders(prefix)
        await self._guard(afresh=True)
        return found

    async def delete(self, keys: Sequence[str]) -> None:
        """See `ObjectStore`."""
        await self._guard(is_write=True)
        await self._store.delete(keys)
        await self._guard(is_write=True)
