"""The event loop on which an engine runs without a cluster."""

import asyncio
import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from storagenode.engines.engine import EngineFailure


class SimulatedLoop(asyncio.BaseEventLoop):
    """A loop on simulated time. A thread's work happens at one moment, and its result arrives at a later one."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__()
        self._rng = rng
        self._now = 0.0
        self._selector = SimpleNamespace(select=self._pass_time)

    def _pass_time(self, seconds: float) -> list[Any]:
        self._now += seconds or 0.0005
        return []

    def time(self) -> float:
        return self._now

    def _process_events(self, events: object) -> None:
        pass

    def run_in_executor(self, executor: object, func: Callable[..., Any], *args: Any) -> Any:
        future = self.create_future()

        def work() -> None:
            try:
                end, outcome = future.set_result, func(*args)
            except (OSError, EngineFailure, AssertionError) as error:
                end, outcome = future.set_exception, error
            self.call_later(self._rng.expovariate(50), lambda: future.done() or end(outcome))

        self.call_later(self._rng.expovariate(50), work)
        return future
