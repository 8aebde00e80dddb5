"""Keeps the known peers for the next run. Nothing waits for that: a node without them only searches longer."""

import asyncio
import logging
from collections.abc import Callable, Iterable

from storagenode.data_directory import Peer

log = logging.getLogger(__name__)


class PeersFile:
    """Stores the latest peers in a thread."""

    def __init__(self, store: Callable[[Iterable[Peer]], None]) -> None:
        """Create; `run` does the work. `store` blocks, and raises `OSError`."""
        self._store = store
        self._peers: Iterable[Peer] = ()
        self._is_due = asyncio.Event()

    def note(self, peers: Iterable[Peer]) -> None:
        """Have these peers stored soon."""
        self._peers = peers
        self._is_due.set()

    async def run(self) -> None:
        """Store the peers whenever they have changed, until cancelled."""
        while True:
            await self._is_due.wait()
            self._is_due.clear()
            try:
                await asyncio.to_thread(self._write, list(self._peers))
            except asyncio.CancelledError:
                self._is_due.set()  # the thread may never begin
                raise

    def stop(self) -> None:
        """Store the last change, once the node's tasks and threads have ended."""
        if self._is_due.is_set():
            self._write(self._peers)

    def _write(self, peers: Iterable[Peer]) -> None:
        try:
            self._store(peers)
        except OSError as error:
            log.warning("peers not stored", extra={"reason": str(error)})
