"""Object stores on an S3-compatible service, through `obstore`, which is imported by the first call.

The signature covers each request's SHA-256, so the service checks what arrives without the checksum trailers that
many services refuse. Some refusals tell what a bucket needs: another region, a checksum header, single deletes. The
clients adapt to those, and the call is repeated. So is a call whose key was renewed while it was on its way.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from runtime.bulkheads.threads import Threads
from runtime.objects.buckets import impossible_bucket
from runtime.objects.keys import check_key, folder_of, is_bucket_name
from runtime.objects.s3_errors import (
    BeyondEnd,
    ChecksumRequired,
    Forbidden,
    KeyExpired,
    RangeIgnored,
    Unlistable,
    Unsupported,
    Untrusted,
    WrongRegion,
    store_error,
)
from runtime.objects.s3_listing import PAGE_OBJECTS, etag_of, exists, has_keys, level, walk
from runtime.objects.s3_service import (
    OWN,
    RenewedKey,
    S3Key,
    S3Service,
    is_region_name,
    read_service,
)
from runtime.objects.store import (
    Bucket,
    Listed,
    NoSuchObject,
    ObjectChanged,
    ObjectStore,
    StoreError,
    StoreRefused,
    StoreUnavailable,
)
from runtime.trust import are_authorities_chosen

if TYPE_CHECKING:
    from obstore import ObjectMeta
    from obstore.store import S3Store as Client

T = TypeVar("T")

PART_BYTES: Final = 8 << 20
"""Size of the parts of a larger upload. S3 takes up to 10,000 parts."""
PARTS_AT_ONCE: Final = 2
RANGE_BYTES: Final = 4 << 20
"""Size of one chunk of a read. Each is a request of its own, so a slow reader holds no connection."""
CLIENTS_MAX: Final = 16
"""Maximum number of clients whose connections are kept. The oldest is dropped."""
ADAPTED_BUCKETS_MAX: Final = 1000
"""Maximum number of buckets whose adapted settings are remembered. The oldest is forgotten."""
ATTEMPTS_MAX: Final = 4
"""Maximum attempts of a call whose refusals the clients adapt to. It then raises `StoreUnavailable`."""
DELETES_AT_ONCE: Final = 16
"""Maximum concurrent delete requests to a service without DeleteObjects."""
CONNECT_TIMEOUT: Final = timedelta(seconds=5)
REQUEST_TIMEOUT: Final = timedelta(seconds=60)
STREAM_TIMEOUT: Final = timedelta(days=1)
"""Timeout for a whole object from a service that ignores ranges. A silence of `REQUEST_TIMEOUT` ends it too."""
RETRIES_MAX: Final = 3
"""Maximum retries of one request, within `RETRY_TIMEOUT`. Callers handle longer failures."""
RETRY_TIMEOUT: Final = timedelta(seconds=15)
SIGNED_FOR: Final = timedelta(minutes=15)
"""How long a signed URL is valid. It is used at once, but the service's clock may be ahead."""

_LONG_AGO: Final = datetime(2000, 1, 1, tzinfo=UTC)


class S3Buckets:
    """`Buckets` of the service that the variables name. Wrong variables make calls raise `StoreRefused`."""

    def __init__(self, environment: Mapping[str, str], archive: tuple[str, str] = ("", "")) -> None:
        """Create it. `archive` is the bucket and prefix (empty, or ending in `/`) of the cluster's own backups."""
        self._clients = Clients(environment)
        self._archive = archive

    def open(self, bucket: Bucket) -> ObjectStore:
        """See `Buckets`."""
        if not is_bucket_name(bucket.name):
            return impossible_bucket(bucket.name)
        name, prefix = self._archive
        # Some services ignore the case of a bucket's name.
        closed = prefix if bucket.name.lower() == name.lower() else None
        return S3Store(self._clients, bucket, closed=closed, is_bucket=True)


class Adapted(StoreUnavailable):
    """A call was refused, but the next one will be made in another way, or with another key."""


class Attempt(NamedTuple):
    """One try of a call: its client, what the client was made of, and the state of its key at the start."""

    client: "Client"
    bucket: Bucket
    service: S3Service
    renewal_count: int


