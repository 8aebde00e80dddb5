"""Calls of Lambda's Runtime Interface Emulator, which crashes if it gets a call while it runs another."""

import asyncio
from dataclasses import replace
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from admin.triggers.context import TriggerContext, TriggerError, cancel
from runtime.http.client import HttpClient, HttpRequest, HttpResponse

LONGEST_CALL_S: Final = 910.0
"""Lambda's highest `Timeout`, and ten seconds for the start and the answer."""
CONNECT_MARGIN_S: Final = 0.1
"""Connecting ends this much before a call's limit, or an unreachable host would pass for a slow function."""


class Emulators:
    """Makes one admin's calls of each emulator one after the other, whichever functions and versions name it.

    An emulator goes on with a call after its caller has hung up. So a call that has timed out, or whose trigger has
    ended, keeps its connection until the emulator answers, and the emulator gets no other call until then.
    """

    def __init__(self, context: TriggerContext) -> None:
        self._new_http = context.platform.new_http
        self._http: HttpClient | None = None
        self._queues: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._running: dict[str, asyncio.Task[HttpResponse]] = {}

    async def send(self, request: HttpRequest) -> HttpResponse:
        """Make a call as `HttpClient.send` does, timed from its turn on. Raises `TriggerError` too."""
        async with self._queues.setdefault(request.url, asyncio.Lock()):
            if request.url in self._running:
                raise TriggerError(
                    "The emulator still runs a call that has timed out or was abandoned"
                )
            self._http = self._http or self._new_http()
            patient = replace(
                request,
                timeout_s=LONGEST_CALL_S,
                connect_timeout_s=request.timeout_s - CONNECT_MARGIN_S,
            )
            call = self._running[request.url] = asyncio.create_task(self._http.send(patient))
            call.add_done_callback(partial(self._ended, request.url))
            if not (await asyncio.wait([call], timeout=request.timeout_s))[0]:
                raise TimeoutError
            return call.result()

    def _ended(self, url: str, call: asyncio.Task[HttpResponse]) -> None:
        del self._running[url]
        if not call.cancelled():
            call.exception()  # otherwise asyncio logs the failure of a call that nobody waits for

    async def close(self) -> None:
        """Hang up on all calls."""
        await cancel(self._running.values())
        if self._http is not None:
            self._http.close()
