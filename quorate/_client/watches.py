"""A table's changes as an iterator, with and without asyncio. A watch holds its position; `followers.py` reads."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Future
from copy import copy
from typing import Any, NamedTuple, Self

from google.protobuf.json_format import Parse

from quorate import shapes
from quorate._client.followers import End, Follower, News
from quorate._client.steps import Steps, find_stream
from quorate._client.transports import Owner, Transport
from quorate._client.values import converter, members_of, plain, to_json, typed
from quorate.dynamodb_pb2 import WatchRequest


class Changes(NamedTuple):
    """Stream records with plain values, perhaps none, and the token from which a watch goes on behind them."""

    records: list[shapes.Record]
    resume_token: str


def watch_request(
    table: str, partition_keys: Iterable[Any] | None, start: str, resume_token: str
) -> WatchRequest:
    """Return the request of a watch of a table, or of a stream's ARN. Raises `TypeError` or `ValueError`."""
    if isinstance(partition_keys, str | bytes):
        raise TypeError("partition_keys is a list of values")
    keys = [typed(each) for each in partition_keys or ()]
    if partition_keys is not None and not keys:
        raise ValueError("partition_keys is empty; None watches all keys")
    members = {"partition_keys": keys, "start": start, "resume_token": resume_token}
    members["stream_arn" if "/stream/" in table else "table_name"] = table
    return Parse(to_json(members), WatchRequest())


class BaseWatch:
    """What both watches have. After an error, or a wait that was given up, the next read goes on where it was.

    Attributes:
        resume_token: The token of the last `Changes`, or of the beginning.
    """

    def __init__(
        self,
        owner: Owner,
        run: Callable[[Steps], Any],
        request: WatchRequest,
        timeout_s: float,
    ) -> None:
        self._owner, self._run, self._timeout_s = owner, run, timeout_s
        self._request = request
        self.resume_token = request.resume_token
        self._closings: int | None = None  # the owner's, at the first read
        self._has_begun = self._is_closed = False
        self._reader: tuple[Transport, Follower] | None = None
        self._coming: Future[News] | None = None

    def close(self) -> None:
        """End the iteration. Any thread may call this."""
        self._is_closed = True
        if (reader := self._reader) is not None and reader[0].is_usable():
            with reader[0].lock:
                reader[1].stop()

    def _is_over(self) -> bool:
        if self._closings is None:
            self._closings = self._owner.closings
        return self._is_closed or self._closings != self._owner.closings

    @property
    def _lacks_stream(self) -> bool:
        """A token names its own stream. The table may have a newer one by now, or be gone."""
        return not (self._request.stream_arn or self.resume_token)

    def _find_stream(self) -> Steps:
        self._request.stream_arn = yield from find_stream(self._request.table_name, self._timeout_s)

    def _ask(self, transport: Transport) -> Future[News]:
        """Return the future of the next news, which stays the same until they are taken."""
        if self._reader is None or self._reader[0] is not transport:
            self._request.resume_token, self._coming = self.resume_token, None
            self._reader = transport, transport.follow(copy(self._request), self._timeout_s, self)
        if self._coming is None:
            self._coming = self._reader[1].ask()
        if self._is_over():  # another thread has closed it, and may not have seen this follower
            self._reader[1].stop()
        return self._coming

    def _take(self, news: News) -> Changes | None:
        if isinstance(news, End | Exception):
            self._reader = None
            if isinstance(news, Exception):
                raise news
            if news is End.FINISHED:
                self._is_closed = True
            return None
        records = list(map(converter("Record", plain), map(members_of, news.records)))
        self.resume_token, self._has_begun, self._coming = news.resume_token, True, None
        return Changes(records, news.resume_token)


class Watch(BaseWatch):
    """An iterator of `Changes`. Entering it waits until it has begun, so that no later write is missed."""

    def __enter__(self) -> Self:
        if not self._has_begun:
            next(self, None)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Changes:
        while not self._is_over():
            if self._lacks_stream:
                self._run(self._find_stream())
            elif changes := self._take(self._owner.use(self._ask).result()):
                return changes
        raise StopIteration


class AsyncWatch(BaseWatch):
    """A `Watch` for asyncio."""

    _wrapped: tuple[Future[News], asyncio.Future[News]] | None = None

    async def __aenter__(self) -> Self:
        if not self._has_begun:
            await anext(self, None)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Changes:
        while not self._is_over():
            if self._lacks_stream:
                await self._run(self._find_stream())
            elif changes := self._take(await self._news()):
                return changes
        raise StopAsyncIteration

    def _news(self) -> Awaitable[News]:
        coming = self._owner.use(self._ask)
        if self._wrapped is None or self._wrapped[0] is not coming:
            self._wrapped = coming, asyncio.wrap_future(coming)
        # A caller that stops waiting gets these news the next time.
        return asyncio.shield(self._wrapped[1])
