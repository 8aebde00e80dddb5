"""A clock that only work moves, for tests of how work is spread over the turns of a loop."""

import asyncio
from collections import Counter


class WorkClock:
    """Counts the turns of the loop, and the time that is spent in each.

    Attributes:
        turn: The number of the current turn.
        spent_s: By turn, for those in which any time was spent.
    """

    def __init__(self):
        self.turn = 0
        self.spent_s = Counter()
        self._now = 0.0

    def now(self):
        return self._now

    def spend(self, seconds):
        self._now += seconds
        self.spent_s[self.turn] += seconds

    def costing(self, seconds, function):
        """Return `function`, made to take this long."""

        def costly(*args, **keywords):
            self.spend(seconds)
            return function(*args, **keywords)

        return costly

    def run(self, coroutine):
        """Run a coroutine on a new loop that has this clock, and whose turns are counted. No timer may wait."""

        def count():
            self.turn += 1
            asyncio.get_running_loop().call_soon(count)

        async def counted():
            asyncio.get_running_loop().time = self.now
            count()
            return await coroutine

        return asyncio.run(counted())
