"""Changes of a file that a serving loop asks for, and that a thread syncs: one at a time, and each to its end.

No thread can be cancelled. If its caller left, the next change could overtake it, and the file would end up with
the older content.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")


class SerialChanges:
    """The changes of one file, and of what memory says about it."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()

    async def make(self, change: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run `change` after the earlier ones. Once it has begun, a cancellation waits for its end."""
        async with self._lock:
            running = asyncio.create_task(change())
            try:
                return await asyncio.shield(running)
            except asyncio.CancelledError:
                while not running.done():
                    with suppress(asyncio.CancelledError):
                        await asyncio.wait([running])
                raise
