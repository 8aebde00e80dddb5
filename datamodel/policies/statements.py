"""A compiled statement: which actions, resources and principals it covers, and under which conditions."""

from collections.abc import Callable, Mapping
from typing import Final

from datamodel.policies.budget import Budget
from datamodel.policies.conditions import Check, Condition
from datamodel.policies.grammar import WrittenStatement, account_of
from datamodel.policies.variables import Context, Pattern, empty_context
from datamodel.policies.wildcards import (
    ANY_RUN,
    Matcher,
    arn_matcher,
    mark_wildcards,
    text_matcher,
    utf16_units,
)

EVERYONE: Final = "*"


class Statement:
    """One statement of a policy.

    Attributes:
        is_deny: Whether its effect is Deny.
        principals: Its `AWS` principals: `*`, account ids, unique ids, and ARNs that are not bound to an id.
        providers: Its `Federated` principals.
        services: Its `Service` principals.
        not_principal: Whether these were written under NotPrincipal.
        keys: Every condition key that it reads, as written. Without any, no context changes whether it applies.
    """

    def __init__(
        self, written: WrittenStatement, bindings: Mapping[str, str], *, variables: bool
    ) -> None:
        self.is_deny = written.effect.lower() == "deny"
        named = written.principals or {}
        self.principals = frozenset(
            bindings.get(name) or account_of(name) or name for name in named.get("AWS", ())
        )
        self.providers = frozenset(named.get("Federated", ()))
        self.services = frozenset(named.get("Service", ()))
        self.not_principal = "NotPrincipal" in written.elements
        self._actions = [text_matcher(mark_wildcards(name.lower())) for name in written.actions]
        self._not_action = "NotAction" in written.elements
        self._resources = [
            Pattern(text, _resource_matcher, variables=variables, wildcards=True)
            for text in written.resources or ["*"]  # a trust policy names no resource
        ]
        self._not_resource = "NotResource" in written.elements
        self._resource_varies = any(pattern.keys for pattern in self._resources)
        self._conditions = [Condition(*each, variables=variables) for each in written.conditions]
        self.keys = [key for pattern in self._resources for key in pattern.keys]
        self.keys += [key for condition in self._conditions for key in condition.keys]

    def may_apply(self, action: str, resource: str) -> bool:
        """Check what needs no context: the action, and the resource unless its patterns have variables."""
        if not self._has_action(action):
            return False
        return self._resource_varies or self._covers(resource, empty_context)

    def exceptions(self, action: str) -> list[Pattern]:
        """Return the patterns of resources for which it denies the action, or which it leaves out of an Allow."""
        is_exception = self.is_deny != self._not_resource
        return self._resources if is_exception and self._has_action(action) else []

    def applies(self, resource: str, context: Context, budget: Budget | None = None) -> bool:
        """Check resource variables and conditions, for a request that passed `may_apply`. Raises `OverBudget`."""
        if self._resource_varies and not self._covers(resource, context):
            return False
        return all(condition.holds(context, budget) for condition in self._conditions)

    def applies_at_worst(
        self, resource: str, context: Context, budget: Budget, open_keys: frozenset[str]
    ) -> bool:
        """Check like `applies`, but a condition that reads one of `open_keys` holds in a Deny and fails in an
        Allow.
        """
        if self._resource_varies and not self._covers(resource, context):
            return False
        return all(
            condition.holds(context, budget)
            if open_keys.isdisjoint(map(str.lower, condition.keys))
            else self.is_deny
            for condition in self._conditions
        )

    def bind(self, is_constant: Callable[[str], bool], constants: Context) -> Check | None:
        """Return a faster `applies` for one caller, if there is one. See `Condition.bind`."""
        if self._resource_varies or len(self._conditions) != 1:
            return None
        return self._conditions[0].bind(is_constant, constants)

    def _has_action(self, action: str) -> bool:
        action = utf16_units(action.lower())
        return any(matches(action) for matches in self._actions) != self._not_action

    def _covers(self, resource: str, context: Context) -> bool:
        resource = utf16_units(resource)
        is_listed = any(pattern.matcher(context)(resource) for pattern in self._resources)
        return is_listed != self._not_resource


def _resource_matcher(marked: str) -> Matcher:
    return text_matcher(marked) if marked == ANY_RUN else arn_matcher(marked)
