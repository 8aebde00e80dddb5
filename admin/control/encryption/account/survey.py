"""Reads under which keys the objects of the backup store lie, in the folders of all clusters."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable
from contextlib import aclosing, suppress
from hashlib import blake2b
from typing import Final, NamedTuple

from zlib_ng.zlib_ng import crc32

from admin.control.cluster_backups.stored import AccessCopy, ClusterManifest
from admin.control.encryption.account.evidence import StoreContents
from admin.control.encryption.landmarks import Landmark, Lookout
from catalog.kms.rows import KmsKey, master_key_ids
from runtime.archive.formats import Damaged, NewerArchive
from runtime.archive.listing import read_object, store_prefixes
from runtime.encryption.needs import sealed_under
from runtime.encryption.objects import EncryptedStore, KeyMissing
from runtime.objects.store import (
    Listed,
    NoSuchObject,
    ObjectChanged,
    ObjectStore,
    StoreRefused,
    StoreUnavailable,
)

READS_AT_ONCE: Final = 8
"""Concurrent reads of objects. Most read only a header, so their time is the store's latency, which overlaps."""
RUN_OBJECTS: Final = 64
"""The mean length of a run. The cache takes about 300 bytes for each, so 5 MB for a million objects."""

_FOLDERS_OF_A_CLUSTER: Final = frozenset(
    {"archives", "backups", "clusters", "erasures", "kms", "tables"}
)


class _Keys(NamedTuple):
    """The keys that a run of objects needs (see `StoreContents` for `outer` and `inner`).

    The result may be cached if it `is_final`: no object has vanished, or needed a master key that is missing.
    """

    outer: frozenset[str]
    inner: frozenset[str]
    is_final: bool = True


async def cluster_prefixes(store: ObjectStore) -> list[str]:
    """Return the folders of the store that hold a cluster's backups. Exports, for example, may lie beside them."""
    return [
        prefix
        for prefix in await store_prefixes(store)
        if not _FOLDERS_OF_A_CLUSTER.isdisjoint(await store.folders(f"{prefix}/"))
    ]


class StoreSurvey:
    """One admin's passes over the store.

    Every pass lists all objects, but reads only those that it has not read before. To remember that in little
    memory, it cuts the listing into runs, at keys that are chosen by their hash, and caches the keys of each run
    under a digest of its names and ETags. An object that is added, replaced or deleted changes only its own run.

    Attributes:
        count: How many objects the last pass has examined.
    """

    def __init__(self, store: EncryptedStore, landmarks: Callable[[], list[Landmark]]) -> None:
        self.count = 0
        self._store, self._landmarks = store, landmarks
        self._cache: dict[bytes, _Keys] = {}
        self._passing = asyncio.Lock()
        self._turns = asyncio.Semaphore(READS_AT_ONCE)

    async def contents(self) -> StoreContents:
        """Make a whole pass. Raises `StoreError`. What a cancelled pass has read stays in the cache."""
        async with self._passing:
            self.count = 0
            lookout, used = Lookout(self._store, self._landmarks), set()
            outer: defaultdict[str, set[str]] = defaultdict(set)
            inner: defaultdict[str, set[str]] = defaultdict(set)
            found = await cluster_prefixes(self._store)
            for prefix in found:
                async for run in self._runs(prefix, lookout):
                    digest = blake2b(repr(run).encode(), digest_size=16).digest()
                    keys = self._cache.get(digest) or await self._read_run(run, lookout)
                    if keys.is_final:
                        self._cache[digest] = keys
                        used.add(digest)
                    outer[_place(run[0].key)] |= keys.outer
                    inner[_place(run[0].key)] |= keys.inner
                    self.count += len(run)
            if lookout.first_keys:
                await lookout.check_is_there()
            if await cluster_prefixes(self._store) != found:
                raise StoreUnavailable("folders of clusters came or went while it was read")
            self._cache = {digest: self._cache[digest] for digest in used}
            return StoreContents(found, dict(outer), dict(inner), lookout.first_keys)

    async def store_prefixes(self) -> list[str]:
        """Return the folders of all clusters. Raises `StoreError`."""
        return await cluster_prefixes(self._store)

    async def master_keys_of(self, prefix: str) -> set[str]:
        """Return the keys that the first objects in each folder of a cluster need. Raises `StoreError`.

        A rotation rewrites all of them, so they show the cluster's present master key.
        """
        keys: set[str] = set()
        for folder in await self._store.folders(f"{prefix}/"):
            run = []
            async with aclosing(self._listed(f"{prefix}/{folder}/")) as listing:
                async for listed in listing:
                    run.append(listed)
                    if len(run) == RUN_OBJECTS:
                        break
            found = await self._read_run(run, Lookout(self._store, list))
            keys |= found.outer | found.inner
        return keys

    async def _listed(self, prefix: str) -> AsyncGenerator[Listed, None]:
        async for listed in self._store.objects(prefix):
            yield listed

    async def _runs(self, prefix: str, lookout: Lookout) -> AsyncIterator[list[Listed]]:
        run: list[Listed] = []
        async for listed in self._store.objects(f"{prefix}/"):
            lookout.note(listed.key)
            is_cut = crc32(listed.key.encode()) % RUN_OBJECTS == 0
            if run and (is_cut or _place(listed.key) != _place(run[0].key)):
                yield run
                run = []
            run.append(listed)
        if run:
            yield run

    async def _read_run(self, run: list[Listed], lookout: Lookout) -> _Keys:
        reads = (self._read(each.key, lookout) for each in run)
        found = []
        for outcome in await asyncio.gather(*reads, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
            found.append(outcome)
        return _Keys(
            frozenset().union(*(each.outer for each in found)),
            frozenset().union(*(each.inner for each in found)),
            all(each.is_final for each in found),
        )

    async def _read(self, key: str, lookout: Lookout) -> _Keys:
        outer: frozenset[str] = frozenset()
        try:
            async with self._turns:
                outer = await self._store.needed_keys(key)
                return _Keys(outer, frozenset(await self._inner_keys(key)))
        except (NoSuchObject, ObjectChanged):
            await lookout.check_is_there()
        except KeyMissing:
            pass  # nobody here can restore it, and `outer` has the key that it asks for first
        return _Keys(outer, frozenset(), is_final=False)

    async def _inner_keys(self, key: str) -> Iterable[str]:
        """Return the master keys of the secrets that an object holds, or that its cluster backup holds."""
        folder = key.split("/")[2]
        with suppress(Damaged):  # nothing restores from it
            try:
                if folder == "kms":
                    return master_key_ids([await read_object(self._store, key, KmsKey)])
                if folder == "access":
                    keyring = (await read_object(self._store, key, AccessCopy)).identities.keyring
                    return [] if keyring is None else [keyring.master_key_id]
                if folder == "clusters" and key.endswith("/manifest"):
                    return sealed_under((await read_object(self._store, key, ClusterManifest)).row)
            except NewerArchive as error:
                raise StoreRefused(str(error)) from None
        return ()


def _place(key: str) -> str:
    """Return the place of an object (`StoreContents`)."""
    names = key.split("/")
    return "/".join(names[: {"tables": 5, "backups": 4, "clusters": 4, "kms": 4}.get(names[2], 3)])
