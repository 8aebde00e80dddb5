"""Turns an operation's name and a body into exactly one reply, for HTTP and gRPC alike.

DynamoDB's operations (`router.operations.handlers`) take the fast path in this file. An unknown name gets an
`UnknownOperationException` without a message, as from the service.

The operations of all other services take the path in `router.services.serving`.
"""

import asyncio
import logging
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pkgutil import resolve_name
from typing import Any, Final, TypeAlias

import msgspec

from datamodel.api.large_requests import read_large_request
from datamodel.api.operations import OLDER, Wording
from datamodel.api.shapes import (
    decode_request,
    explain_request,
)
from datamodel.api.wording import NEWEST, WORDINGS, worded
from datamodel.errors import (
    DynamoDBError,
    InternalServerError,
    OverloadError,
    SerializationError,
    ServiceUnavailableError,
    UnknownOperationError,
    ValidationError,
)
from router.access.authentication import admit_at_once, admit_json, check_region, unless_malformed
from router.access.permissions.gate import authorise_request
from router.admission.flows import INITIAL_WINDOWS, Admission
from router.call import Call
from router.context import Reply, RequestContext, Services
from router.metrics import OperationMetrics
from router.operations.handlers import Handler
from router.services.serving import Implementation, ServiceCall
from router.services.table import DYNAMODB, AwsService, service_of
from router.turns import Late, Turns
from runtime.cluster.catalog import CatalogUnavailable, WriteOutcomeUnknown
from runtime.cluster.timeline import Cause, waiting
from runtime.time_bounds import REQUEST_TIMEOUT_S

log = logging.getLogger(__name__)

_SIGNING_NAME: Final = DYNAMODB.signing_name

_Work: TypeAlias = Coroutine[Any, Any, Mapping[str, Any] | bytes | None]

UNKNOWN = "Unknown"

CHECKED_TOGETHER_MAX: Final = 64
"""The most requests that wait for the end of the loop's turn to be checked together."""
SMALL_BODY_BYTES: Final = 64 << 10
"""Bodies up to this size are always decoded at once, which takes a few milliseconds at most."""
LARGE_BODY_BYTES: Final = 4 << 20
"""Bodies of this size or more are always decoded in steps between the router's other work (`turns`)."""
VALUES_AT_ONCE: Final = 5000
"""A body of medium size is decoded in steps if it has this many values, counted by their commas."""
LARGE_BODIES_BYTES_MAX: Final = 256 << 20
"""The default budget for all large bodies that are being decoded. Requests beyond it are throttled."""


@dataclass(frozen=True, slots=True)
class _Operation:
    name: str
    handle: Handler
    metrics: OperationMetrics
    wording: Wording
    admission: Admission | None


