"""A scheduler for tests of single jobs."""

import asyncio

from runtime.cluster.environment import LoopEnvironment
from runtime.jobs.scheduler import Scheduler


class CountedTurns(Scheduler):
    """The scheduler of the running loop, with clients that never stop or with none. Its steps never grow."""

    def __init__(self, *, has_clients: bool) -> None:
        loop = asyncio.get_running_loop()
        super().__init__(LoopEnvironment(loop, loop.time))
        self.turns = 0
        self._pacing.gives_way = lambda _now: has_clients
        self._pacing.note_lateness = lambda _lateness_s: None

    def _grant(self, begin) -> None:
        self.turns += 1
        super()._grant(begin)
