"""Applies the rules, so that what is executed is what was authorised.

`authorise_request` checks a request before its handler runs, with the tables as this router knows them. A caller
without permission therefore gets AccessDeniedException before most validation errors, as on AWS. The call records
which tables were checked. If `router.tables.lookup` then finds another one, `authorise_table` checks again.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

from catalog.access_rows import AuthMode
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.table_names import table_name_fault
from datamodel.errors import DynamoDBError, ServiceUnavailableError
from router.access.authorisation import PermissionDenied, is_checked
from router.access.permissions.rules import RULES, by_statement
from router.access.permissions.statements import check_statements
from router.access.permissions.table_keys import require_for_table
from router.call import Call
from router.routing.partition_map import TableEntry
from router.tables.lookup import find_table


def authorise_request(call: Call) -> Coroutine[Any, Any, None] | None:
    """Authorise the decoded request of a call that is not exempt.

    Returns:
        None if the handler may run. Otherwise a coroutine to await first, which raises like this function.

    Raises:
        AccessDeniedError: The mode is `enforce`, and a permission is missing.
    """
    assert call.context.principal is not None, "a call that is not exempt has been authenticated"
    denial = _judge(call)
    if denial is None:
        return None
    if None in call.judged.values():
        return _authorise_after_look_ups(call)
    call.services.access.refuse(call.context, call.operation, PermissionDenied(denial))
    return None


def _judge(call: Call) -> str | None:
    """Return the message of the denial, if there is one."""
    call.judged = {}
    try:
        RULES.get(call.operation, _no_rule)(call)
    except PermissionDenied as denial:
        return denial.message
    except DynamoDBError:
        # The handler reports the fault, in AWS's order. If it finds none, the table lookup raises this one.
        call.judged = {}
    return None


def _no_rule(call: Call) -> None:
    raise PermissionDenied(f"Access is denied: no permission is defined for {call.operation}")


async def _authorise_after_look_ups(call: Call) -> None:
    """Authorise again after looking up unknown tables, whose key, tags or policy may allow the call."""
    access = call.services.access
    asked: set[str] = set()
    while (denial := _judge(call)) is not None:
        unknown = [name for name, table in call.judged.items() if table is None]
        if not unknown or unknown[-1] in asked or table_name_fault(unknown[-1]):
            access.refuse(call.context, call.operation, PermissionDenied(denial))
            return
        asked.add(unknown[-1])  # the rule stopped at the last table that it resolved
        found: asyncio.Queue[TableEntry | DynamoDBError] = asyncio.Queue(1)
        find_table(call, unknown[-1], found.put_nowait)
        outcome = await found.get()
        if isinstance(outcome, ServiceUnavailableError) and access.mode is AuthMode.ENFORCE:
            raise outcome


def authorise_table(call: Call, name: str, table: TableDescription | None) -> None:
    """Authorise a call for a table that was looked up, and then for that table's KMS key.

    This is `Services.authorise` of a router that is not open.
    """
    if not is_checked(call):
        return
    if not (name in call.judged and call.judged[name] is table):
        _judge_table(call, name, table)
    if table is not None and table.encryption is not None:
        require_for_table(call, table)


def _judge_table(call: Call, name: str, table: TableDescription | None) -> None:
    rule = RULES.get(call.operation, _no_rule)
    access = call.services.access
    call.judged[name] = table
    try:
        if rule is by_statement:
            check_statements(call, name, table)
        else:
            rule(call)
    except DynamoDBError as error:
        call.judged = {}
        if isinstance(error, PermissionDenied):
            access.refuse(call.context, call.operation, error)
        elif access.mode is AuthMode.ENFORCE:
            raise
