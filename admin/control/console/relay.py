"""Serves the calls that routers relay for the console (`runtime.process.relay`), each behind the admin's gate."""

from collections.abc import Callable, Sequence
from typing import Any, Final, NoReturn

import grpc
from google.protobuf import json_format
from google.protobuf.message import Message
from msgspec import json, msgpack

from admin.control.access.gate import SERVICE as ADMIN_SERVICE
from admin.control.access.gate import AdminCall, Gate
from admin.control.console.views import Views
from catalog.access_rows import AuthMode
from datamodel.errors import (
    AccessDeniedError,
    DynamoDBError,
    ResourceNotFoundError,
    ServiceUnavailableError,
    UnknownOperationError,
    ValidationError,
)
from datamodel.signatures.claims import SignedRequest, hash_payload
from proto import admin_pb2
from runtime.process.relay import API_PATH, CALLS, METHOD, SERVICE, Answer, Relayed

_ERRORS: Final[dict[grpc.StatusCode, type[DynamoDBError]]] = {
    grpc.StatusCode.FAILED_PRECONDITION: ValidationError,
    grpc.StatusCode.INVALID_ARGUMENT: ValidationError,
    grpc.StatusCode.NOT_FOUND: ResourceNotFoundError,
    grpc.StatusCode.PERMISSION_DENIED: AccessDeniedError,
}


class _Context:
    """Stands in for gRPC's context of a call. An abort raises the nearest `DynamoDBError`."""

    def __init__(self) -> None:
        self._code: grpc.StatusCode | None = None
        self._details = ""

    def code(self) -> grpc.StatusCode | None:
        return self._code

    def details(self) -> str:
        return self._details

    async def abort(self, code: grpc.StatusCode, details: str = "") -> NoReturn:
        self._code, self._details = code, details
        raise _ERRORS.get(code, ServiceUnavailableError)(details)


class Relay:
    """The gRPC service that answers relayed console calls."""

    def __init__(
        self, gate: Gate, servicer: object, views: Views, cluster_id: Callable[[], str]
    ) -> None:
        """Create. `servicer` has the methods of `AdminService`."""
        self._gate = gate
        self._servicer = servicer
        self._views = views
        self._cluster_id = cluster_id

    def add_to(self, server: Any) -> None:
        """Add the service to a gRPC server."""
        methods = {METHOD: grpc.unary_unary_rpc_method_handler(self._serve, bytes, msgpack.encode)}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE, methods),))
        server.add_registered_method_handlers(SERVICE, methods)

    async def _serve(self, message: bytes, context: Any) -> Answer:
        try:
            relayed = msgpack.decode(message, type=Relayed)
        except ValueError:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the message is malformed")
            raise
        try:
            return Answer(json.encode(await self._answer(relayed)))
        except DynamoDBError as error:
            return Answer(code=error.code, message=error.message)

    async def _answer(self, relayed: Relayed) -> Any:
        name = relayed.path.removeprefix(API_PATH).decode("latin-1")
        if name not in CALLS:
            raise UnknownOperationError("The acting admin is of a release without this call.")
        if relayed.cluster_id != self._cluster_id():
            raise ServiceUnavailableError("The admin at that address belongs to another cluster.")
        call, context = self._describe(CALLS[name], relayed), _Context()
        try:
            async with self._gate.admitted(call, context):
                try:
                    call.request = self._decode(name, relayed.body)
                except (ValueError, RecursionError, json_format.ParseError) as error:
                    await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error)[:500])
                if name in self._views.calls:
                    return await self._views.calls[name][1](call.request, relayed)
                return _plain(await getattr(self._servicer, name)(call.request, context))
        except DynamoDBError:
            if call.refusal is not None and call.is_refused:
                raise call.refusal from None
            raise

    def _decode(self, name: str, body: bytes) -> Any:
        if name in self._views.calls:
            return json.decode(body, type=self._views.calls[name][0])
        kind = getattr(admin_pb2, ADMIN_SERVICE.methods_by_name[name].input_type.name)
        return json_format.ParseDict(json.decode(body, type=dict), kind())

    def _describe(self, method: str, relayed: Relayed) -> AdminCall:
        headers = relayed.headers
        signed = SignedRequest(
            b"POST",
            relayed.path,
            b"",
            headers,
            {name: name for name in headers},
            hash_payload(relayed.body),
            relayed.received_at,
        )
        return AdminCall(
            method,
            signed,
            source_ip=relayed.source_ip,
            is_secure=relayed.is_secure,
            user_agent=headers.get(b"user-agent", b"").decode("latin-1"),
            mode=AuthMode.ENFORCE if relayed.must_prove else self._gate.mode,
            must_prove=relayed.must_prove,
            is_of_console=True,
        )


def _plain(value: Any) -> Any:
    """A message with the schema's names and numbers as numbers. An optional number that is absent is None."""
    if isinstance(value, Message):
        return {
            field.name: None
            if field.has_presence and not value.HasField(field.name)
            else _plain(getattr(value, field.name))
            for field in value.DESCRIPTOR.fields
        }
    if isinstance(value, Sequence) and not isinstance(value, str | bytes):
        return [_plain(each) for each in value]
    return value