class Dispatcher:
    """Executes requests."""

    def __init__(
        self,
        services: Services,
        handlers: Mapping[str, Handler],
        wordings: Mapping[str, Wording] = WORDINGS[NEWEST],
        large_bodies_bytes_max: int = LARGE_BODIES_BYTES_MAX,
        admission: Admission | None = None,
    ) -> None:
        """Create a dispatcher.

        Args:
            services: What handlers may use.
            handlers: The handlers by operation.
            wordings: How the faults of each operation are worded; `OLDER` for those not listed.
            large_bodies_bytes_max: Bytes of large bodies that may be read at a time.
            admission: Decides when requests on items begin; None for handlers that ask no storage node.
        """
        self._services = services
        self._access = services.access
        self._admission = admission
        self._stops_at: float | None = None
        self._operations = {
            name: _Operation(
                name,
                handle,
                services.metrics.operation(name),
                wordings.get(name, OLDER),
                admission if name in INITIAL_WINDOWS else None,
            )
            for name, handle in handlers.items()
        }
        self._unknown = services.metrics.operation(UNKNOWN)
        # Running coroutines of handlers: the loop itself keeps no strong reference to a task.
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_debugging = log.isEnabledFor(logging.DEBUG)
        self._arrived: list[tuple[_Operation, bytes, Call]] = []
        self._turns = Turns(services.now)
        self._implementations: dict[AwsService, Implementation] = {}
        self._large_bodies_bytes = 0
        self._large_bodies_bytes_max = large_bodies_bytes_max

    def dispatch(self, operation: str, body: bytes, context: RequestContext, reply: Reply) -> None:
        """Execute; `reply(status, body)` is called exactly once, now or later, whatever happens.

        Args:
            operation: The name after the dot of X-Amz-Target, or anything.
            body: JSON of the request, or anything.
            context: What the transport knows of the request.
            reply: Takes the HTTP status and the body of the answer.
        """
        if self._is_debugging:
            log.debug(
                "request",
                extra={"operation": operation, "request_id": context.request_id.decode()},
            )
        if self._stops_at is not None:
            left_s = max(self._stops_at - self._services.now(), 0.0)
            if context.time_remaining_s is None or left_s < context.time_remaining_s:
                context.time_remaining_s = left_s
        known = self._operations.get(operation)
        if known is None:
            self._dispatch_elsewhere(operation, body, context, reply)
            return
        call = Call(self._services, known.metrics, context, reply)
        access = self._access
        if operation in access.observed:
            context.is_observed = True
        if access.is_open:
            context.is_exempt = True
            if access.other_regions and not _is_for_this_region(body, call):
                return
            if self._prepare(known, body, call):
                self._execute(known, body, call)
            return
        arrived = self._arrived
        if not arrived:
            asyncio.get_running_loop().call_soon(self._check_arrived)
        arrived.append((known, body, call))
        if len(arrived) >= CHECKED_TOGETHER_MAX or len(body) > SMALL_BODY_BYTES:
            self._check_arrived()

    def dispatch_with(
        self, services: Services, operation: str, body: bytes, context: RequestContext, reply: Reply
    ) -> None:
        """Execute like `dispatch`, for a call that is to use these services until its end."""
        usual, self._services = self._services, services
        try:
            self.dispatch(operation, body, context, reply)
        finally:
            self._services = usual

    def refuse_waiting(self) -> None:
        """Begin the router's stop: throttle each request that waits for its turn or for memory, now or later.

        Requests that need not wait are still executed, but their time ends with that of those in flight now.
        """
        services = self._services
        self._stops_at = services.now() + REQUEST_TIMEOUT_S
        for waits in (self._admission, self._turns, services.answers, services.writes):
            if waits is not None:
                waits.refuse_waiting()

    def _check_arrived(self) -> None:
        """Take the requests of one turn of the loop through each stage together.

        The code of one stage fits the CPU's caches, and the code of all three does not.
        """
        arrived, self._arrived = self._arrived, []
        admitted = [each for each in arrived if self._admit(*each)]
        for each in [each for each in admitted if self._prepare(*each)]:
            self._execute(*each)

    def _admit(self, known: _Operation, body: bytes, call: Call) -> bool:
        """Return whether the call may go on now. If not, it has failed, or goes on by itself."""
        try:
            if admit_at_once(call, _SIGNING_NAME, body):
                return True
            self._start_holding(body, self._admit_and_execute(known, body, call), call)
        except DynamoDBError as error:
            call.fail(unless_malformed(body, error))
        except Exception:  # noqa: BLE001 - logged there; the client must get its reply
            call.fail_internally()
        return False

    async def _admit_and_execute(self, known: _Operation, body: bytes, call: Call) -> None:
        with waiting(call.context.timeline, Cause.CATALOG, call.services.now):
            await admit_json(call, _SIGNING_NAME, body)
        if self._prepare(known, body, call):
            self._execute(known, body, call)

    def _prepare(self, known: _Operation, body: bytes, call: Call) -> bool:
        """Decode and authorise the request. Returns as `_admit`."""
        if len(body) > SMALL_BODY_BYTES and _is_large(body):
            self._dispatch_large(known, body, call)
            return False
        try:
            call.request = decode_request(known.name, body, known.wording)
            if call.context.is_exempt or (pending := authorise_request(call)) is None:
                return True
            self._start(self._execute_after(pending, known, body, call), call)
        except Exception as error:  # noqa: BLE001 - the client must get its reply
            _fail(known, body, call, error)
        return False

    async def _execute_after(
        self, authorisation: _Work, known: _Operation, body: bytes, call: Call
    ) -> None:
        with waiting(call.context.timeline, Cause.CATALOG, call.services.now):
            await authorisation
        self._execute(known, body, call)

    def _execute(self, known: _Operation, body: bytes, call: Call) -> None:
        """Run the handler of an authorised call, now or when the call is admitted."""
        admission = known.admission
        try:
            if (
                admission
                and not call.flow
                and (flow := admission.enter(known.name, call, len(body)))
            ):
                admission.wait(flow, call, len(body), partial(self._execute, known, body, call))
                return
            outcome = known.handle(call.request, call)
            if outcome is not None:
                self._start(outcome, call)
        except Exception as error:  # noqa: BLE001 - the client must get its reply
            _fail(known, body, call, error)

    def _dispatch_elsewhere(
        self, operation: str, body: bytes, context: RequestContext, reply: Reply
    ) -> None:
        """Execute an operation of a service beside DynamoDB, or refuse a name that no service has."""
        service = service_of(operation)
        if service is None or not service.implementation:
            context.is_observed = False
            error = unless_malformed(body, UnknownOperationError())
            Call(self._services, self._unknown, context, reply).fail(error)
            return
        if service not in self._implementations:
            self._implementations[service] = resolve_name(service.implementation)()
        implementation = self._implementations[service]
        name = operation.removeprefix(service.prefix)
        is_known = name in implementation.handlers
        context.is_observed = (
            is_known
            and service.prefix in self._access.observed
            and name not in service.audit.data_operations
        )
        metrics = self._services.metrics.operation(operation) if is_known else self._unknown
        call = ServiceCall(
            self._services, metrics, context, reply, service=service, name=name, body=body
        )
        self._start_holding(body, implementation.serve(call), call)

    def _start_holding(self, body: bytes, work: _Work, call: Call) -> None:
        """Start work that may wait for the catalog. Until it ends, its body counts among the large ones."""
        size = len(body) if len(body) > SMALL_BODY_BYTES else 0
        if self._large_bodies_bytes + size > self._large_bodies_bytes_max:
            work.close()
            call.fail(OverloadError())
            return

        def release(_: object) -> None:
            self._large_bodies_bytes -= size

        self._large_bodies_bytes += size
        self._start(work, call).add_done_callback(release)

    def _dispatch_large(self, known: _Operation, body: bytes, call: Call) -> None:
        if self._large_bodies_bytes + len(body) > self._large_bodies_bytes_max:
            call.fail(OverloadError())
            return
        self._large_bodies_bytes += len(body)
        self._start(self._execute_large(known, body, call), call)

    async def _execute_large(self, known: _Operation, body: bytes, call: Call) -> None:
        """What `dispatch` does, with all work on the body in steps."""
        size = len(body)
        key_names = self._services.tables.key_names()
        reading = read_large_request(known.name, body, known.wording, key_names)
        del body
        try:
            with waiting(call.context.timeline, Cause.DECODING, call.services.now):
                call.request, wording = await self._turns.run(
                    reading, size, call.waits_until, call.context.has_left
                )
            del reading
            call.resume()
            with _worded(wording, call):
                if not call.context.is_exempt and (pending := authorise_request(call)):
                    await pending
            admission = known.admission
            if admission and (flow := admission.enter(known.name, call, size)):
                admission.wait(
                    flow, call, size, lambda: self._start(_handle(known, wording, call), call)
                )
            else:
                await _run(_handle(known, wording, call), call)
        except Late:
            call.services.metrics.abandoned_requests += call.context.has_left()
            raise OverloadError from None
        finally:
            self._large_bodies_bytes -= size

    def _start(self, coroutine: _Work, call: Call) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(_run(coroutine, call))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


