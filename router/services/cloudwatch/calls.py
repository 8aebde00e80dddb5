"""What the handler of a CloudWatch operation works with.

A handler is `async def handle(request, call) -> dict`. The request has the members of the service model, checked
against its shapes, without the absent ones. The answer has them too; members that are None are left out. Times are
Unix seconds in both. A handler calls `require_action` before it reveals or changes anything, and refuses by raising
an error of `services.cloudwatch.errors`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypeAlias, TypeVar

from datamodel.protocols.steps import Steps
from router.access.authorisation import ConditionKeys, require
from router.call import Call
from services.cloudwatch.errors import InvalidParameterCombination
from services.cloudwatch.names import PREFIX

Members: TypeAlias = dict[str, Any]
Handler: TypeAlias = Callable[[Members, Call], Awaitable[Mapping[str, Any]]]

_Result = TypeVar("_Result")


def require_action(
    call: Call, resource: str = "*", keys: ConditionKeys | None = None, action: str = ""
) -> None:
    """Demand a permission, as far as the router's mode does.

    Args:
        call: The call.
        resource: An ARN, or `*`.
        keys: Condition keys by lower-case name, such as a `permissions.resources.TagKeys`.
        action: Such as `TagResource`, if it is not the call's own operation.

    Raises:
        AccessDeniedError: The mode is `enforce`, and the caller lacks the permission.
    """
    require(call, f"cloudwatch:{action or call.operation.removeprefix(PREFIX)}", resource, keys)


async def in_turns(work: Steps[_Result]) -> _Result:
    """Do the work; the loop polls its sockets and timers between two steps."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            result: _Result = end.value
            return result
        await asyncio.sleep(0)


def check_history_is_kept(call: Call) -> None:
    """Refuse a call that writes to the history if there is none. SDKs do not retry that."""
    if not call.services.history.retention_s:
        raise InvalidParameterCombination(
            f"{call.operation.removeprefix(PREFIX)} needs the cluster's history, "
            "which is switched off (--history-days 0)."
        )
