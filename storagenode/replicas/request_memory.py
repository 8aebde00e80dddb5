"""The memory of requests: a write that is retried inside the cluster gets the first outcome.

Every replica builds it from the log entries that it applies, so a new leader has it. How long something is
remembered is measured by each replica's own monotonic clock, from the moment that it applied the entry: no wall
clock can be trusted with it. (One that is set forward, or that of a new leader which is ahead of the old one's,
would make everything look old at once, and a retry that is under way would be done twice.)

A request is remembered for `MEMORY_US` at least; routers must not retry a write for longer. The leader takes no
new writes while `REQUESTS_MAX` younger ones are remembered (`is_full`): forgetting one early could let it happen
twice. Only returned attributes may go earlier, past `RESULT_BYTES_MAX`: then a retry learns that the write was
done, not what it returned.

A refusal is remembered too, if the request was sent before and nobody knows what became of that: the earlier copy
may arrive when the condition holds (`leading.pending_writes.PendingWrite.weigh`). Other refusals need no log entry.

A copy of a request can still arrive after it was forgotten, since a proxy may hold bytes back for any time. It must
not pass for a new request. An id is its sender's prefix and a counter, so the memory keeps the highest forgotten id
of each sender as a *floor*. An unknown id at or below it was issued over `MEMORY_US` ago, and may have been done:
it is not executed, and its outcome is unknown.

Floors must go too, since every start of a process makes a new sender. What remains of them is one moment: the
latest at which a dropped floor was raised. Its sender had stopped repeating those requests by then, so their copies
can only be in links that were open before. A sender without a floor must use a younger link (`link_age_s_max`).

Everything is kept as bytes: there can be many requests, and the garbage collector should not have to visit them.
"""

import math
from collections import deque

import msgspec

from proto.wire.messages import ActionResult, Write
from runtime.cluster.client import REQUEST_ID_PREFIX_SIZE

MEMORY_US = 10_000_000
REQUESTS_MAX = 200_000
REQUESTS_HARD_MAX = 2 * REQUESTS_MAX
"""Hard limit on requests, past which the oldest go at any age. A leader refuses at `REQUESTS_MAX`, long before."""
FLOOR_US = 24 * 3600 * 1_000_000
FLOORS_MAX = 1_000
"""A floor may go `FLOOR_US` after its sender's last id was forgotten, or when so many others have newer floors."""
RESULT_BYTES_MAX = 4 << 20
LARGE_RESULT_BYTES = 64
REFUSED = -1
"""The `size before` that marks an extra result, after those of the actions, as the reason for a refusal."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[ActionResult]).decode
_FORGOTTEN = _encode([])


class RememberedRequests(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A memory's content, oldest first, for checkpoints and snapshots.

    Attributes:
        runs: Timestamp and number of requests that share it.
        ids: Request ids.
        results: Encoded results, one for each id.
        floors: The highest forgotten id of each sender.
        dropped_age_us: The least time since a dropped floor was raised; None if no floor was ever dropped.
    """

    runs: list[tuple[int, int]] = []
    ids: list[bytes] = []
    results: list[bytes] = []
    floors: list[bytes] = []
    dropped_age_us: int | None = None


