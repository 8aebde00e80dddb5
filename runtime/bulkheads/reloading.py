"""Reloads mounted files for callers that cannot await, such as the opening of a TLS connection."""

import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Final

from runtime.bulkheads.threads import Threads

log = logging.getLogger(__name__)

PATIENCE_S: Final = 0.2
"""How long a caller waits for a reload. After that it goes on with what was loaded earlier."""


class Reloader:
    """Runs the reloads of one file or folder in a thread, one at a time. Any thread may use it.

    A healthy mount answers at once, so a caller sees a change that was made just before. A mount that hangs takes
    one thread, and holds callers up only once: nobody waits for a reload that is overdue, or begins another.
    """

    def __init__(self, path: Path) -> None:
        """Create it. `path` is only for the log."""
        self._path = path
        self._thread = Threads("reload", 1, None)
        self._lock = threading.Lock()
        self._latest: Future[None] | None = None
        self._overdue: Future[None] | None = None

    @property
    def hangs(self) -> bool:
        """Whether a reload is overdue, and has still not ended."""
        return self._overdue is not None and not self._overdue.done()

    def run(self, reload: Callable[[], None]) -> None:
        """Call `reload`, which stores what it reads, unless a reload is under way. Wait up to `PATIENCE_S`."""
        with self._lock:
            if self._latest is None or self._latest.done():
                self._latest = self._thread.submit(reload)
            latest = self._latest
        if latest is self._overdue:
            return
        try:
            latest.result(PATIENCE_S)
        except TimeoutError:
            self._overdue = latest
            log.warning(
                "files do not answer, so their earlier content stays in use",
                extra={"path": str(self._path)},
            )
