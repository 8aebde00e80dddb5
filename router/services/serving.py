"""The one path of a request to a service beside DynamoDB: admit, decode, authorise, execute, encode.

A service subclasses `Implementation` and overrides the stages in which it differs. The audit trail observes the end
of the call, as it does for DynamoDB (`router.audit.recorder`).
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any, ClassVar, TypeAlias, final

import msgspec

from datamodel.errors import DynamoDBError, UnknownOperationError
from datamodel.protocols.base import WireProtocol
from router.access.authentication import admit
from router.access.authorisation import require
from router.call import Call
from router.context import Reply, RequestContext, Services
from router.metrics import OperationMetrics
from router.services.table import AwsService


class ServiceCall(Call):
    """A call of a service beside DynamoDB. Its errors are written in the protocol of its request.

    Attributes:
        service: The service's row.
        protocol: The protocol of the request and of its answer.
        name: The operation as the request names it, without the service's prefix. It may be unknown.
        body: The request, inflated but not decoded.
        status: The HTTP status of its success.
    """

    __slots__ = ("body", "name", "protocol", "service", "status")

    def __init__(
        self,
        services: Services,
        metrics: OperationMetrics,
        context: RequestContext,
        reply: Reply,
        *,
        service: AwsService,
        name: str,
        body: bytes,
    ) -> None:
        super().__init__(services, metrics, context, reply)
        self.service = service
        self.protocol = service.protocol_for(context.answer_type())
        self.name = name
        self.body = body
        self.status = 200

    def succeed(self, body: bytes) -> None:
        """Answer with `status` and this body."""
        reply, status = self._reply, self.status
        self._reply: Reply = lambda _, answer: reply(status, answer)
        super().succeed(body)

    def _render(self, error: DynamoDBError) -> tuple[int, bytes]:
        return render_error(self.protocol, error, self.context)


def render_error(
    protocol: WireProtocol, error: DynamoDBError, context: RequestContext
) -> tuple[int, bytes]:
    """Return the HTTP status and the body of an error, and add the header that the protocol has for it."""
    status, body, query_error, error_type = protocol.encode_error(error, context.request_id)
    if query_error:
        context.add_answer_header(b"x-amzn-query-error", query_error)
    if error_type:
        context.add_answer_header(b"x-amzn-ErrorType", error_type)
    return status, body


Handler: TypeAlias = Callable[[Any, ServiceCall], Awaitable[Any]]
"""Takes what `Implementation.decode` returns, and returns what `Implementation.encode` takes."""


class Implementation(ABC):
    """One service in one router. It is created with the service's first request.

    Attributes:
        handlers: The supported operations, by their names without the service's prefix.
        admits_before_lookup: Whether a wrong signature is reported in preference to an unknown operation.
    """

    handlers: ClassVar[Mapping[str, Handler]]
    admits_before_lookup: ClassVar[bool] = False

    @final
    async def serve(self, call: ServiceCall) -> bytes:
        """Take a call through all stages, and return the body of its answer.

        Raises:
            DynamoDBError: The error for the client.
            CatalogUnavailable: The catalog did not answer in time.
        """
        handler = self.handlers.get(call.name)
        if handler is not None or self.admits_before_lookup:
            await self.admit(call)
        if handler is None:
            raise self.unknown_operation(call.name)
        async with self.running(call):
            call.request = await self.decode(call)
            await self.authorise(call)
            return await self.encode(call, await handler(call.request, call))

    def unknown_operation(self, name: str) -> DynamoDBError:
        """Return the error for an operation that has no handler."""
        del name
        return UnknownOperationError()

    async def admit(self, call: ServiceCall) -> None:
        """Check the signature, as far as the router's mode requires it."""
        await admit(call, call.service.signing_name, call.body)

    def running(self, call: ServiceCall) -> AbstractAsyncContextManager[None]:
        """Return a context for all stages after admission, in which a service limits calls or translates errors."""
        del call
        return nullcontext()

    @abstractmethod
    async def decode(self, call: ServiceCall) -> Any:
        """Return the checked request in `call.body`."""

    async def authorise(self, call: ServiceCall) -> None:
        """Require the permission `SIGNING_NAME:Operation` on `*`. A service with resources overrides this."""
        require(call, f"{call.service.signing_name}:{call.name}", "*")

    async def encode(self, call: ServiceCall, answer: Any) -> bytes:
        """Return the body for a handler's answer: JSON, unless the handler has encoded it already."""
        del call
        return answer if isinstance(answer, bytes) else msgspec.json.encode(answer)