class Clients:
    """The clients of one service, one for each way that a bucket is named."""

    def __init__(self, environment: Mapping[str, str], key: RenewedKey | None = None) -> None:
        self._environment = dict(environment)
        self._key = key
        self._service: S3Service | None = None
        self._adapted: dict[str, S3Service] = {}
        self._made: dict[tuple[Bucket, S3Service, bool], Client] = {}
        self._making = asyncio.Lock()

    async def begin(self, bucket: Bucket, is_stream: bool = False) -> Attempt:
        """Begin an attempt. Raises `StoreRefused` if the variables, or the files that they name, are wrong."""
        async with self._making:
            if self._service is None:
                self._service = await _in_thread(read_service, self._environment, self._key)
            service = self._adapted.get(bucket.name, self._service)
            made_of = (bucket, service, is_stream)
            if made_of not in self._made:
                try:
                    client = await _in_thread(_new_client, *made_of)
                except StoreRefused:
                    self._read_again()
                    raise
                if len(self._made) >= CLIENTS_MAX:
                    del self._made[next(iter(self._made))]
                self._made[made_of] = client
            count = service.renewed_key.renewal_count if service.renewed_key else 0
            return Attempt(self._made[made_of], bucket, service, count)

    @asynccontextmanager
    async def errors(
        self, attempt: Attempt, path: str, is_delete: bool = False
    ) -> AsyncIterator[None]:
        """Turn the library's exceptions into a `StoreError`. That is `Adapted` if another attempt may succeed."""
        from obstore.exceptions import BaseError

        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            failure = store_error(str(error), attempt.bucket.name, path)
            raise await self._react(attempt, failure, is_delete) from None

    async def _react(self, attempt: Attempt, failure: StoreError, is_delete: bool) -> StoreError:
        """Adapt to a failure; return the error for the caller."""
        key, name = attempt.service.key, attempt.bucket.name
        if isinstance(failure, Untrusted):
            self._read_again()
        if not isinstance(failure, StoreRefused) or isinstance(failure, BeyondEnd | RangeIgnored):
            return failure
        change = await _change_for(attempt, failure, is_delete)
        if change is not None and change(attempt.service) != attempt.service:
            self._adapted[name] = change(self._adapted.get(name, attempt.service))
            if len(self._adapted) > ADAPTED_BUCKETS_MAX:
                del self._adapted[next(iter(self._adapted))]
            return Adapted(str(failure))
        if renewed := attempt.service.renewed_key:
            await _in_thread(renewed.read)
            if renewed.renewal_count != attempt.renewal_count:
                return Adapted(str(failure))
        if not isinstance(failure, KeyExpired):
            return failure
        if isinstance(key, S3Key):
            return StoreRefused(f"{failure}. Those in {OWN}CREDENTIALS_FILE can be renewed")
        return StoreUnavailable(f"{failure}, and are not renewed yet")

    def _read_again(self) -> None:
        """Let the next call read the CA bundle again, which the operator may have repaired."""
        self._service = None
        self._adapted.clear()


_THREADS: Final = Threads("s3", 4, REQUEST_TIMEOUT.total_seconds())


async def _in_thread(work: Callable[..., T], *arguments: object) -> T:
    """Read credentials or certificates, or call one of `s3_probes`. Requests have obstore's own threads."""
    try:
        return await _THREADS.run(work, *arguments)
    except TimeoutError as error:
        raise StoreUnavailable(f"the S3 service's credentials or region: {error}") from None


async def _change_for(
    attempt: Attempt, failure: StoreRefused, is_delete: bool
) -> Callable[[S3Service], S3Service] | None:
    """Return the change of settings that a refusal asks for, if it asks for one."""
    if isinstance(failure, WrongRegion):
        from runtime.objects.s3_probes import ask_region

        region = failure.region or await _in_thread(
            ask_region, attempt.service, attempt.bucket.name, CONNECT_TIMEOUT.total_seconds()
        )
        return partial(S3Service.in_region, region=region) if is_region_name(region) else None
    if is_delete and isinstance(failure, Unsupported | ChecksumRequired):
        return partial(replace, has_bulk_delete=False)
    if isinstance(failure, ChecksumRequired):
        return partial(replace, checksum_algorithm=attempt.service.checksum_algorithm or "sha256")
    return None


def _credential(source: S3Key | RenewedKey) -> dict[str, Any]:
    """Return a key as the library takes it. It asks again for each request if the key says that it has expired."""
    key, expires_at = (source, None) if isinstance(source, S3Key) else (source.read(), _LONG_AGO)
    return {
        "access_key_id": key.key_id,
        "secret_access_key": key.secret,
        "token": key.token,
        "expires_at": expires_at,
    }


