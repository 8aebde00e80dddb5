"""Has the admin's own computing for jobs give way to clients: reading archives, and parsing what is imported.

Admins often share their cores with routers and storage nodes. They see no clients, so they ask the catalog's leader
whether its jobs give way. They ask only while a job computes.
"""

import asyncio
from collections.abc import Callable
from math import inf
from typing import Final

from catalog.rows import CATALOG_GROUP
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.groups import GroupClient
from runtime.jobs.pacing import GIVE_WAY_S, REST_S_MAX, TURN_S_MAX, Pacing

ASK_S: Final = GIVE_WAY_S / 2
"""The least time between two questions, and the timeout of one."""
IDLE_S: Final = 1.0
"""After so long without a call, what the process has computed meanwhile is not the work of a job."""


class ReadingPace:
    """The rests that all jobs of one admin share."""

    def __init__(
        self, client: GroupClient, now: Callable[[], float], cpu_seconds: Callable[[], float]
    ) -> None:
        """Create; `cpu_seconds` returns the CPU time that all threads of the process have used."""
        self._client = client
        self._now = now
        self._cpu_seconds = cpu_seconds
        self._pacing = Pacing()
        self._one_at_a_time = asyncio.Lock()
        self._called_at = self._asked_at = -inf
        self._paid_s = 0.0

    async def give_way(self) -> None:
        """Call after each piece of work. Beside clients it rests for about as long as jobs have computed."""
        async with self._one_at_a_time:
            if self._now() - self._called_at < IDLE_S:
                rest_s = min(self._cpu_seconds() - self._paid_s, REST_S_MAX)
                if rest_s <= TURN_S_MAX:
                    self._called_at = self._now()
                    return
                if await self._has_clients():
                    await asyncio.sleep(rest_s)
            self._called_at, self._paid_s = self._now(), self._cpu_seconds()

    async def _has_clients(self) -> bool:
        if self._now() - self._asked_at >= ASK_S:
            answer = await self._client.request(Stats(0, CATALOG_GROUP), ASK_S)
            self._asked_at = self._now()
            if isinstance(answer, StatsReply) and answer.jobs_give_way:
                self._pacing.give_way(self._now())
        return self._pacing.gives_way(self._now())
