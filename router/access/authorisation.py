"""Decides whether an authenticated caller may do what it asks for."""

from collections.abc import Callable
from typing import Protocol, TypeVar, TypeVarTuple

from datamodel.errors import AccessDeniedError, MissingAuthenticationTokenError
from datamodel.policies.documents import Policy
from datamodel.policies.evaluation import Decision, denial_message, evaluate, evaluate_endpoint
from datamodel.policies.global_keys import GLOBAL_KEYS, Circumstances
from datamodel.policies.variables import ContextValue
from router.context import Caller

_Caller = TypeVar("_Caller", bound=Caller)
_Arguments = TypeVarTuple("_Arguments")


class ConditionKeys(Protocol):
    """The condition keys of one request. A dictionary by lower-case name satisfies this protocol.

    Keys of one part of a request also have `parts`, as `evaluate` takes it.
    """

    def get(self, key: str, /) -> ContextValue:
        """Return the value of a key, None if it is absent."""


class PermissionDenied(AccessDeniedError):
    """The caller's policies do not allow the request. The mode says what follows from that."""


def circumstances(caller: Caller) -> Circumstances:
    """Return the global condition keys that come from the request, not from its principal."""
    context, services = caller.context, caller.services
    endpoint = context.vpc_endpoint()
    return Circumstances(
        context.source_ip(),
        context.is_secure(),
        context.user_agent(),
        services.region,
        services.account_id,
        services.wall_clock(),
        endpoint.id if endpoint else "",
        endpoint.vpc_id if endpoint else "",
    )


def require(
    caller: Caller,
    action: str,
    resource: str,
    keys: ConditionKeys | None = None,
    resource_policy: Policy | None = None,
) -> None:
    """Demand one permission.

    Args:
        caller: The call.
        action: Such as `dynamodb:GetItem`.
        resource: An ARN, or `*`.
        keys: The request's own condition keys, by lower-case name. The global ones are added.
        resource_policy: The resource's own policy, or a role's trust policy.

    Raises:
        DynamoDBError: The mode is `enforce`, and the caller lacks the permission.
    """
    authorise(check_permission, caller, action, resource, keys, resource_policy)


def authorise(
    check: Callable[[_Caller, *_Arguments], None], caller: _Caller, *arguments: *_Arguments
) -> None:
    """Run `check(caller, *arguments)` unless the call is exempt. Its denial is raised or reported, by the mode."""
    if is_checked(caller):
        try:
            check(caller, *arguments)
        except (PermissionDenied, MissingAuthenticationTokenError) as error:
            caller.services.access.refuse(caller.context, caller.operation, error)


def is_checked(caller: Caller) -> bool:
    """Return whether the call needs permissions."""
    context = caller.context
    return not (context.is_exempt or context.is_region or caller.services.access.is_open)


def check_permission(
    caller: Caller,
    action: str,
    resource: str,
    keys: ConditionKeys | None = None,
    resource_policy: Policy | None = None,
) -> None:
    """Raise `PermissionDenied` unless the policies allow it, whatever the mode. Arguments as for `require`."""
    decision = decide(caller, action, resource, keys, resource_policy)
    if not decision.is_allowed:
        principal = caller.context.principal
        assert principal is not None, "it was judged"
        raise PermissionDenied(denial_message(principal, action, resource, decision))


def decide(
    caller: Caller,
    action: str,
    resource: str,
    keys: ConditionKeys | None = None,
    resource_policy: Policy | None = None,
) -> Decision:
    """Return what the policies say, without refusing. Arguments as for `require`.

    Raises:
        MissingAuthenticationTokenError: The call has no principal.
    """
    principal = caller.context.principal
    if principal is None:
        raise MissingAuthenticationTokenError

    def look_up(key: str) -> ContextValue:
        value = None if keys is None else keys.get(key)
        if value is None and key in GLOBAL_KEYS:
            return circumstances(caller).get(key)
        return value

    parts, endpoint = getattr(keys, "parts", 1), caller.context.vpc_endpoint()
    decision = evaluate(principal, action, resource, look_up, resource_policy, parts)
    if endpoint is None or endpoint.policy is None or not decision.is_allowed:
        return decision
    return evaluate_endpoint(principal, action, resource, look_up, endpoint.policy, parts)