def _new_client(bucket: Bucket, service: S3Service, is_stream: bool) -> "Client":
    from obstore.exceptions import BaseError
    from obstore.store import S3Store as Client

    host_url = service.virtual_host_url(bucket.name)
    # The library reads AWS's variables too. What is given here wins over them.
    config: Any = {
        "endpoint": host_url or service.endpoint,
        "aws_endpoint_url_s3": host_url or service.endpoint,
        "region": service.region,
        "virtual_hosted_style_request": host_url is not None,
        "disable_bulk_delete": not service.has_bulk_delete,
    }
    if service.checksum_algorithm:
        config["checksum_algorithm"] = service.checksum_algorithm
    if bucket.sse_algorithm:
        config["server_side_encryption"] = "aws:kms" if bucket.sse_algorithm == "KMS" else "AES256"
    if bucket.sse_key_id:
        config["sse_kms_key_id"] = bucket.sse_key_id
    options: Any = {
        "allow_http": True,
        "connect_timeout": CONNECT_TIMEOUT,
        "timeout": REQUEST_TIMEOUT,
    }
    if is_stream:
        options |= {"timeout": STREAM_TIMEOUT, "read_timeout": REQUEST_TIMEOUT}
    if bucket.owner:
        options["default_headers"] = {"x-amz-expected-bucket-owner": bucket.owner}
    if service.authorities:
        options["root_certificate"] = service.authorities
    if service.loopback_host:
        # Only a proxy of our own replaces that of HTTP_PROXY. This one is never used.
        options |= {"proxy_url": service.endpoint, "proxy_excludes": service.loopback_host}
    # With a provider, the library neither adds AWS_SESSION_TOKEN nor asks the machine for its role.
    provider: Any = service.key and partial(_credential, service.key)
    try:
        return Client(
            bucket.name,
            config=config,
            client_options=options,
            retry_config={"max_retries": RETRIES_MAX, "retry_timeout": RETRY_TIMEOUT},
            credential_provider=provider,
        )
    except (BaseError, ValueError) as error:
        # The library makes no client on a system without CAs, not even for plain HTTP.
        if "No CA certificates" in str(error) and not (
            service.authorities or are_authorities_chosen()
        ):
            import certifi

            trusting = replace(service, authorities=certifi.contents().encode())
            return _new_client(bucket, trusting, is_stream)
        raise StoreRefused(
            f"cannot make a client for s3://{bucket.name}: check the AWS_ variables, the CA bundle, and the "
            "request's owner and key"
        ) from None


