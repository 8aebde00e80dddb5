"""A `Call` is one request between `Dispatcher.dispatch` and its reply.

Each module of `router/operations` has a `handle(request, call)`:

 - on the hot path a plain function that ends, now or in a later callback, with `call.succeed` or `call.fail`;
   what it or a callback of `call.ask` raises becomes the answer (a `DynamoDBError`) or a 500 (anything else);
 - elsewhere a coroutine function that returns the body (bytes, or members to encode) or raises.

Either way the client gets exactly one reply.
"""

import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NoReturn, TypeVar

from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import (
    ConditionalCheckFailedError,
    DynamoDBError,
    InternalServerError,
    OverloadError,
    TransactionConflictError,
    error_body,
)
from datamodel.partiql import Exists, Statement
from proto.wire.answer_sizes import SMALL_ANSWER_BYTES, TooLarge
from proto.wire.messages import (
    Answer,
    Reason,
    Refused,
    Write,
    WrongPartition,
)
from router.admission.answer_budget import (
    ByteBudget,
)
from router.admission.capacity import write_units
from router.admission.flows import Flow
from router.context import Reply, Services
from router.measuring import events
from router.metrics import OperationMetrics
from router.request_context import RequestContext
from router.routing.failures import FAILURES, as_repeated, error_of, for_write_in_doubt
from router.routing.partition_map import TableEntry
from runtime.cluster.client import ClusterClient
from runtime.cluster.groups import GroupRequest
from runtime.cluster.pending_request import WrongPartitionInDoubt
from runtime.cluster.routing.in_flight import with_time_left
from runtime.cluster.timeline import Cause, timed
from runtime.history.tallies import Involved, Tally
from runtime.time_bounds import DEADLINE_S, REQUEST_TIMEOUT_S, WAIT_S_MAX

log = logging.getLogger(__name__)

_Found = TypeVar("_Found")


