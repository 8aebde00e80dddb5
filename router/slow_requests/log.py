"""One router's log of slow requests: a line for each, at a bounded rate, and the newest entries in memory.

Requests are slowest when the cluster is in trouble. So nothing is sent or stored, and a request beyond the rate is
only counted.
"""

import logging
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf, nextafter
from typing import Final

import msgspec

from datamodel.api.operations import BY_NAME, Access
from datamodel.listings import page_of
from router.audit.items import parts_of
from router.context import Caller, Services
from router.slow_requests.entries import entry_of
from runtime.cluster.environment import Timer
from runtime.inspection.slow_requests import LIMIT_MAX, Question, Report, SlowRequest

log = logging.getLogger(__name__)

BURST: Final = 50
"""Entries that may be made at once, which is enough to see what the requests of one failover have in common."""
ENTRIES_PER_S: Final = 1.0
"""The rate after a burst. A day of trouble then adds about 100 MB to a router's log."""
KEPT_MAX: Final = 2000
"""Entries in memory, a few megabytes: half an hour at the full rate. The oldest is forgotten first."""
DROPPED_TOLD_S: Final = 10.0
"""How long dropped requests are counted before one line says how many they were."""

_OPERATIONS: Final = frozenset(
    name for name, operation in BY_NAME.items() if operation.access is not Access.MANAGE
)
"""The operations on items and streams. Others wait by design: for a job, a function, an admin or another region."""


@dataclass(slots=True)
class _Dropped:
    """The requests that one line tells of. The times are those of the first and the last, in Unix seconds."""

    first_s: float
    last_s: float
    count: int = 0
    longest_s: float = 0.0


class SlowLog:
    """The slow requests of one router. All methods run on the loop's thread."""

    def __init__(self, services: Services, threshold_ms: int) -> None:
        """Take the calls of these services that last `threshold_ms` or more; none if that is 0."""
        self._services = services
        self._threshold_ms = threshold_ms
        self._started_s = services.wall_clock()
        self._entries: deque[SlowRequest] = deque(maxlen=KEPT_MAX)
        self._dropped: deque[_Dropped] = deque(maxlen=KEPT_MAX)
        self._telling: Timer | None = None  # while the last of `_dropped` has had no line
        self._tokens, self._filled_at = float(BURST), services.now()
        services.slow_s, services.note_slow = threshold_ms / 1000 or inf, self.note

    def note(self, caller: Caller, started: float, code: str, tables: Sequence[str] | None) -> None:
        """Take a slow call that ends now. This never raises, so that the client gets its answer.

        Args:
            caller: The call.
            started: When it arrived, on the monotonic clock.
            code: The name of its exception; empty if it has succeeded.
            tables: The tables that a DAX call names. None for other calls, whose requests are searched for them.
        """
        # A DAX call is noted as a whole, and not the operation of DynamoDB that it leads to.
        if tables is None and (
            caller.operation not in _OPERATIONS or caller.context.transport == "DAX"
        ):
            return
        now = self._services.now()
        self._tokens = min(BURST, self._tokens + (now - self._filled_at) * ENTRIES_PER_S)
        self._filled_at = now
        if self._tokens < 1:
            self._drop(now - started)
            return
        self._tokens -= 1
        try:
            references = [part.reference for part in parts_of(caller)] if tables is None else tables
            self._keep(entry_of(caller, started, code, references))
        except Exception:
            log.exception(
                "a slow request could not be logged", extra={"operation": caller.operation}
            )

    def _keep(self, entry: SlowRequest) -> None:
        # The time is an entry's key in the pages, and a coarse clock gives the same one twice.
        taken = {each.time_s for each in self._entries}
        while entry.time_s in taken:
            entry.time_s = nextafter(entry.time_s, inf)
        self._entries.append(entry)
        self._services.metrics.slow_requests["logged"] += 1
        fields = msgspec.to_builtins(entry)
        del fields["time_s"]  # every line has its time
        log.info("slow request", extra=fields)

    def _drop(self, duration_s: float) -> None:
        services = self._services
        services.metrics.slow_requests["dropped"] += 1
        now_s = services.wall_clock()
        if self._telling is None:
            self._dropped.append(_Dropped(now_s, now_s))
            self._telling = services.client.call_later(DROPPED_TOLD_S, self._tell_dropped)
        dropped = self._dropped[-1]
        dropped.count += 1
        dropped.last_s, dropped.longest_s = now_s, max(dropped.longest_s, duration_s)

    def _tell_dropped(self) -> None:
        self._telling, dropped = None, self._dropped[-1]
        log.info(
            "slow requests were dropped",
            extra={"count": dropped.count, "longest_ms": round(dropped.longest_s * 1000)},
        )

    def stop(self) -> None:
        """Say what was dropped and has had no line yet."""
        if self._telling is not None:
            self._telling.cancel()
            self._tell_dropped()

    def report(self, question: Question) -> Report:
        """Return the entries that an admin asks for."""
        since_s, until_s = question.since_s, question.until_s or inf
        limit = min(max(question.limit, 1), LIMIT_MAX)
        matching = {
            entry.time_s: entry
            for entry in self._entries
            if since_s <= entry.time_s
            and entry.duration_ms >= question.min_duration_ms
            and question.request_id in ("", entry.request_id)
            and (not question.table_name or question.table_name in entry.tables)
        }
        page, last = page_of(matching, until_s, limit, descending=True)
        is_full = len(self._entries) == KEPT_MAX
        return Report(
            threshold_ms=self._threshold_ms,
            kept_since_s=self._entries[0].time_s if is_full else self._started_s,
            dropped=sum(
                each.count
                for each in self._dropped
                if each.last_s >= since_s and each.first_s < until_s
            ),
            requests=page,
            has_more=last is not None,
        )

    async def answer(self, question: bytes) -> bytes:
        """Answer an inspection with `report`."""
        return msgspec.json.encode(self.report(msgspec.json.decode(question, type=Question)))
