"""`Buckets` without an S3 service: in the folders of a directory, or in memory."""

from collections.abc import AsyncIterable, AsyncIterator, Callable, Sequence
from pathlib import Path

from runtime.objects.directory import DirectoryStore, folder_threads
from runtime.objects.keys import check_key, is_bucket_name
from runtime.objects.memory import MemoryStore
from runtime.objects.store import Bucket, Listed, NoSuchBucket, ObjectStore, StoreRefused


class FolderBuckets:
    """Each folder in a directory is a bucket. Owners are ignored, and a request for a KMS key is refused."""

    def __init__(self, directory: Path, archive: Path | None = None) -> None:
        """Create it. `archive` is the folder of the cluster's own backups, which no bucket may reach."""
        self._directory = directory
        self._archive = archive
        self._threads = folder_threads()

    def open(self, bucket: Bucket) -> ObjectStore:
        """See `Buckets`."""
        if not is_bucket_name(bucket.name):
            return impossible_bucket(bucket.name)
        if bucket.sse_algorithm == "KMS":
            return _Deferred(_refuse_kms_key)
        folder = self._directory / bucket.name
        return DirectoryStore(folder, is_bucket=True, closed=self._archive, threads=self._threads)


class MemoryBuckets:
    """Buckets in memory. No client can create one, so the first write does: an export can then be imported.

    Attributes:
        stores: The buckets that exist, by name.
        makes_buckets: Whether a write creates a missing bucket, rather than raise `NoSuchBucket`.
    """

    def __init__(self) -> None:
        self.stores: dict[str, MemoryStore] = {}
        self.makes_buckets = True

    def make(self, name: str) -> MemoryStore:
        """Return a bucket, created if it is missing."""
        return self.stores.setdefault(name, MemoryStore())

    def open(self, bucket: Bucket) -> ObjectStore:
        """See `Buckets`."""

        def find(is_write: bool) -> ObjectStore:
            if bucket.name not in self.stores and not (is_write and self.makes_buckets):
                raise NoSuchBucket(
                    "The specified bucket does not exist: buckets are in memory, and nothing was written to "
                    f"{bucket.name}. With --buckets DIR, the files in DIR/{bucket.name} are its objects"
                )
            return self.make(bucket.name)

        return _Deferred(find) if is_bucket_name(bucket.name) else impossible_bucket(bucket.name)


def impossible_bucket(name: str) -> ObjectStore:
    """Return the store of a name that no bucket can have: every call raises `NoSuchBucket`."""

    def find(_is_write: bool) -> ObjectStore:
        raise NoSuchBucket(f"The specified bucket does not exist: {name!r} is no name of a bucket")

    return _Deferred(find)


def _refuse_kms_key(_is_write: bool) -> ObjectStore:
    raise StoreRefused(
        "KMS.NotFoundException: a bucket that is a folder has no KMS keys, and its files would be plain. "
        "Leave out S3SseAlgorithm and S3SseKmsKeyId, or start the cluster with --buckets s3"
    )


class _Deferred:
    """An `ObjectStore` that is looked up at each call, by a function that is told whether the call writes."""

    def __init__(self, find: Callable[[bool], ObjectStore]) -> None:
        self._find = find

    async def put(self, key: str, data: bytes) -> None:
        check_key(key)
        await self._find(True).put(key, data)

    async def upload(self, key: str, chunks: AsyncIterable[bytes]) -> str:
        check_key(key)
        return await self._find(True).upload(key, chunks)

    async def get(self, key: str) -> bytes:
        return await self._find(False).get(key)

    async def read(self, key: str, etag: str = "", start: int = 0) -> AsyncIterator[bytes]:
        async for chunk in self._find(False).read(key, etag, start):
            yield chunk

    async def objects(self, prefix: str, after: str = "") -> AsyncIterator[Listed]:
        async for listed in self._find(False).objects(prefix, after):
            yield listed

    async def folders(self, prefix: str) -> list[str]:
        return await self._find(False).folders(prefix)

    async def delete(self, keys: Sequence[str]) -> None:
        await self._find(False).delete(keys)
