"""Chooses the router that gets a client's requests.

A pipeline begins as a candidate, and sends nothing. The first candidate that its router admits becomes the present
pipeline, and the one before it only waits for its last answers. So no request is tied to a router that has not just
answered, and a healthy router is never left for one that hangs.
"""

import random
from collections import deque
from math import inf
from typing import Final

from quorate._client.pipelines import Attempt, Pipeline
from quorate._client.streams import Pool, now
from quorate.errors import NotExecuted

HEAD_START_S: Final = 0.25
"""How long a candidate is alone before the next router is tried beside it. It doubles with each round."""
ADMISSION_S: Final = 5.0
"""How long a candidate may take, and the longest head start."""
IDLE_S: Final = 10.0
"""A pipeline that has been unused for so long gets no successor. It just ends, well before its token does."""


class Failover:
    """The pipelines of one transport. All methods need the pool's lock.

    Attributes:
        unsent: The attempts that the present pipeline sends next.
        present: The pipeline that was admitted last, unless it has ended.
        turn: Selects the router that was admitted last.
    """

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self.unsent: deque[Attempt] = deque()
        self.present: Pipeline | None = None
        self.turn = random.randrange(len(pool.routers.addresses))
        self._candidates: set[Pipeline] = set()
        self._admitted: set[Pipeline] = set()
        self._tries = 0  # since the last admission
        self._tried_at = -inf

    def submit(self, attempt: Attempt) -> None:
        """Queue an attempt."""
        self.unsent.append(attempt)
        if self.present is None:
            self._pool.changed.notify()
        else:
            self.present.wake()

    def admitted(self, pipeline: Pipeline) -> None:
        """Make a candidate the present pipeline, and stop the other candidates."""
        if not pipeline.is_stopped:
            self._candidates.remove(pipeline)
            self._stop_candidates()
            self._admitted.add(pipeline)
            self.present, self.turn, self._tries = pipeline, pipeline.turn, 0
            pipeline.wake()
            self._pool.changed.notify()

    def ended(self, pipeline: Pipeline, cause: Exception) -> None:
        """Give a pipeline no more attempts. Those that waited for its admission fail with `cause`."""
        if pipeline is self.present:
            self.present = None
        elif pipeline in self._candidates:
            self._candidates.remove(pipeline)
            if self.present is None:
                self._fail_unsent(cause)

    def busy_until(self) -> float:
        """Return the last deadline of the attempts for which callers wait."""
        sent = (each for pipeline in self._admitted for each in pipeline.awaited())
        return max((a.deadline for a in (*self.unsent, *sent) if not a.is_over), default=-inf)

    def drain(self) -> None:
        """Send no more. Each pipeline ends after its last answer."""
        self.present = None
        self._stop_candidates()
        self._fail_unsent(NotExecuted("the connection was closed"))

    def tick(self, *, may_send: bool) -> None:
        """Stop finished pipelines, and open a candidate if one is due. If it `may_send`, hedge what is late."""
        time, present = now(), self.present
        while self.unsent and self.unsent[0].is_over:
            self.unsent.popleft()
        is_due = present is not None and (time >= present.replace_at or bool(present.late()))
        if present and is_due and time >= present.used_at + IDLE_S and time >= self.busy_until():
            self.present, is_due = None, False
        for each in self._candidates:
            if time >= each.began_at + ADMISSION_S:
                each.stop()
        for each in self._admitted - {self.present}:
            if not each.awaited():
                self._admitted.remove(each)
                each.stop()
            elif may_send:
                self._hedge(each)
        if (is_due or (self.present is None and self.unsent)) and time >= self._next_try_at():
            self._tries, self._tried_at = self._tries + 1, time
            candidate = Pipeline(self._pool, self, self.turn + self._tries)
            self._candidates.add(candidate)
            try:
                self._pool.start(candidate)
            except RuntimeError as error:  # the process can start no thread
                self.ended(candidate, error)

    def _hedge(self, former: Pipeline) -> None:
        for each in former.late():
            is_harmless = each.is_read or each.has_token
            if is_harmless and not each.is_over and self.present not in each.carriers:
                each.late_at, each.patience_s = inf, 2 * each.patience_s
                self.submit(each)

    def _next_try_at(self) -> float:
        # Without a present pipeline, a candidate's failure goes to the callers, which pause by themselves.
        tries = self._tries if self.present else len(self._candidates)
        if not tries:
            return -inf
        first_s = min(HEAD_START_S, self.unsent[0].patience_s if self.unsent else inf)
        rounds = min((tries - 1) // len(self._pool.routers.addresses), 16)
        return self._tried_at + min(first_s * 2.0**rounds, ADMISSION_S)

    def _stop_candidates(self) -> None:
        while self._candidates:
            self._candidates.pop().stop()

    def _fail_unsent(self, cause: Exception) -> None:
        while self.unsent:
            each = self.unsent.popleft()
            each.late_at = (
                now() + each.patience_s
            )  # a hedged one goes on, and gets another copy then
            each.settle(cause)