class RequestMemory:
    """Outcomes of the newest requests by their id. `now` is the replica's monotonic clock, in microseconds."""

    __slots__ = (
        "_dropped",
        "_floors",
        "_ids",
        "_large",
        "_large_bytes",
        "_results",
        "_runs",
        "_since",
    )

    def __init__(self, content: RememberedRequests | None = None, now: int = 0) -> None:
        """Create an empty memory, or one from a checkpoint or snapshot, whose requests count as just applied."""
        self._results: dict[bytes, bytes] = {}  # in the order of `_ids`
        self._ids: deque[bytes] = deque()  # oldest first
        self._runs: deque[tuple[int, int]] = deque()  # a timestamp, and how many of `_ids` have it
        self._since: deque[int] = deque()  # since when each run is remembered
        self._large: deque[bytes] = deque()  # those of `_ids` whose results are large
        self._large_bytes = 0
        # By sender, oldest first: its highest forgotten id, and when one was last forgotten.
        self._floors: dict[bytes, tuple[bytes, int]] = {}
        # When the newest dropped floor was last raised, and its age when it was dropped.
        self._dropped: tuple[int, int] | None = None
        if content is not None:
            if (age := content.dropped_age_us) is not None:
                self._dropped = now - age, age
            self._floors = {each[:REQUEST_ID_PREFIX_SIZE]: (each, now) for each in content.floors}
            assert len(content.ids) == len(content.results) == sum(n for _, n in content.runs)
            self._ids.extend(content.ids)
            self._runs.extend(content.runs)
            self._since.extend([now] * len(content.runs))
            self._results.update(zip(content.ids, content.results, strict=True))
            for request_id, result in zip(content.ids, content.results, strict=True):
                if len(result) > LARGE_RESULT_BYTES:
                    self._large.append(request_id)
                    self._large_bytes += len(result)

    def __len__(self) -> int:
        return len(self._ids)

    def is_full(self, timestamp: int, now: int) -> bool:
        """Whether writes must be refused, because the memory is full of requests that are too young to forget.

        Requests that a replica replayed after its start are young only by its own clock. They may be forgotten once
        `timestamp` is late enough after theirs.
        """
        if len(self._ids) < REQUESTS_MAX:
            return False
        return self._since[0] >= now - MEMORY_US and self._runs[0][0] >= timestamp - MEMORY_US

    def get(self, request_id: bytes) -> list[ActionResult] | None:
        """The results of a remembered request, empty if they are forgotten; None for an unknown request."""
        data = self._results.get(request_id)
        return None if data is None else _decode(data)

    def may_have_forgotten(self, request_id: bytes) -> bool | None:
        """Whether a request that `get` does not know may have been done; None if its floor may be gone."""
        floor = self._floors.get(request_id[:REQUEST_ID_PREFIX_SIZE])
        if floor is None:
            return None if self._dropped else False
        return request_id <= floor[0]

    def link_age_s_max(self, now: int) -> float:
        """Return the age from which a link may hold copies of requests whose floors were dropped."""
        return (now - self._dropped[0]) / 1_000_000 if self._dropped else math.inf

    def results_of(self, request: Write) -> list[ActionResult] | None:
        """Return what `get` does, but nothing for a request that is only part of what was done under its id.

        That happens to the items of a batch whose partition has been split since.
        """
        results = self.get(request.request_id)
        if not results or not request.actions:
            return results
        is_refusal = results[-1].old_size == REFUSED
        count = len(request.actions) + sum(len(each.actions) for each in request.others or ())
        return results if len(results) == count + is_refusal else []

    def remember(
        self, request_id: bytes, timestamp: int, results: list[ActionResult], now: int
    ) -> None:
        """Store a request's results; storing them again (for a replayed entry) changes nothing."""
        if request_id in self._results:
            return
        data = _encode(results)
        self._results[request_id] = data
        self._ids.append(request_id)
        runs = self._runs
        if runs and runs[-1][0] == timestamp:
            runs[-1] = timestamp, runs[-1][1] + 1
        else:
            runs.append((timestamp, 1))
            self._since.append(now)
        if len(data) > LARGE_RESULT_BYTES:
            self._large.append(request_id)
            self._large_bytes += len(data)
            while self._large_bytes > RESULT_BYTES_MAX and len(self._large) > 1:
                oldest = self._large.popleft()
                self._large_bytes -= len(self._results[oldest])
                self._results[oldest] = _FORGOTTEN

    def expire(self, now: int) -> None:
        """Forget the requests that are too old, and raise their senders' floors."""
        runs, since, floors = self._runs, self._since, self._floors
        oldest = now - MEMORY_US
        while runs and (since[0] < oldest or len(self._ids) > REQUESTS_HARD_MAX):
            since.popleft()
            for _ in range(runs.popleft()[1]):
                request_id = self._ids.popleft()
                data = self._results.pop(request_id)
                if self._large and self._large[0] == request_id:
                    self._large.popleft()
                    self._large_bytes -= len(data)
                sender = request_id[:REQUEST_ID_PREFIX_SIZE]
                floor = floors.pop(sender, None)
                if floor is None:
                    self._drop_floors(now)
                elif floor[0] > request_id:  # requests overtake each other
                    request_id = floor[0]
                floors[sender] = request_id, now

    def _drop_floors(self, now: int) -> None:
        """Make room for the floor of a new sender, and drop those of senders that have long been silent."""
        floors = self._floors
        while floors:
            sender = next(iter(floors))
            _, raised = floors[sender]
            if len(floors) < FLOORS_MAX and raised >= now - FLOOR_US:
                return
            del floors[sender]
            self._dropped = raised, now - raised

    def content(self) -> RememberedRequests:
        """Return the memory's content for a checkpoint or snapshot.

        A checkpoint takes that of all replicas in one turn, so this makes no object for a request or a run.
        """
        return RememberedRequests(
            list(self._runs),
            list(self._ids),
            list(self._results.values()),
            [request_id for request_id, _ in self._floors.values()],
            self._dropped[1] if self._dropped else None,
        )
