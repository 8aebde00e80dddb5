"""A large BatchWriteItem is sent in waves, so that other clients' requests get in between."""

import pytest

from proto.wire.messages import Unavailable
from router.operations import batch_write_item
from runtime.time_bounds import REQUEST_TIMEOUT_S
from tests.unit.router.harness import Harness, table

PUTS = [
    {"PutRequest": {"Item": {"pk": {"S": f"item-{number}"}, "pad": {"S": "x" * 400}}}}
    for number in range(7)
]


class HeldBatch:
    """A batch of `PUTS` whose writes are answered, and whose timers fire, only when the test says so."""

    def __init__(self):
        self.router = Harness().add_table(table())
        self.writes, self.timers = [], []
        storage = self.router.storage
        self._execute = storage.call
        storage.call = lambda *arguments: self.writes.append(arguments)
        storage.call_later = lambda *timer: self.timers.append(timer)
        self.router.start("BatchWriteItem", {"RequestItems": {"Things": PUTS}})

    def in_flight(self):
        return sum(len(write.actions) for write, *_ in self.writes)

    def answer_last(self):
        self._execute(*self.writes.pop())


@pytest.fixture
def batch(monkeypatch):
    monkeypatch.setattr(batch_write_item, "WAVE_BYTES_MAX", 1000)
    return HeldBatch()


def test_a_wave_is_sent_when_the_one_before_is_answered(batch):
    for expected in (2, 2, 2, 1):
        assert (batch.in_flight(), batch.router.replies) == (expected, [])
        outdated = list(batch.timers)
        batch.answer_last()
        for _, fire in outdated:
            fire()
    assert batch.router.replies == [(200, {"UnprocessedItems": {}})]


def test_a_write_without_an_answer_does_not_hold_up_the_rest(batch):
    silent, on_answer, *_ = batch.writes.pop()
    while batch.timers:
        delay_s, fire = batch.timers.pop()
        assert delay_s * 25 <= REQUEST_TIMEOUT_S / 4
        fire()
        batch.answer_last()
    assert not batch.router.replies
    on_answer(Unavailable(silent.id, "no leader"))
    assert batch.router.replies == [(200, {"UnprocessedItems": {"Things": PUTS[:2]}})]