class Call:
    """One request on its way to its one reply.

    Attributes:
        flow: The flow in whose window it has a place.
        has_begun: Whether the request has passed its own checks, so that its table is looked up.
        request: The request; None until it has been read.
        judged: By name, the tables for which it was authorised; None for a missing one. Unset in an exempt call.
        statements: Its parsed PartiQL statements, each with the members that it came with. Unset in other calls.
        tally: Counts it for the tables that it has opened; None if there are none, or no history is kept.
        watched: Its one key, if Contributor Insights are on for its table.
    """

    __slots__ = (
        "_budget",
        "_budget_bytes",
        "_done",
        "_entry",
        "_is_in_doubt",
        "_is_open",
        "_is_repeated_write",
        "_leader",
        "_make",
        "_metrics",
        "_reply",
        "context",
        "deadline",
        "flow",
        "has_begun",
        "judged",
        "request",
        "services",
        "started",
        "statements",
        "tally",
        "watched",
    )

    judged: dict[str, TableDescription | None]
    statements: Sequence[tuple[Statement | Exists, Any]]
    # Set on the way, not for each request that begins: by `ask`.
    _make: Callable[[TableEntry], GroupRequest]
    _done: Callable[[TableEntry, Answer], None]

    def __init__(
        self,
        services: Services,
        metrics: OperationMetrics,
        context: RequestContext,
        reply: Reply,
    ) -> None:
        """Begin a call. Its deadline runs from now."""
        self.services = services
        self.context = context
        self.started = services.now()
        remaining_s = context.time_remaining_s
        self.deadline = self.started + (
            REQUEST_TIMEOUT_S if remaining_s is None else min(remaining_s, REQUEST_TIMEOUT_S)
        )
        self._metrics = metrics
        self._reply = reply
        self._is_open = True
        self._is_repeated_write = False
        self._is_in_doubt = (
            False  # an attempt of its write had no answer, and may have been executed
        )
        self._budget: ByteBudget | None = (
            None  # the budget in which this request has reserved bytes
        )
        self._budget_bytes = 0
        self.flow: Flow | None = None
        self.has_begun = False
        self.request: Any = None
        self.tally: Tally | Involved | None = None
        self.watched: events.Watched | None = None

    @property
    def operation(self) -> str:
        """Name of the operation."""
        return self._metrics.operation

    @property
    def timeout_ms(self) -> int:
        """Return the time left until the deadline, at least a millisecond."""
        left_ms = int((self.deadline - self.services.now()) * 1000)
        return left_ms if left_ms > 0 else 1

    @property
    def _allowed_s(self) -> float:
        remaining_s = self.context.time_remaining_s
        return DEADLINE_S if remaining_s is None else min(remaining_s, DEADLINE_S)

    @property
    def waits_until(self) -> float:
        """The latest end of any wait in the router. It leaves time for the execution."""
        return self.started + max(self._allowed_s - REQUEST_TIMEOUT_S, self._allowed_s / 2)

    @property
    def last_deadline(self) -> float:
        """The time by which even a request with much to do must be answered."""
        return self.started + self._allowed_s

    def resume(self) -> None:
        """Start the timeout of the execution after a wait in the router, within the request's one deadline."""
        self.deadline = min(self.services.now() + REQUEST_TIMEOUT_S, self.last_deadline)

    # --- the reply ---

    @property
    def is_open(self) -> bool:
        """Whether the reply is still to come."""
        return self._is_open

    def succeed(self, body: bytes) -> None:
        """Answer 200 with this JSON body."""
        metrics, seconds, tally = self._metrics, self._end() - self.started, self.tally
        metrics.observe(200, seconds)
        if seconds >= self.services.slow_s:
            self.services.note_slow(self, self.started, "", None)
        if tally is not None:
            latencies = tally.latencies.get(metrics.operation)
            if latencies is None:
                tally.succeeded(metrics.operation, seconds * 1000)
            else:
                latencies.append(seconds * 1000)
        if self.context.is_observed:
            self.services.access.finished(self, body, None)
        self._reply(200, body)
        if len(body) > SMALL_ANSWER_BYTES:
            self.services.answers.replied(self.context)

    def fail(self, error: DynamoDBError) -> None:
        """Answer with the error's status and body."""
        self._end()
        status, body = self._render(error)
        seconds = self.services.now() - self.started
        self._metrics.observe(status, seconds, error.code)
        if seconds >= self.services.slow_s:
            self.services.note_slow(self, self.started, error.code, None)
        events.count_failure(self.services.count_event, self._metrics, self.tally, error)
        if self.watched is not None:
            events.note_throttled_call(self.watched, error)
        if self.context.is_observed:
            self.services.access.finished(self, b"", error)
        self._reply(status, body)

    def _render(self, error: DynamoDBError) -> tuple[int, bytes]:
        return error.http_status, error_body(error)

    def _end(self) -> float:
        """Give back what the call holds, and return the time."""
        assert self._is_open, "a request has one reply"
        self._is_open = False
        # These callbacks refer back to this call. Without that cycle a request is freed with its reply. Otherwise
        # garbage collection would be a seventh of a router's work, and cause a pause now and then.
        self._make = self._done = _unused
        now = self.services.now()
        if self.flow is not None:
            self.flow.leave(self, now)
        if self._budget is not None:
            self._budget.leave(self._budget_bytes)
        return now

    def fail_internally(self) -> None:
        """Answer 500 because of an exception that is being handled: our own bug. The client sees no details."""
        log.exception(  # noqa: LOG004 - called from handlers of exceptions
            "request failed",
            extra={
                "request_id": self.context.request_id.decode(),
                "operation": self._metrics.operation,
            },
        )
        if self._is_open:
            self.fail(InternalServerError())

    # --- tables (`tables` opens them) ---

    def refresh(self, entry: TableEntry, run: Callable[[TableEntry], None]) -> None:
        """Go on with a table once it has been looked up anew; see `PartitionMap.refresh`."""

        def go_on(found: TableEntry) -> None:
            self.authorise_again(entry, found)
            run(found)

        self.services.tables.refresh(entry, self.timed(Cause.CATALOG, self.guard(go_on)))

    def timed(self, cause: Cause, then: Callable[[_Found], None]) -> Callable[[_Found], None]:
        """Begin a wait in the request's timeline, and return a callback that ends it and calls `then`."""
        return timed(self.context.timeline, cause, self.services.now, then)

    def authorise_again(self, before: TableEntry, found: TableEntry) -> None:
        """Authorise the call again if a name that it uses may stand for another table or index now.

        Raises:
            DynamoDBError: The caller may not do this to the new one.
        """
        authorise = self.services.authorise
        if authorise is not None and (
            found.description.table_id != before.description.table_id
            or found.global_indexes.keys() != before.global_indexes.keys()
        ):
            authorise(self, found.name, found.description)

    def guard(self, run: Callable[[_Found], None]) -> Callable[[_Found | DynamoDBError], None]:
        """A callback that goes on with what was found; an error that it is given, or that `run` raises, becomes
        this request's reply.
        """

        def guarded(found: _Found | DynamoDBError) -> None:
            try:
                if isinstance(found, DynamoDBError):
                    self.fail(found)
                else:
                    run(found)
            except DynamoDBError as error:
                self.fail(error)
            except Exception:  # noqa: BLE001 - logged there; the client must get its reply
                self.fail_internally()

        return guarded

    # --- memory budget for large answers and writes (`admission.answer_budget`), held until the reply ---

    def answer_max(self, client: ClusterClient) -> int:
        """Return the bytes of items that the client's next answer may have; 0, for any, once budget is reserved."""
        if self._budget is not None:
            return 0
        return self.services.answers.share(client.in_flight)

    def take_budget(self, least: int, most: int) -> int:
        """Reserve answer budget if some is free now; see `ByteBudget.take`."""
        budget = self.services.answers
        size = budget.take(least, most)
        if size:
            self._budget = budget
            self._budget_bytes += size
        return size

    def wait_for_budget(self, size: int, run: Callable[[], None]) -> None:
        """Call `run` when answer budget, or more of it, is reserved."""
        self._wait_for(self.services.answers, size, run)

    def wait_to_write(self, size: int, run: Callable[[], None]) -> None:
        """Call `run` when write budget is reserved, as `wait_for_budget` does. A small write needs none."""
        if size > SMALL_ANSWER_BYTES:
            self._wait_for(self.services.writes, size, run)
        else:
            run()

    def _wait_for(self, budget: ByteBudget, size: int, run: Callable[[], None]) -> None:
        def go_on(has_room: bool) -> None:
            if not self._is_open:
                if has_room:
                    budget.leave(size)
            elif has_room:
                self._budget = budget
                self._budget_bytes += size
                if not budget.is_stopping:  # then nothing waits, and no more time is left
                    self.resume()
                self.guard(lambda _: run())(None)
            else:
                self.fail(OverloadError())

        until = min(self.services.now() + WAIT_S_MAX, self.waits_until)
        budget.wait(size, until, self.timed(Cause.MEMORY, go_on))

    # --- the cluster ---

    def ask(
        self,
        entry: TableEntry,
        make: Callable[[TableEntry], GroupRequest],
        done: Callable[[TableEntry, Answer], None],
        leader: bool = True,
    ) -> None:
        """Send a request to a partition of a table. Refusals and transient failures become this call's reply.

        Args:
            entry: The table.
            make: Checks the request against the table and builds it for the partition that owns its key; called
                again, with a newer entry, when the partition has moved.
            done: Takes the entry that was asked and the answer: `Value`, `Written` or `Page`, as the request
                has it.
            leader: Whether only the leader may answer.
        """
        self._entry = entry
        self._make = make
        self._done = done
        self._leader = leader
        request = make(entry)
        if type(request) is Write and (size := _size_of(request)) > SMALL_ANSWER_BYTES:
            self.wait_to_write(size, partial(self._send, request))
        else:
            self.services.clients[entry.cluster].call(
                request, self._answered, self.deadline, leader, self.context.timeline
            )

    def _send(self, request: GroupRequest) -> None:
        client = self.services.clients[self._entry.cluster]
        request = with_time_left(request, self.deadline - self.services.now())
        client.call(request, self._answered, self.deadline, self._leader, self.context.timeline)

    def _answered(self, answer: Answer) -> None:
        try:
            if type(answer) not in FAILURES:
                self._done(self._entry, answer)
            elif isinstance(answer, WrongPartition):
                self._follow(answer)
            elif isinstance(answer, TooLarge):
                self.wait_for_budget(answer.size, partial(self._ask_again, self._entry))
            else:
                self.fail(self._error_of(answer))
        except DynamoDBError as error:
            self.fail(error)
        except Exception:  # noqa: BLE001 - logged there; the client must get its reply
            self.fail_internally()

    def _follow(self, answer: WrongPartition) -> None:
        """Ask again where the key is now, unless that could execute a write twice."""
        entry = self._entry
        self._is_in_doubt |= isinstance(answer, WrongPartitionInDoubt)
        if not self._is_in_doubt:
            self.refresh(entry, self._ask_again)
            return

        def go_on(found: TableEntry) -> None:
            self.authorise_again(entry, found)
            self._ask_again(found)

        def looked_up(found: TableEntry | DynamoDBError) -> None:
            self.guard(go_on)(for_write_in_doubt(entry, found))

        self.services.tables.refresh(entry, self.timed(Cause.CATALOG, looked_up))

    def _ask_again(self, entry: TableEntry) -> None:
        self._entry = entry
        request = self._make(entry)
        self._is_repeated_write = isinstance(request, Write)
        self._send(as_repeated(request))

    def _error_of(self, answer: Answer) -> DynamoDBError:
        if isinstance(answer, Refused) and answer.code == ConditionalCheckFailedError.code:
            reason = answer.reasons[0] if answer.reasons else Reason(answer.code)
            # A failed condition consumes what the write of the item as it is would.
            units = write_units(reason.old_size, 0)
            self._entry.usage.writes.used += units
            self.context.write_units += units
            events.count_failed_condition(self._entry, self.watched, units)
            return ConditionalCheckFailedError(reason.item)
        error = self.services.throughput.refusal_by_partition(self._entry, answer)
        error = error or error_of(answer, is_repeated_write=self._is_repeated_write)
        assert error is not None, "only failures get here"
        if isinstance(error, TransactionConflictError):
            events.count_conflict(self._entry)
        return error


def _size_of(request: Write) -> int:
    """Bytes of the one item that is written, or of the values for it."""
    action = request.actions[0]
    return len(action.body) + len(action.values or b"")


def _unused(*_: object) -> NoReturn:
    raise AssertionError("a request has one reply")
