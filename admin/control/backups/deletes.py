"""Deletes unneeded objects. The store's credentials often may not delete, so no work may depend on it."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

from prometheus_client import CollectorRegistry, Counter

from admin.control.backups.store_prefix import StorePrefix
from runtime.objects.store import StoreError

log = logging.getLogger(__name__)

TIMEOUT_S: Final = 2.0
PAUSE_S: Final = 600.0
"""How long `discard` deletes nothing after a failure. The sweeper finds what it has left."""


class Deletes:
    """Deletes in the cluster's store, and counts the failures."""

    def __init__(
        self, prefix: StorePrefix, now: Callable[[], float], registry: CollectorRegistry
    ) -> None:
        """Create; `now` is monotonic seconds."""
        self._prefix = prefix
        self._now = now
        self._paused_until = now()
        self._failures = Counter(
            "quorate_admin_archive_delete_failures",
            "Calls to delete objects of the backup store that failed.",
            registry=registry,
        )

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete objects. Raises `StoreError`."""
        if not keys:
            return
        try:
            await self._prefix.store.delete(keys)
        except StoreError:
            self._failures.inc()
            raise

    async def discard(self, keys: Sequence[str]) -> None:
        """Try to delete a few objects. A failure is only logged and counted."""
        if not keys or self._now() < self._paused_until:
            return
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await self._prefix.store.delete(keys)
        except (StoreError, TimeoutError) as error:
            self._failures.inc()
            self._paused_until = self._now() + PAUSE_S
            reason = str(error) or "it does not answer"
            log.warning("cannot delete objects in the backup store", extra={"reason": reason})
