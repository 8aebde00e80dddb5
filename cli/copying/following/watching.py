"""What a replicator asks of the watch for other writers at its target. See `switching/stray_writes.py`."""

import threading
from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Protocol

import msgspec

from cli.client.replicator_state import Row
from cli.copying.following.lease import Lease


class Watch(Protocol):
    """Looks for other writers at the target, and holds the replicator's writes back unless it has just found none.

    Any thread may call the methods for writes. Those that wait raise `LeaseLost` or `Stopped`.
    """

    def begin(self, row: Row | None, lease: Lease) -> bool:
        """Return whether it watches the following that resumes from this row, or that begins without one."""

    def admitting(self, requests: Sequence[msgspec.Raw]) -> AbstractContextManager[None]:
        """Wait until these writes may be sent. They are made inside the `with` statement."""

    def guard(self) -> None:
        """Return when an attempt may be sent, also by the lease."""

    def note_doubt(self, batch: Sequence[msgspec.Raw]) -> None:
        """Note an attempt that may have taken effect, and is made again."""

    def run(self, stop: threading.Event) -> None:
        """Watch until `stop` is set. Raises `CommandFailed` to end the replicator."""
