"""The bounded queue between requests and the audit trail's destination.

A request never waits for the destination. When the queue is full, events are dropped, and the metrics, the log and
the trail itself say how many.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Final, NamedTuple, TypeAlias
from uuid import UUID

from prometheus_client import Counter, Gauge

from datamodel.formatting import iso_time
from runtime.audit.events import OWN_SOURCE, Event, encode_event
from runtime.process.platform import Platform

log = logging.getLogger(__name__)

QUEUE_BYTES_MAX: Final = 16 << 20
"""Maximum size of queued events. A quarter is reserved for changes, so reads and refusals cannot displace them."""
ANONYMOUS_BURST_BYTES: Final = 8 << 20
ANONYMOUS_BYTES_PER_S: Final = 4096
"""The budget for callers without a valid key. Without it they could rotate all history away within minutes."""
BATCH_BYTES_MAX: Final = 1 << 20
GATHER_S: Final = 0.05
"""How long an event waits for others to share its write."""
RETRY_S: Final = 1.0
WARNING_INTERVAL_S: Final = 10.0
"""The least time between two warnings of a kind, and between two `EventsDropped` events."""
STOP_WAIT_S: Final = 2.0
"""How long a process that stops, or is searched, waits for the destination."""


class Entry(NamedTuple):
    """An encoded event, with its time in Unix seconds and its `eventID`."""

    time_s: float
    event_id: str
    line: bytes


Sink: TypeAlias = Callable[[Sequence[Entry]], Awaitable[None]]
"""Writes entries. After an `OSError` it is given them again."""


class Trail:
    """The audit trail of one process. All methods run on the loop's thread.

    Attributes:
        first_written_s: The `eventTime` of the first event that was written; infinite until then.
    """

    def __init__(
        self,
        sink: Sink,
        platform: Platform,
        process: str,
        region: str,
        account_id: str,
        queue_bytes_max: int = QUEUE_BYTES_MAX,
    ) -> None:
        self.first_written_s = inf
        self._sink = sink
        self._platform = platform
        self._process = process
        self._origin = {"awsRegion": region, "recipientAccountId": account_id}
        self._queue_bytes_max = queue_bytes_max
        self._queue: deque[Entry] = deque()
        self._queued_bytes = 0
        self._written_count = 0
        self._unreported: dict[
            str, int
        ] = {}  # dropped events by name; only known operations have one
        self._warned_at: dict[str, float] = {}
        self._writing: asyncio.Task[None] | None = None
        self._reporting: asyncio.TimerHandle | None = None
        self._anonymous_bytes_left: float = ANONYMOUS_BURST_BYTES
        self._refilled_at = platform.now()
        registry = platform.registry
        self._written = Counter(
            "quorate_audit_events_written", "Audit events written.", registry=registry
        )
        self._dropped = Counter(
            "quorate_audit_events_dropped",
            "Audit events lost to a full queue or to the budget for callers without a key.",
            registry=registry,
        )
        self._failures = Counter(
            "quorate_audit_write_failures", "Failed writes of audit events.", registry=registry
        )
        queued = Gauge(
            "quorate_audit_queue_bytes", "Audit events that wait to be written.", registry=registry
        )
        queued.set_function(lambda: self._queued_bytes)

    def record(self, event: Event, *, is_anonymous: bool = False) -> None:
        """Queue an event, or count it as dropped. Its time, id, region and account are added here.

        `is_anonymous` says that the call failed before its caller had proven anything.
        """
        if is_anonymous and not self._has_anonymous_budget():
            self._drop(event["eventName"])
            return
        entry = self._entry(event)
        is_change = not (
            event.get("readOnly") or event.get("eventCategory") == "Data" or "errorCode" in event
        )
        limit = self._queue_bytes_max if is_change else self._queue_bytes_max * 3 // 4
        if self._queued_bytes + len(entry.line) <= limit:
            self._enqueue(entry)
            if is_anonymous:
                self._anonymous_bytes_left -= len(entry.line)
        else:
            self._drop(event["eventName"])

    def _has_anonymous_budget(self) -> bool:
        now = self._platform.now()
        earned = (now - self._refilled_at) * ANONYMOUS_BYTES_PER_S
        self._anonymous_bytes_left = min(self._anonymous_bytes_left + earned, ANONYMOUS_BURST_BYTES)
        self._refilled_at = now
        return self._anonymous_bytes_left > 0

    def _drop(self, name: str) -> None:
        if not self._unreported:
            self._report_later()
        self._unreported[name] = self._unreported.get(name, 0) + 1
        self._dropped.inc()
        self._warn("audit events are dropped", dropped=sum(self._unreported.values()))

    async def flush(self) -> int:
        """Wait for what is queued now, for `STOP_WAIT_S` at most. Return how many events the trail lacks."""
        wanted = self._written_count + len(self._queue)
        with suppress(TimeoutError):
            async with asyncio.timeout(STOP_WAIT_S):
                while self._written_count < wanted:  # noqa: ASYNC110 - rare, and writes pay nothing for it
                    await asyncio.sleep(GATHER_S)
        return max(wanted - self._written_count, 0) + sum(self._unreported.values())

    async def stop(self) -> None:
        """Write what is queued, for `STOP_WAIT_S` at most, and log how many events are left."""
        if self._reporting is not None:
            self._reporting.cancel()
        self._report_dropped()
        if self._writing is not None:
            await asyncio.wait([self._writing], timeout=STOP_WAIT_S)
            self._writing.cancel()
        if self._queue:
            log.error("audit events were not written", extra={"dropped": len(self._queue)})

    def _entry(self, event: Event) -> Entry:
        now_s = self._platform.wall_clock()
        event_id = str(UUID(bytes=self._platform.random_bytes(16), version=4))
        category = event.get("eventCategory", "Management")
        whole = {
            "eventVersion": "1.08",
            "eventTime": iso_time(now_s),
            "eventType": "AwsApiCall",
            **event,
            "eventID": event_id,
            "eventCategory": category,
            "managementEvent": category == "Management",
            **self._origin,
            "additionalEventData": {
                "process": self._process,
                **event.get("additionalEventData", {}),
            },
        }
        return Entry(now_s, event_id, encode_event(whole))

    def _enqueue(self, entry: Entry) -> None:
        self._queue.append(entry)
        self._queued_bytes += len(entry.line)
        if self._writing is None or self._writing.done():
            self._writing = asyncio.get_running_loop().create_task(self._write_all())

    async def _write_all(self) -> None:
        while self._queue:
            if self._queued_bytes < BATCH_BYTES_MAX:
                await asyncio.sleep(GATHER_S)
            batch = self._next_batch()
            try:
                await self._sink(batch)
            except OSError as error:
                self._failures.inc()
                self._warn("cannot write the audit trail", reason=str(error))
                await asyncio.sleep(RETRY_S)
                continue
            for _ in batch:
                self._queued_bytes -= len(self._queue.popleft().line)
            self._written.inc(len(batch))
            self._written_count += len(batch)
            self.first_written_s = min(self.first_written_s, batch[0].time_s // 1)

    def _next_batch(self) -> list[Entry]:
        batch: list[Entry] = []
        size = 0
        for entry in self._queue:
            size += len(entry.line)
            if batch and size > BATCH_BYTES_MAX:
                break
            batch.append(entry)
        return batch

    def _report_later(self) -> None:
        def report() -> None:
            if self._queued_bytes < self._queue_bytes_max:
                self._report_dropped()
            else:
                self._report_later()

        self._reporting = asyncio.get_running_loop().call_later(WARNING_INTERVAL_S, report)

    def _report_dropped(self) -> None:
        if not self._unreported:
            return
        counts, self._unreported = self._unreported, {}
        event = {
            "eventType": "AwsServiceEvent",
            "userIdentity": {"type": "AWSService", "invokedBy": OWN_SOURCE},
            "eventSource": OWN_SOURCE,
            "eventName": "EventsDropped",
            "serviceEventDetails": {"count": sum(counts.values()), "byEventName": counts},
        }
        self._enqueue(self._entry(event))

    def _warn(self, message: str, **fields: object) -> None:
        now = self._platform.now()
        if now - self._warned_at.get(message, -inf) >= WARNING_INTERVAL_S:
            self._warned_at[message] = now
            log.warning(message, extra=fields)
