"""Parses the statements of one request, in several turns of the loop if they are long."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from datamodel.api.requests.statements import BatchStatementRequest, ParameterizedStatement
from datamodel.errors import DynamoDBError
from router.call import Call

PREPARED_LENGTH_MAX: Final = 16 * 1024
"""Characters of statements that are parsed before yielding to the loop: some tens of milliseconds at worst."""

_Member = TypeVar("_Member", BatchStatementRequest, ParameterizedStatement)
_Prepared = TypeVar("_Prepared")


def prepare_all(
    call: Call,
    members: Sequence[_Member],
    prepare: Callable[[_Member], _Prepared],
    then: Callable[[list[_Prepared]], None],
    *,
    stops_at_fault: bool = False,
) -> None:
    """Go on with what `prepare` makes of each statement.

    Args:
        call: The request's call; ends if something raises.
        members: The statements.
        prepare: Gives a statement, or what is wrong with it.
        then: Takes the results, in order.
        stops_at_fault: Whether to skip the statements after one with a fault.
    """
    _prepare_from([], call, members, prepare, then, stops_at_fault)


def _prepare_from(
    prepared: list[_Prepared],
    call: Call,
    members: Sequence[_Member],
    prepare: Callable[[_Member], _Prepared],
    then: Callable[[list[_Prepared]], None],
    stops_at_fault: bool,
) -> None:
    length = 0
    while len(prepared) < len(members):
        if length > PREPARED_LENGTH_MAX:

            def go_on(found: list[_Prepared]) -> None:
                _prepare_from(found, call, members, prepare, then, stops_at_fault)

            asyncio.get_running_loop().call_soon(call.guard(go_on), prepared)
            return
        member = members[len(prepared)]
        length += len(member.Statement)
        prepared.append(prepare(member))
        if stops_at_fault and isinstance(prepared[-1], DynamoDBError):
            break
    then(prepared)
