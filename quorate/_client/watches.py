"""Watches a table's changes, and goes on at another router when one fails."""

import asyncio
import random
import threading
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Any, NamedTuple, Self

import grpc
from google.protobuf.json_format import ParseDict

from quorate import errors, shapes
from quorate._client.pipelines import now
from quorate._client.routers import Routers, error_detail
from quorate._client.steps import Pause, pauses
from quorate._client.values import converter, members_of, plain, service_error, typed
from quorate.dynamodb_pb2 import WatchRequest


class Changes(NamedTuple):
    """Stream records with plain values, perhaps none, and the token from which a watch goes on behind them."""

    records: list[shapes.Record]
    resume_token: str


class Watch:
    """An iterator of `Changes`. Entering it waits until it has begun, so that no later write is missed.

    Attributes:
        resume_token: The token of the last `Changes`, or of the beginning.
    """

    def __init__(
        self,
        routers: Routers,
        timeout_s: float,
        find_stream: Callable[[], str],
        partition_keys: Iterable[Any] | None,
        start: str,
        resume_token: str,
    ) -> None:
        if isinstance(partition_keys, str | bytes):
            raise TypeError("partition_keys is a list of values")
        keys = [typed(each) for each in partition_keys or ()]
        if partition_keys is not None and not keys:
            raise ValueError("partition_keys is empty; None watches all keys")
        self.resume_token = resume_token
        self._routers, self._timeout_s, self._find_stream = routers, timeout_s, find_stream
        self._request = ParseDict({"partition_keys": keys, "start": start}, WatchRequest())
        self._closed = threading.Event()
        self._call: Any = None
        self._changes = self._follow()

    def __enter__(self) -> Self:
        if self._call is None:
            next(self._changes, None)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Changes:
        return next(self._changes)

    def close(self) -> None:
        """End the iteration. Any thread may call this."""
        self._closed.set()
        if self._call is not None:
            self._call.cancel()

    def _follow(self) -> Generator[Changes, None, None]:
        request = self._request
        request.stream_arn = self._find_stream()
        waits: Iterator[Pause] = pauses(now() + self._timeout_s)
        for turn in count(random.randrange(len(self._routers.addresses))):
            request.resume_token, has_begun = self.resume_token, False
            try:
                with self._routers.connect(turn) as (stub, metadata):
                    self._call = stub.Watch(request, metadata=metadata)
                    for message in () if self._closed.is_set() else self._call:
                        records = map(converter("Record", plain), map(members_of, message.records))
                        self.resume_token, has_begun = message.resume_token, True
                        yield Changes(list(records), message.resume_token)
                return
            except grpc.RpcError as error:
                if self._closed.is_set():
                    return
                detail = error_detail(error)
                failure = service_error(detail) if detail else errors.NotExecuted(error.details())
                has_expired = has_begun and error.code() is grpc.StatusCode.UNAUTHENTICATED
                if detail is not None and detail.http_status != 503 and not has_expired:
                    raise failure from None
            if has_begun:
                waits = pauses(now() + self._timeout_s)
            if (pause := next(waits, None)) is None:
                raise failure
            if self._closed.wait(pause.seconds):
                return


class AsyncWatch:
    """A `Watch` for asyncio. It must be entered, and has a thread until it is left."""

    def __init__(self, watch: Watch) -> None:
        self._watch = watch
        self._thread: ThreadPoolExecutor | None = None
        self._coming: asyncio.Future[Changes | None] | None = None
        self.resume_token = watch.resume_token

    async def __aenter__(self) -> Self:
        self._thread = ThreadPoolExecutor(1)
        try:
            await anext(self, None)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self._watch.close()
        if self._thread is not None:
            self._thread.shutdown(wait=False)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Changes:
        if self._thread is None:
            raise RuntimeError("a watch needs `async with`")
        if self._coming is None:
            self._coming = asyncio.wrap_future(self._thread.submit(next, self._watch, None))
        # A caller that stops waiting gets these changes the next time.
        changes, self._coming = await asyncio.shield(self._coming), None
        if changes is None:
            raise StopAsyncIteration
        self.resume_token = changes.resume_token
        return changes
