"""Flow control for large answers: a client that reads much waits for its link, and other answers pass.

A link sends what it was given in order. So an answer of more than `SMALL_ANSWER_BYTES` is only given to it while
less than `LINK_UNSENT_BYTES_MAX` wait there. Else it waits here, and a small answer that comes later is sent first.
When all that waits, here and on the links, exceeds the node's budget, a further large answer is not kept: its
request is executed again when its turn comes. So a node keeps at most that budget plus one answer, however many
clients ask for however much.

A request that has waited for `WAIT_S` is refused for now: soon after, its client would give us up and ask others.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from proto.wire.link import Link
from proto.wire.messages import Page, Unavailable, Value, Values
from proto.wire.overload import ANSWERS_FULL, LINK_BUSY
from proto.wire.transaction_messages import Together
from raft.group import Environment
from runtime.time_slice import TimeSlice

LINK_UNSENT_BYTES_MAX: Final = 1 << 20
ANSWER_BYTES_MAX: Final = 64 << 20
"""Default budget for waiting answers, in bytes."""
WAITING_MAX: Final = 10_000
"""Maximum waiting answers and requests; more are refused at once."""
WAIT_S: Final = 0.7
POLL_S: Final = 0.002


@dataclass(frozen=True, slots=True)
class _Waiting:
    """An answer, or a request that is to be executed again."""

    until: float
    request_id: int
    size: int
    answer: Value | Values | Page | Together | None
    execute: Callable[[], None]


class Outlets:
    """The links that large answers go to, all replicas' together."""

    def __init__(self, environment: Environment, bytes_max: int = ANSWER_BYTES_MAX) -> None:
        """Create the outlets of one node.

        Args:
            environment: Clock and timers.
            bytes_max: Budget for answers that wait, in bytes.
        """
        self._environment = environment
        self._bytes_max = bytes_max
        self._links: set[Link] = set()  # that were sent something large, and may still have it
        self._waiting: dict[Link, deque[_Waiting]] = {}
        self._count = 0
        self._kept_bytes = 0
        self._is_looking = False

    @property
    def waiting(self) -> int:
        """Answers and requests that wait."""
        return self._count

    @property
    def kept_bytes(self) -> int:
        """Bytes of answers that wait here, not yet on their links."""
        return self._kept_bytes

    def send(
        self,
        link: Link,
        answer: Value | Values | Page | Together,
        size: int,
        execute: Callable[[], None],
    ) -> None:
        """Send an answer of more than `SMALL_ANSWER_BYTES`, now or later.

        Args:
            link: The link to send it on.
            answer: The answer.
            size: Bytes that it takes, about.
            execute: Executes the request again.
        """
        if link not in self._waiting and link.unsent_bytes < LINK_UNSENT_BYTES_MAX:
            self._give(link, answer)
            return
        if self._count >= WAITING_MAX:
            link.send(Unavailable(answer.id, ANSWERS_FULL))
            return
        until = self._environment.now() + WAIT_S
        if self._kept_bytes + self._unsent_bytes() + size > self._bytes_max:
            waiting = _Waiting(until, answer.id, 0, None, execute)
        else:
            waiting = _Waiting(until, answer.id, size, answer, execute)
            self._kept_bytes += size
        self._waiting.setdefault(link, deque()).append(waiting)
        self._count += 1
        self._look_later()

    def _give(self, link: Link, answer: Value | Values | Page | Together) -> None:
        link.send(answer)
        link.flush()
        self._links.add(link)

    def _unsent_bytes(self) -> int:
        """Return the bytes that wait on links."""
        unsent = 0
        for link in list(self._links):
            waiting = link.unsent_bytes if link.is_up else 0
            if waiting:
                unsent += waiting
            else:
                self._links.discard(link)
        return unsent

    def _look_later(self, delay_s: float = POLL_S) -> None:
        if self._count and not self._is_looking:
            self._is_looking = True
            self._environment.call_later(delay_s, self._look)

    def _look(self) -> None:
        """Send the waiting answers that their links can take by now: one on each, and more within a time slice."""
        self._is_looking = False
        now, time_slice, is_cut = self._environment.now(), TimeSlice(self._environment.now), False
        for link, queue in list(self._waiting.items()):
            while queue and (queue[0].until <= now or not link.is_up):
                link.send(Unavailable(self._pop(queue).request_id, LINK_BUSY))
            # (One that is executed again is sent, or comes back, when this is over.)
            again: list[_Waiting] = []
            while queue and link.unsent_bytes < LINK_UNSENT_BYTES_MAX and not again:
                waiting = self._pop(queue)
                if waiting.answer is None:
                    again.append(waiting)
                else:
                    self._give(link, waiting.answer)
                    if is_cut := time_slice.is_over():
                        break
            if not queue:
                del self._waiting[link]
            for waiting in again:
                waiting.execute()
        self._look_later(0.0 if is_cut else POLL_S)

    def _pop(self, queue: deque[_Waiting]) -> _Waiting:
        waiting = queue.popleft()
        self._count -= 1
        self._kept_bytes -= waiting.size
        return waiting
