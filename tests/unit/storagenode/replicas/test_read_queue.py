"""A waiting read leaves its queue exactly once, with its wait taken off its timeout."""

from functools import partial

import pytest

from proto.wire.messages import Get
from storagenode.replicas.reads import waiting
from tests.support.partition import FakeEnvironment


@pytest.mark.parametrize(
    "make", [waiting.ReadQueue, partial(waiting.FixedWaitQueue, remind=lambda: None)]
)
def test_a_read_is_woken_or_given_up_or_taken_out(make, monkeypatch):
    def note(how, _link, request, _start, _end):
        left.append((how, request.id, request.timeout_ms))

    def add(number):
        return queue.add(None, Get(number, 7, b"b", False, timeout_ms=5000), b"a", b"z", 2)

    monkeypatch.setattr(waiting, "WAITING_MAX", 3)
    environment, left = FakeEnvironment(), []
    queue = make(environment, partial(note, "given up"))
    assert [add(1), add(2)] == [True, True]
    environment.advance(1)
    assert [add(3), add(4)] == [True, False]
    queue.wake(lambda request: request.id == 2, partial(note, "woken"))
    assert left == [("given up", 4, 5000), ("woken", 2, 4000)]
    environment.advance(1)
    assert left[2:] == [("given up", 1, 3000)]
    assert add(5)
    environment.advance(1)
    assert [each.request.id for each in queue.take_all()] == [5]
    environment.advance(5)
    assert left[3:] == [("given up", 3, 3000)]
