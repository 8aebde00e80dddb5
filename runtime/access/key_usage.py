"""Records when each access key was last used, so that its owner can tell whether it is safe to delete."""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

from catalog.identities.directory import Draft
from catalog.identities.rows import AccessKey, KeyUse
from datamodel.stored_times import is_recent
from runtime.access.identities import Identities
from runtime.cluster.catalog import CatalogUnavailable

RESOLUTION_S: Final = 900
"""Minimum age of a key's recorded use before a newer use is recorded."""
WRITE_INTERVAL_S: Final = 1.0
"""Minimum interval between two writes by one process."""
USES_PER_WRITE: Final = 50


class KeyUsage:
    """Collects the uses that one process sees, and writes them in the background."""

    def __init__(self, identities: Identities) -> None:
        self._identities = identities
        self._keys = identities.directory.rows(AccessKey)
        self._recorded = identities.directory.rows(KeyUse)
        self._pending: dict[str, KeyUse] = {}  # at most one for each key
        self._writer: asyncio.Task[None] | None = None

    def note(self, key_id: str, service: str, now: float) -> None:
        """Take note of a valid signature at a Unix time. Temporary keys are ignored."""
        if self._is_due(key_id, now):
            self._pending[key_id] = KeyUse(id=key_id, used_s=int(now), service=service)
            if self._writer is None or self._writer.done():
                self._writer = asyncio.get_running_loop().create_task(self._write_pending())

    def stop(self) -> None:
        """Stop writing. Uses that are still pending are lost."""
        if self._writer is not None:
            self._writer.cancel()

    def _is_due(self, key_id: str, now: float) -> bool:
        recorded = self._recorded.get(key_id)
        is_fresh = recorded and is_recent(recorded.used_s * 1000, now * 1000, RESOLUTION_S * 1000)
        return not is_fresh and key_id in self._keys

    async def _write_pending(self) -> None:
        while self._pending:
            uses = list(islice(self._pending.values(), USES_PER_WRITE))
            with suppress(CatalogUnavailable):
                await self._identities.change(partial(self._record, uses))
                for use in uses:
                    del self._pending[use.id]
            await asyncio.sleep(WRITE_INTERVAL_S)

    def _record(self, uses: list[KeyUse], draft: Draft) -> None:
        for use in uses:
            if self._is_due(use.id, use.used_s):
                draft.put(use)
