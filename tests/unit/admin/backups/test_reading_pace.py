"""An admin's jobs rest for what they compute, if the nodes have clients."""

import asyncio

import pytest

from admin.control.backups.reading_pace import ASK_S, IDLE_S, ReadingPace
from proto.wire.messages import StatsReply, Unavailable
from runtime.jobs.pacing import TURN_S_MAX
from tests.support.repairing import in_virtual_time


class Admin:
    def __init__(self, answer):
        self.now = asyncio.get_running_loop().time
        self.cpu_s, self.questions, self._answer = 0.0, 0, answer
        self.pace = ReadingPace(self, self.now, lambda: self.cpu_s)

    async def request(self, _request, _timeout_s):
        self.questions += 1
        return self._answer

    async def compute(self, seconds):
        """Return the rest that follows."""
        await asyncio.sleep(seconds)
        self.cpu_s += seconds
        began = self.now()
        await self.pace.give_way()
        return self.now() - began


@pytest.mark.parametrize(
    ("answer", "rest_s"),
    [
        (StatsReply(0, 0, 0, jobs_give_way=True), 0.05),
        (StatsReply(0, 0, 0), 0),
        (Unavailable(0, "no leader"), 0),
    ],
)
@in_virtual_time
async def test_reading_rests_only_beside_clients_and_seldom_asks(answer, rest_s):
    admin = Admin(answer)
    began = admin.now()
    await admin.compute(0.05)
    assert [await admin.compute(0.05) for _ in range(50)] == pytest.approx([rest_s] * 50)
    assert 1 < admin.questions <= 1 + (admin.now() - began) / ASK_S


@in_virtual_time
async def test_small_pieces_add_up_and_a_job_pays_for_nothing_from_before_it():
    admin = Admin(StatsReply(0, 0, 0, jobs_give_way=True))
    await admin.compute(0.0)
    assert not await admin.compute(0.6 * TURN_S_MAX)
    assert await admin.compute(0.6 * TURN_S_MAX) == pytest.approx(1.2 * TURN_S_MAX)
    assert await admin.compute(0.99 * IDLE_S)
    assert not await admin.compute(1.01 * IDLE_S)
