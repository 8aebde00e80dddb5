"""Lambda: runs each operation on a current copy of the catalog, and stores what it has changed."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final

from catalog.rows import ADMIN_LEASE, SettingRow
from catalog.triggers.rows import Members
from datamodel.api.lambda_routes import PROTOCOL
from datamodel.errors import DynamoDBError, UnknownOperationError
from router.services.functions import functions, layers, mappings, versions
from router.services.functions.calls import LambdaCall
from router.services.serving import Handler, Implementation, ServiceCall
from router.tables.management import WRITE_ATTEMPTS_MAX, hold
from runtime.cluster.catalog import WritePlan
from services.triggers import requests

_IN_HEADERS: Final = {"InvocationType": b"x-amz-invocation-type", "LogType": b"x-amz-log-type"}


async def _run(
    operation: Callable[[LambdaCall], Awaitable[Any]], request: Members, call: ServiceCall
) -> Any:
    """Run an operation on an up-to-date copy of the catalog, and write its changes.

    After a conflict, both are repeated.
    """
    catalog = call.services.catalog

    async def plan() -> WritePlan[tuple[LambdaCall, Any]]:
        await catalog.fetch(SettingRow, ADMIN_LEASE)
        await catalog.catch_up()
        attempt = LambdaCall(call, request)
        answer = await operation(attempt)
        return attempt.writes, (attempt, answer)

    call.status = PROTOCOL.routes[call.name].status
    attempt, answer = await catalog.change(plan, WRITE_ATTEMPTS_MAX)
    await hold(call, attempt.is_done)
    return b"" if call.status == 204 else answer


HANDLERS: Final[Mapping[str, Handler]] = {
    name: partial(_run, operation)
    for module in (functions, versions, layers, mappings)
    for name, operation in module.OPERATIONS.items()
}


class Lambda(Implementation):
    """Lambda in one router."""

    handlers = HANDLERS

    def unknown_operation(self, name: str) -> DynamoDBError:
        """See `Implementation`."""
        del name
        return UnknownOperationError(
            "Of Lambda, Quorate supports only functions, versions, aliases, layers and event source mappings."
        )

    async def decode(self, call: ServiceCall) -> Members:
        """See `Implementation`."""
        head = call.context.signed_request(b"")
        headers = {name: head.headers[sent].decode("latin-1") for name, sent in head.names.items()}
        operation, members = PROTOCOL.operation_at(head.method, head.path, head.query)
        if operation != call.name:
            raise UnknownOperationError
        members |= {
            member: headers[name] for member, name in _IN_HEADERS.items() if name in headers
        }
        return requests.decode(operation, members, head.query, call.body)

    async def authorise(self, call: ServiceCall) -> None:
        """Leave authorisation to the operations: it depends on the tags of what they find."""
