"""The load generator. It shares the cores with the servers, so it is one thread that sends prepared bytes.

Unlike the clients of `tests.bench.overload`, it leaves out no arrival and never retries.
"""

import re
import select
import socket
import ssl
import time
from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, Protocol

_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


class Client(Protocol):
    """Open connections to one system."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when `receive` has something to read."""

    def begin(self, request: Any) -> int | None:
        """Send or queue a request. Return a number that no other in flight has, or None if there is no room."""

    def flush(self) -> None:
        """Send what is queued."""

    def receive(self) -> Iterable[tuple[int, bytes]]:
        """Return number and answer of the requests that have ended. The answer of a failed one is empty."""

    def close(self) -> None:
        """Close the connections."""


class Pool:
    """A `Client` with one request at a time on each connection.

    `answer_in` gets the bytes that a connection has received. It returns None until they are a whole answer.
    """

    def __init__(
        self, sockets: Iterable[socket.socket], answer_in: Callable[[bytearray], bytes | None]
    ) -> None:
        self._sockets = {each.fileno(): each for each in sockets}
        self._answer_in = answer_in
        self._free = list(self._sockets)
        self._received = {number: bytearray() for number in self._sockets}
        self._buffer = memoryview(bytearray(1 << 20))
        self._poll = select.epoll()
        for each in self._sockets.values():
            each.setblocking(False)
            self._poll.register(each, select.EPOLLIN)

    def fileno(self) -> int:
        return self._poll.fileno()

    def begin(self, request: bytes) -> int:
        number = self._free.pop()
        unsent = memoryview(request)
        while unsent:
            try:
                unsent = unsent[self._sockets[number].send(unsent) :]
            except (BlockingIOError, ssl.SSLWantWriteError):
                select.select((), [number], ())
        return number

    def flush(self) -> None:
        pass

    def receive(self) -> Iterable[tuple[int, bytes]]:
        for number, _ in self._poll.poll(0):
            try:
                count = self._sockets[number].recv_into(self._buffer)
            except ssl.SSLWantReadError:
                continue
            assert count, "the server has closed a connection"
            received = self._received[number]
            received += self._buffer[:count]
            if (answer := self._answer_in(received)) is not None:
                self._received[number] = bytearray()
                self._free.append(number)
                yield number, bytes(answer)

    def close(self) -> None:
        self._poll.close()
        for each in self._sockets.values():
            each.close()


def http_body_in(received: bytearray) -> bytes | None:
    """The `answer_in` of a `Pool` that speaks HTTP."""
    head, is_complete, body = received.partition(b"\r\n\r\n")
    if not is_complete or len(body) < int(_LENGTH.search(head)[1]):
        return None
    return body if head.startswith(b"HTTP/1.1 200") else b""


class Result(NamedTuple):
    """What became of a request.

    Attributes:
        due: When it was to be sent, by `time.monotonic`.
        late_s: How much later it was sent.
        latency_s: From when it was due until its answer.
        answer: Empty if it failed.
    """

    due: float
    late_s: float
    latency_s: float
    answer: bytes


def send(
    client: Client,
    requests: Sequence[Any],
    in_flight: int,
    arrivals: Sequence[float] | None = None,
    patience_s: float = 60,
    stop: Any = None,
) -> list[Result]:
    """Send all requests, at most `in_flight` at a time, and return their results in the same order.

    `arrivals` are the seconds from now at which they are due. A request that has to wait, for room or for this
    generator, has that wait in its latency. Without `arrivals` all are due at once, which saturates the system.
    Once the file `stop` is readable, the requests that are not due yet are left out.

    Raises:
        TimeoutError: Nothing was received for `patience_s`.
    """
    arrivals = arrivals or [0.0] * len(requests)
    results: list[Any] = [None] * len(requests)
    flying: dict[int, tuple[int, float]] = {}
    sent, count, descriptor = 0, len(requests), client.fileno()
    watched = [descriptor] if stop is None else [descriptor, stop]
    start = time.monotonic()
    while flying or sent < count:
        wait_s = patience_s
        while len(flying) < in_flight and sent < count:
            if (late_s := time.monotonic() - start - arrivals[sent]) < 0:
                wait_s = min(-late_s, patience_s)
                break
            if (number := client.begin(requests[sent])) is None:
                break
            flying[number] = sent, late_s
            sent += 1
        client.flush()
        # epoll itself would round the wait up to a millisecond.
        ready = select.select(watched, (), (), wait_s)[0]
        if stop in ready:
            watched, count = [descriptor], bisect_right(arrivals, time.monotonic() - start)
        if descriptor in ready:
            for number, answer in client.receive():
                index, late_s = flying.pop(number)
                due = start + arrivals[index]
                results[index] = Result(due, late_s, time.monotonic() - due, answer)
        elif not ready and wait_s == patience_s:
            raise TimeoutError(f"no answer for {patience_s} s")
    del results[count:]
    return results
