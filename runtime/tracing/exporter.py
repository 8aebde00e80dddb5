"""Gets spans to a collector. The loop only appends to a queue; a thread of its own waits for the network.

The thread sleeps while the queue is empty. It follows no redirect and uses no proxy.
"""

import logging
import threading
from collections import deque
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from prometheus_client import CollectorRegistry, Counter

from runtime.tracing.destination import Destination
from runtime.tracing.otlp import Attributes, decode_rejection, encode_request
from runtime.trust import https_context

log = logging.getLogger(__name__)

QUEUED_SPANS_MAX: Final = 8192
"""Maximum number of queued spans, of about 300 bytes each. Further spans are dropped."""
BATCH_SPANS_MAX: Final = 1024
GATHER_S: Final = 5.0
"""How long a span waits for others to fill its batch, as in OpenTelemetry's SDKs. A post is expensive."""
RETRY_PAUSES_S: Final = (1.0, 2.0, 4.0, 8.0)
"""Pauses between the attempts of one batch. After the last attempt the batch is dropped."""
RETRY_AFTER_S_MAX: Final = 300.0
"""Maximum pause that a collector's `Retry-After` can request."""
ANSWER_BYTES_MAX: Final = 64 << 10
"""Maximum bytes of an answer's body that are read."""
POST_TIMEOUT_S: Final = 10.0
"""Timeout for each step of a post."""
CLOSE_WAIT_S: Final = 1.0
"""How long a process that ends waits for its last spans to leave."""
_PASSING: Final = (429, 502, 503, 504)
"""The statuses after which OTLP allows another attempt."""


class _Answer(NamedTuple):
    status: int
    retry_after_s: float
    body: bytes


class Exporter:
    """The queue of one process's spans, and the thread that empties it."""

    def __init__(
        self, destination: Destination, resource: Attributes, registry: CollectorRegistry
    ) -> None:
        """Start the thread.

        Args:
            destination: The collector.
            resource: Describes this process.
            registry: Shows how many spans were exported and dropped.

        Raises:
            OSError: The file of CAs cannot be used.
        """
        self._url = destination.url
        is_plain = urlsplit(destination.url).scheme == "http"
        self._trust = None if is_plain else https_context(destination.authority_file)
        self._headers = {**destination.headers, "Content-Type": "application/x-protobuf"}
        self._resource = resource
        self._exported = Counter(
            "quorate_trace_spans_exported", "Spans that the collector took.", registry=registry
        )
        self._dropped = Counter(
            "quorate_trace_spans_dropped",
            "Spans lost to a full queue, or to a collector that did not take them.",
            registry=registry,
        )
        self._queue: deque[bytes] = deque()
        self._has_work = threading.Event()
        self._is_due = threading.Event()
        self._is_closing = threading.Event()
        self._is_failing = False
        self._thread = threading.Thread(target=self._run, name="traces", daemon=True)
        self._thread.start()

    def take(self, span: bytes) -> None:
        """Queue a span of `otlp.encode_span`, or drop it if the queue is full. Never waits."""
        if len(self._queue) >= QUEUED_SPANS_MAX:
            self._dropped.inc()
            return
        self._queue.append(span)
        if not self._has_work.is_set():
            self._has_work.set()
        if len(self._queue) == BATCH_SPANS_MAX:
            self._is_due.set()

    def close(self) -> None:
        """Try once to send what is queued. Returns after `CLOSE_WAIT_S` at most."""
        self._is_closing.set()
        self._is_due.set()
        self._has_work.set()
        self._thread.join(CLOSE_WAIT_S)

    def _run(self) -> None:
        queue = self._queue
        while queue or not self._is_closing.is_set():
            self._has_work.wait()
            self._is_due.clear()  # before the checks, so that no later wake-up is missed
            if len(queue) < BATCH_SPANS_MAX and not self._is_closing.is_set():
                self._is_due.wait(GATHER_S)
            self._has_work.clear()
            batch = [queue.popleft() for _ in range(min(len(queue), BATCH_SPANS_MAX))]
            if batch:
                taken = self._deliver(encode_request(self._resource, batch), len(batch))
                self._exported.inc(taken)
                self._dropped.inc(len(batch) - taken)
            if queue or self._is_closing.is_set():
                self._has_work.set()

    def _deliver(self, body: bytes, spans: int) -> int:
        """Post until the collector takes the batch or refuses it for good; return how many spans it took."""
        # After the last attempt there is a pause only if the collector asks for one. The next batch waits for it.
        for pause_s in (*RETRY_PAUSES_S, 0.0):
            try:
                answer = self._post(body)
            except OSError as error:
                self._note(str(error))
                wait_s = pause_s
            else:
                if 200 <= answer.status < 300:
                    rejected, why = decode_rejection(answer.body)
                    rejected = min(rejected, spans)
                    self._note(f"{rejected} of {spans} spans rejected: {why}" if rejected else "")
                    return spans - rejected
                self._note(f"status {answer.status}")
                if answer.status not in _PASSING:
                    break
                wait_s = max(pause_s, answer.retry_after_s)
            if wait_s and self._is_closing.wait(wait_s):
                break
        return 0

    def _post(self, body: bytes) -> _Answer:
        import urllib3  # in this thread, so that the process starts no slower

        options = {"timeout": POST_TIMEOUT_S, "retries": False, "preload_content": False}
        try:
            with (
                urllib3.PoolManager(ssl_context=self._trust, headers=self._headers) as pool,
                pool.urlopen("POST", self._url, redirect=False, body=body, **options) as response,
            ):
                content, asked_s = b"", 0.0
                # The status holds without these two.
                with suppress(urllib3.exceptions.HTTPError):
                    content = response.read(ANSWER_BYTES_MAX)
                with suppress(urllib3.exceptions.InvalidHeader, ValueError, OverflowError):
                    asked_s = urllib3.Retry().get_retry_after(response) or 0.0
                return _Answer(response.status, min(asked_s, RETRY_AFTER_S_MAX), content)
        except (urllib3.exceptions.HTTPError, UnicodeError) as error:
            raise OSError(f"{type(error).__name__}: {error}") from None

    def _note(self, failure: str) -> None:
        """Log when the collector begins to fail, and when it has stopped."""
        if failure and not self._is_failing:
            log.warning("the collector does not take spans", extra={"reason": failure[:200]})
        elif self._is_failing and not failure:
            log.info("the collector takes spans again")
        self._is_failing = bool(failure)