class S3Store:
    """An `ObjectStore` in a bucket."""

    def __init__(
        self,
        clients: Clients,
        bucket: Bucket,
        prefix: str = "",
        closed: str | None = None,
        *,
        is_bucket: bool = False,
    ) -> None:
        """Create the store without making a request.

        Args:
            clients: The service's clients.
            bucket: Its owner goes with every request but listings, its encryption with every write.
            prefix: What the bucket's keys have before this store's: empty, or ending in `/`.
            closed: Keys with this prefix are neither listed nor touched.
            is_bucket: Whether it is a user's bucket, where no marker shows that listings work.
        """
        self._clients = clients
        self._bucket = bucket
        self._prefix = prefix
        self._closed = closed
        self._is_bucket = is_bucket

    async def put(self, key: str, data: bytes) -> None:
        """See `ObjectStore`."""
        await self._put(key, data)

    async def _put(self, key: str, data: bytes) -> str:
        path = self._path(key)

        async def put(attempt: Attempt) -> str:
            done = await attempt.client.put_async(
                path,
                data,
                use_multipart=len(data) > PART_BYTES,
                chunk_size=PART_BYTES,
                max_concurrency=PARTS_AT_ONCE,
            )
            return etag_of(done)

        return await self._call(self._bucket, path, put)

    async def upload(self, key: str, chunks: AsyncIterable[bytes]) -> str:
        """See `ObjectStore`. What fits into one part is a single request. Only that is repeated here."""
        path = self._path(key)
        source = aiter(chunks)
        first = bytearray()
        while len(first) <= PART_BYTES:
            chunk = await anext(source, None)
            if chunk is None:
                return await self._put(key, bytes(first))
            first += chunk
        attempt = await self._clients.begin(self._bucket)
        parts = _Parts(first, source)
        sending = asyncio.ensure_future(
            attempt.client.put_async(
                path, parts, chunk_size=PART_BYTES, max_concurrency=PARTS_AT_ONCE
            )
        )
        try:
            await parts.feed(sending)
        except BaseException:
            await parts.abort(sending)
            raise
        async with self._clients.errors(attempt, path):
            return etag_of(await sending)

    async def get(self, key: str) -> bytes:
        """See `ObjectStore`."""
        path = self._path(key)

        async def get(attempt: Attempt) -> bytes:
            data = bytes(await (await attempt.client.get_async(path)).buffer_async())
            if data or await exists(attempt.client, path):  # SeaweedFS reads a folder as nothing
                return data
            raise NoSuchObject(key)

        return await self._call(self._bucket, path, get)

    async def read(self, key: str, etag: str = "", start: int = 0) -> AsyncIterator[bytes]:
        """See `ObjectStore`. An object that is replaced between two chunks raises `ObjectChanged` too."""
        while True:
            try:
                found, chunk = await self._range(key, start)
            except RangeIgnored:
                break
            # Compared here, since not every service honours If-Match.
            etag = etag or etag_of(found)
            if etag != etag_of(found):
                raise ObjectChanged(key)
            start += len(chunk)
            if chunk:
                yield chunk
            if start >= found["size"]:
                return
            if not chunk:
                raise ObjectChanged(key)
        async for chunk in self._stream(key, etag, start):
            yield chunk

    async def _range(self, key: str, start: int) -> tuple["ObjectMeta", bytes]:
        """Read one chunk, which is empty past the object's end. Raises `RangeIgnored` too."""
        path = self._path(key)

        async def get(attempt: Attempt) -> tuple["ObjectMeta", bytes]:
            wanted = (start, start + RANGE_BYTES)
            got = await attempt.client.get_async(path, options={"range": wanted})
            return got.meta, bytes(await got.buffer_async())

        with suppress(BeyondEnd):
            found, chunk = await self._call(self._bucket, path, get)
            if chunk:
                return found, chunk
        return await self._head(key), b""

    async def _head(self, key: str) -> "ObjectMeta":
        path = self._path(key)

        async def head(attempt: Attempt) -> "ObjectMeta":
            try:
                return await attempt.client.head_async(path)
            except FileNotFoundError:
                raise NoSuchObject(key) from None

        return await self._call(self._bucket, path, head)

    async def _stream(self, key: str, etag: str, start: int) -> AsyncIterator[bytes]:
        """Read an object in one request, and drop the bytes before `start`."""
        path = self._path(key)
        attempt = await self._clients.begin(self._bucket, is_stream=True)
        async with self._clients.errors(attempt, path):
            got = await attempt.client.get_async(path)
            # SeaweedFS reads a folder as nothing.
            found = got.meta if got.meta["size"] else await self._head(key)
            if etag not in ("", etag_of(found)):
                raise ObjectChanged(key)
            async for piece in got.stream(RANGE_BYTES):
                data = memoryview(piece)
                for at in range(start, len(data), RANGE_BYTES):
                    yield bytes(data[at : at + RANGE_BYTES])
                start = max(0, start - len(data))

    async def objects(self, prefix: str, after: str = "") -> AsyncIterator[Listed]:
        """See `ObjectStore`. The empty objects by which consoles mark folders are left out."""
        prefix, after = self._prefix + prefix, after and self._prefix + after
        folder = self._folder(prefix)
        failures = 0
        while True:
            attempt = await self._clients.begin(self._for_listings)
            try:
                async with self._clients.errors(attempt, prefix):
                    async for listed in walk(attempt.client, folder, prefix, after, self._closed):
                        after, failures = listed.key, 0
                        yield listed._replace(key=listed.key[len(self._prefix) :])
                    if self._is_bucket and not after:
                        await _check_lists(attempt)
                return
            except Adapted:
                failures += 1
                if failures == ATTEMPTS_MAX:
                    raise
            except (Forbidden, Unlistable) as error:
                if prefix == folder:
                    raise
                raise StoreRefused(
                    f"{error}. A prefix without a final '/' lists all of s3://{self._bucket.name}/{folder}; "
                    f"if it names a folder, give the prefix {prefix + '/'!r}"
                ) from None

    async def folders(self, prefix: str) -> list[str]:
        """See `ObjectStore`."""
        folder = self._folder(self._prefix + prefix)

        async def names(attempt: Attempt) -> list[str]:
            found = await level(attempt.client, folder, folder)
            return [
                path[len(folder) :]
                for path in sorted(key[:-1] for key, each in found.items() if each is None)
                if not self._is_closed(f"{path}/") and await has_keys(attempt.client, path)
            ]

        return await self._call(self._for_listings, folder, names)

    async def delete(self, keys: Sequence[str]) -> None:
        """See `ObjectStore`."""
        paths = [self._path(key) for key in keys]
        for at in range(0, len(paths), PAGE_OBJECTS):
            delete = partial(_delete, paths[at : at + PAGE_OBJECTS])
            await self._call(self._bucket, paths[at], delete, is_delete=True)

    async def _call(
        self,
        bucket: Bucket,
        path: str,
        request: Callable[[Attempt], Awaitable[T]],
        is_delete: bool = False,
    ) -> T:
        """Make a request, and make it again if the clients have adapted to its refusal."""

        async def once() -> T:
            attempt = await self._clients.begin(bucket)
            async with self._clients.errors(attempt, path, is_delete):
                return await request(attempt)

        for _ in range(ATTEMPTS_MAX - 1):
            with suppress(Adapted):
                return await once()
        return await once()

    @property
    def _for_listings(self) -> Bucket:
        # The library would not sign the owner's header of a listing, and AWS refuses such a request.
        return replace(self._bucket, owner="")

    def _is_closed(self, path: str) -> bool:
        return self._closed is not None and path.startswith(self._closed)

    def _path(self, key: str) -> str:
        check_key(self._prefix + key)
        self._folder(self._prefix + key)
        return self._prefix + key

    def _folder(self, path: str) -> str:
        if self._is_closed(path):
            raise StoreRefused(
                f"s3://{self._bucket.name}/{path} belongs to the cluster's own backups"
            )
        return folder_of(path)


