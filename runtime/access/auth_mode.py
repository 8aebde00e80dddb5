"""Tracks the authentication mode of a router or an admin as the cluster's stored mode changes."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from catalog.access_rows import CLUSTER, MEANINGS, AuthMode, AuthModeRow
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteConflict, insert, update

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0


def choose_mode(flag: AuthMode | None, stored: AuthMode | None, may_be_open: bool) -> AuthMode:
    """Return the mode of a process.

    Args:
        flag: Its `--auth`, if given.
        stored: The cluster's stored mode, if there is one.
        may_be_open: Whether it listens on loopback only, or has `--insecure`.
    """
    return (flag or stored or AuthMode.OPEN) if may_be_open else AuthMode.ENFORCE


class AuthModeFollower:
    """Keeps the mode of one process up to date.

    Attributes:
        flag: The process's `--auth`, if given.
        mode: The mode that holds now. Without a flag it is `ENFORCE` until the catalog has been loaded.
    """

    def __init__(self, catalog: CatalogClient, flag: AuthMode | None, may_be_open: bool) -> None:
        """Create it with the arguments of `choose_mode`; `start` begins to follow."""
        self.flag = flag
        self.mode = choose_mode(flag, AuthMode.ENFORCE, may_be_open)
        self._catalog = catalog
        self._may_be_open = may_be_open
        self._listeners: list[Callable[[AuthMode], None]] = []
        self._announced: AuthMode | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def stored(self) -> AuthMode | None:
        """The cluster's stored mode, if there is one."""
        row = self._catalog.view.rows(AuthModeRow).get(CLUSTER)
        return None if row is None else row.mode

    @property
    def is_provisional(self) -> bool:
        """Whether the process enforces only because it has not loaded the catalog yet."""
        return self.flag is None and self._may_be_open and not self._catalog.is_ready

    def subscribe(self, listener: Callable[[AuthMode], None]) -> None:
        """Call `listener` with the mode when the catalog has been loaded, and after each change."""
        self._listeners.append(listener)

    def start(self, *, overrules: bool = False) -> None:
        """Follow the stored mode. If the cluster has none and this process enforces, store that.

        Args:
            overrules: Whether `--auth enforce` also replaces a weaker stored mode, as an admin's does.
        """
        overrules = overrules and self.flag is AuthMode.ENFORCE
        self._task = asyncio.get_running_loop().create_task(self._begin(overrules))

    def stop(self) -> None:
        """Cancel the background work that `start` began."""
        if self._task is not None:
            self._task.cancel()

    async def _begin(self, overrules: bool) -> None:
        await self._catalog.ready()
        self._catalog.watch(AuthModeRow, lambda _old, _new: self._update())
        self._update()
        # A later start that forgets the flag must not open the cluster.
        while self.mode is AuthMode.ENFORCE:
            row = self._catalog.view.rows(AuthModeRow).get(CLUSTER)
            if row is None:
                change = insert(AuthModeRow(AuthMode.ENFORCE))
            elif overrules and row.mode is not AuthMode.ENFORCE:
                change = update(AuthModeRow(AuthMode.ENFORCE, row.version + 1))
            else:
                return
            try:
                await self._catalog.write([change])
            except WriteConflict:
                return
            except CatalogUnavailable:
                await asyncio.sleep(RETRY_S)
            else:
                return

    def _update(self) -> None:
        self.mode = mode = choose_mode(self.flag, self.stored, self._may_be_open)
        if mode is not self._announced:
            self._announced = mode
            log.info("authentication mode", extra={"mode": mode.value, "meaning": MEANINGS[mode]})
            for listener in self._listeners:
                listener(mode)
