"""The interface of an object store, and what each call promises.

A key is a path of names with `/` between them. An object is written whole or not at all, is durable when the call
returns, and is seen by every later read and listing.
"""

from collections.abc import AsyncIterable, AsyncIterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol


class StoreError(Exception):
    """A call failed. The text says why, and holds no credentials."""


class StoreUnavailable(StoreError):
    """The store does not answer, or is full. A write may have taken effect. Trying again may help."""


class NoSuchFolder(StoreUnavailable):
    """The store's own folder does not exist, as when its disk is not mounted."""


class StoreRefused(StoreError):
    """The store does not allow it: wrong credentials, missing rights, or a key that it cannot hold."""


class NoSuchBucket(StoreError):
    """The bucket does not exist."""


class NoSuchObject(StoreError):
    """No object has the key."""


class ObjectChanged(StoreError):
    """The object is no longer the one that was listed."""


class Listed(NamedTuple):
    """An object in a listing. Its `etag` changes whenever it is written with other content."""

    key: str
    size_bytes: int
    etag: str


class ObjectStore(Protocol):
    """One bucket, or a folder of one. Every call may raise a `StoreError`, and none blocks the loop."""

    async def put(self, key: str, data: bytes) -> None:
        """Write an object, over an earlier one."""

    async def upload(self, key: str, chunks: AsyncIterable[bytes]) -> str:
        """Write an object of any size in parts, with bounded memory; returns its ETag, without quotes."""

    async def get(self, key: str) -> bytes:
        """Read a whole object. Raises `NoSuchObject`."""

    def read(self, key: str, etag: str = "", start: int = 0) -> AsyncIterator[bytes]:
        """Read an object from byte `start` on, in chunks of a few megabytes at most.

        Raises:
            NoSuchObject: There is none.
            ObjectChanged: It does not have the `etag` that its listing had.
        """

    def objects(self, prefix: str, after: str = "") -> AsyncIterator[Listed]:
        """List the objects whose keys begin with `prefix` as a text and are above `after`, in the order of keys.

        Callers act on what is absent, so a listing that cannot be completed raises instead of ending.
        """

    async def folders(self, prefix: str) -> list[str]:
        """List, in order, the names of the folders directly below `prefix` (empty, or ending in `/`)."""

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete objects. Those that are not there are no error."""


@dataclass(frozen=True, slots=True)
class Bucket:
    """A bucket as a client's request names it. Empty members were not in the request, and are not sent on.

    Attributes:
        name: The bucket's name.
        owner: The account that must own it.
        sse_algorithm: How the store shall encrypt what is written: AES256 or KMS.
        sse_key_id: The key for KMS.
    """

    name: str
    owner: str = ""
    sse_algorithm: str = ""
    sse_key_id: str = ""


class Buckets(Protocol):
    """The buckets that exports, imports and bulk puts may name."""

    def open(self, bucket: Bucket) -> ObjectStore:
        """Return a bucket without asking for it. If it does not exist, its calls raise `NoSuchBucket`.

        The cluster's own archive cannot be reached this way: calls on its keys raise `StoreRefused`.
        """