async def _check_lists(attempt: Attempt) -> None:
    """Raise `StoreUnavailable` if the service answers listings with errors that the library takes for empty pages.

    The library signs no URL with a query, so this lists the whole bucket, and reads only the answer's start.
    """
    from obstore import sign_async

    from runtime.objects.s3_probes import hides_error

    url = await sign_async(attempt.client, "GET", "", SIGNED_FOR)
    if await _in_thread(hides_error, attempt.service, url, CONNECT_TIMEOUT.total_seconds()):
        raise StoreUnavailable(
            f"the S3 service answers a listing of s3://{attempt.bucket.name} with an error under status 200"
        )


async def _delete(paths: Sequence[str], attempt: Attempt) -> None:
    """Delete objects; raises what the library raises."""
    if attempt.service.has_bulk_delete:
        await attempt.client.delete_async(paths)
        return
    # The library would stop at the first key for which the service answers NoSuchKey.
    for at in range(0, len(paths), DELETES_AT_ONCE):
        some = paths[at : at + DELETES_AT_ONCE]
        results = await asyncio.gather(
            *map(attempt.client.delete_async, some), return_exceptions=True
        )
        for path, result in zip(some, results, strict=True):
            if result and not isinstance(store_error(str(result), "", path), NoSuchObject):
                raise result


class _Parts:
    """Hands chunks to the library one by one.

    The source runs in the caller's task, not in one of the library's. So it is cancelled with the caller, and its
    exceptions stay its own.
    """

    def __init__(self, first: bytearray, source: AsyncIterator[bytes]) -> None:
        self._source = source
        self._queue: asyncio.Queue[bytes | Exception] = asyncio.Queue(1)
        self._queue.put_nowait(bytes(first))
        first.clear()

    def __aiter__(self) -> "_Parts":
        return self

    async def __anext__(self) -> bytes:
        chunk = await self._queue.get()
        if isinstance(chunk, Exception):
            raise chunk
        return chunk

    async def feed(self, sending: asyncio.Future[Any]) -> None:
        """Return when the source has ended, or `sending` has failed."""
        while not sending.done():
            chunk = await anext(self._source, None)
            putting = asyncio.create_task(
                self._queue.put(StopAsyncIteration() if chunk is None else chunk)
            )
            try:
                await asyncio.wait((putting, sending), return_when=asyncio.FIRST_COMPLETED)
            finally:
                putting.cancel()
            if chunk is None:
                return

    async def abort(self, sending: asyncio.Future[Any]) -> None:
        """Make the library delete the parts that it has sent, and wait a short while for that."""
        if self._queue.full():
            self._queue.get_nowait()
        self._queue.put_nowait(EOFError("the upload is given up"))
        try:
            await asyncio.wait((sending,), timeout=CONNECT_TIMEOUT.total_seconds())
        finally:
            if not sending.cancel() and not sending.cancelled():
                sending.exception()