async def _run(coroutine: _Work, call: Call) -> None:
    """Run a call's task and send its reply. An outcome of None means that the handler replies by itself."""
    try:
        outcome = await coroutine
        if outcome is None:
            return
        call.succeed(outcome if isinstance(outcome, bytes) else msgspec.json.encode(outcome))
    except DynamoDBError as error:
        call.fail(error)
    except WriteOutcomeUnknown:
        call.fail(InternalServerError())
    except CatalogUnavailable:
        call.fail(ServiceUnavailableError())
    except asyncio.CancelledError:
        call.fail(ServiceUnavailableError())
        raise
    except Exception:  # noqa: BLE001 - logged there; the client must get its reply
        call.fail_internally()


async def _handle(
    known: _Operation, wording: Wording, call: Call
) -> Mapping[str, Any] | bytes | None:
    """Run the handler of a large request, whose body is gone."""
    with _worded(wording, call):
        outcome = known.handle(call.request, call)
        return None if outcome is None else await outcome


@contextmanager
def _worded(wording: Wording, call: Call) -> Iterator[None]:
    try:
        yield
    except ValidationError as error:
        raise worded(error, wording, is_by_itself=not call.has_begun) from error


def _fail(known: _Operation, body: bytes, call: Call, error: Exception) -> None:
    """Answer with the exception that is being handled. Never raises, since other requests may wait behind."""
    try:
        if isinstance(error, ValidationError | SerializationError):
            call.fail(_first_complaint(known, body, error, not call.has_begun))
        elif isinstance(error, DynamoDBError):
            call.fail(error)
        else:
            call.fail_internally()
    except Exception:  # noqa: BLE001 - logged there
        call.fail_internally()


def _is_for_this_region(body: bytes, call: Call) -> bool:
    """Return whether an open router may serve the call. If not, the call has failed."""
    try:
        check_region(call)
    except DynamoDBError as error:
        call.fail(unless_malformed(body, error))
        return False
    return True


def _is_large(body: bytes) -> bool:
    return len(body) >= LARGE_BODY_BYTES or body.count(b",") >= VALUES_AT_ONCE


def _first_complaint(
    known: _Operation, body: bytes, error: DynamoDBError, is_by_itself: bool
) -> DynamoDBError:
    """Return the error that DynamoDB reports for a request with several mistakes. Wrong JSON types come first."""
    try:
        wording = explain_request(known.name, body, known.wording)
    except DynamoDBError as first:
        return first
    return worded(error, wording, is_by_itself=is_by_itself)
