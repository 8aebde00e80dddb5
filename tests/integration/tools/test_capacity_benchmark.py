"""The capacity benchmark's generator omits no wait, and its percentiles omit no failure."""

import math
import socket
import time
from contextlib import closing

from tests.bench.capacity.load import send
from tests.bench.capacity.report import figures_of
from tests.bench.capacity.turns import Turn

STALL_S = 0.1


class Echo:
    """A client whose server returns each request, which is one byte. It stalls before it returns a zero."""

    def __init__(self):
        self._near, self._far = socket.socketpair()
        self.fileno = self._near.fileno

    def begin(self, request):
        self._far.send(request)
        return request[0]

    def flush(self):
        pass

    def receive(self):
        if (answer := self._near.recv(1)) == b"\0":
            time.sleep(STALL_S)
        return [(answer[0], answer)]

    def close(self):
        self._near.close()
        self._far.close()


def test_a_stall_counts_for_every_request_that_was_due_in_it():
    requests = [bytes([number]) for number in range(10)]
    arrivals = [number * STALL_S / 10 for number in range(10)]
    with closing(Echo()) as client:
        results = send(client, requests, 1, arrivals)
    assert [each.answer for each in results] == requests
    assert all(each.latency_s >= STALL_S - due for each, due in zip(results, arrivals, strict=True))


def test_no_request_is_sent_before_it_is_due():
    with closing(Echo()) as client:
        assert all(each.latency_s >= 0 for each in send(client, [b"a", b"b"], 2, [0, 0.1]))


def test_a_stop_leaves_out_only_the_requests_that_are_not_due_yet():
    near, far = socket.socketpair()
    with near, far, closing(Echo()) as client:
        far.send(b"stop")
        results = send(client, [b"\0", b"a", b"b", b"c"], 1, [0, 0, 0, 3600], stop=near)
    assert [each.answer for each in results] == [b"\0", b"a", b"b"]
    assert all(STALL_S <= each.late_s <= each.latency_s for each in results[1:])


def test_percentiles_count_all_turns_and_the_failed_requests():
    good, bad = Turn(100, [0.001] * 100, {}), Turn(96, [0.001] * 96 + [math.inf] * 4, {})
    figures = figures_of([good, good, bad], offered=100)
    assert (figures["p50_ms"], figures["p99_ms"], figures["failed"]) == (1, math.inf, 4)
