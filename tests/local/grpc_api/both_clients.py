"""Lets one test drive `quorate.client.Client` and `AsyncClient` alike."""

import asyncio
import inspect
import threading
from contextlib import contextmanager

from quorate.client import AsyncClient, Client

HANG_S = 120


class Awaited:
    """An `AsyncClient`, or its watch, writer or iterator. Each call is awaited in the loop of another thread."""

    def __init__(self, inner, loop):
        self._inner, self._loop = inner, loop

    def _result(self, value):
        if inspect.isawaitable(value):
            waiting = asyncio.wait_for(value, HANG_S)
            value = asyncio.run_coroutine_threadsafe(waiting, self._loop).result()
        is_async = hasattr(value, "__aenter__") or hasattr(value, "__anext__")
        return Awaited(value, self._loop) if is_async else value

    def __getattr__(self, name):
        found = getattr(self._inner, name)
        return (lambda *a, **k: self._result(found(*a, **k))) if callable(found) else found

    def __enter__(self):
        return self.__aenter__()

    def __exit__(self, *error):
        return self.__aexit__(*error)

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self.__anext__()
        except StopAsyncIteration:
            raise StopIteration from None


@contextmanager
def awaited_client(*arguments, **options):
    async def finish():
        await asyncio.gather(
            *asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True
        )
        await loop.shutdown_default_executor()

    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        with Awaited(AsyncClient(*arguments, **options), loop) as client:
            yield client
    finally:
        asyncio.run_coroutine_threadsafe(finish(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


BOTH_CLIENTS = {"blocking": Client, "asyncio": awaited_client}


def records(watch, count):
    """Read at least so many records, and return their new images."""
    found = []
    while len(found) < count:
        found += [each["dynamodb"]["NewImage"] for each in next(watch).records]
    return found
