"""Carries out one large batch without a long turn: in slices on the loop, and in a thread where it blocks."""

import asyncio
import threading
from collections.abc import Callable, Iterator

from runtime.time_slice import TimeSlice
from storagenode.engines.engine import EngineFailure, WriteStep


class SteppedWrite:
    """A write under way. Whoever cannot wait for it, a later write or a stop, completes it at once.

    It is never abandoned, since its thread could then put old values over newer ones.
    """

    def __init__(self, steps: Iterator[WriteStep]) -> None:
        self._steps = steps
        self._due: WriteStep = None
        self._calling = threading.Lock()
        self._failure: EngineFailure | None = None

    async def run(self, now: Callable[[], float]) -> None:
        """Return once all steps are done. Raises `EngineFailure`."""
        time_slice = TimeSlice(now)
        try:
            for step in self._steps:
                if step is None:
                    await time_slice.give_way()
                else:
                    self._due = step
                    await asyncio.to_thread(self._call_due)
                    time_slice = TimeSlice(now)
        except asyncio.CancelledError:
            self.complete()
            raise
        self._call_due()  # raises what `complete` has met

    def complete(self) -> None:
        """Do the remaining steps in this turn of the loop. Raises `EngineFailure`."""
        self._call_due()
        for step in self._steps:
            self._due = step
            self._call_due()

    def _call_due(self) -> None:
        """Call the step that is due, or wait for the thread that has been quicker to do so."""
        with self._calling:
            due, self._due = self._due, None
            if due is not None and self._failure is None:
                try:
                    due()
                except EngineFailure as error:
                    self._failure = error
            if self._failure is not None:
                raise self._failure
