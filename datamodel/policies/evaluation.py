"""Decides whether a caller may perform an action on a resource of its account.

Each statement that applies contributes one `Finding`, and the set of findings gives the `Decision`. The
statements that match an action and a resource are cached on the principal. Those with conditions or variables are
checked again for every request.
"""

import enum
from collections.abc import Iterator
from functools import lru_cache, partial
from typing import Final, NamedTuple

from datamodel.policies.budget import MAX_STEPS_PER_REQUEST, Budget, OverBudget
from datamodel.policies.conditions import Check
from datamodel.policies.documents import Policy, PolicyKind
from datamodel.policies.principals import Principal, PrincipalKind
from datamodel.policies.statements import EVERYONE, Statement
from datamodel.policies.variables import Context as Context
from datamodel.policies.variables import ContextValue as ContextValue
from datamodel.policies.variables import empty_context

MAX_CACHED_MATCHES: Final = 512
"""Maximum pairs of action and resource cached for one principal. The oldest pair is evicted."""
MAX_BOUND_STATEMENTS: Final = 8
"""Maximum matching statements that are compiled for a caller. With more, none is, to keep the cache small."""
MAX_CACHED_RESOURCE_LENGTH: Final = 640
"""Maximum length of an ARN whose matches are cached. The longest ARN of an index is shorter."""


class Decision(enum.Enum):
    """The outcome of an evaluation. The value ends AWS's message.

    Attributes:
        is_allowed: Whether the request may go on.
        is_explicit_deny: Whether a Deny statement refused it.
    """

    ALLOWED = ""
    IDENTITY_DENIES = "with an explicit deny in an identity-based policy"
    RESOURCE_DENIES = "with an explicit deny in a resource-based policy"
    BOUNDARY_DENIES = "with an explicit deny in a permissions boundary"
    SESSION_DENIES = "with an explicit deny in a session policy"
    ENDPOINT_DENIES = "with an explicit deny in a VPC endpoint policy"
    NO_ENDPOINT_ALLOWS = "because no VPC endpoint policy allows the {action} action"
    NO_TRUST_ALLOWS = "because no role trust policy allows the {action} action"
    NO_IDENTITY_ALLOWS = "because no identity-based policy allows the {action} action"
    NO_BOUNDARY_ALLOWS = "because no permissions boundary allows the {action} action"
    NO_SESSION_ALLOWS = "because no session policy allows the {action} action"
    OVER_BUDGET = (
        "because the request has too many values to check against the policies' conditions"
    )

    def __init__(self, ending: str) -> None:
        self.is_allowed = not ending
        self.is_explicit_deny = "explicit deny" in ending

    def __bool__(self) -> bool:
        # Members of an enum are true by default, so `if evaluate(...)` would allow everything.
        return self.is_allowed


class Finding:
    """A statement's contribution to a decision, as integer bits: `enum.Flag` costs too much for each request."""

    IDENTITY_DENY: Final = 1 << 0
    RESOURCE_DENY: Final = 1 << 1
    BOUNDARY_DENY: Final = 1 << 2
    SESSION_DENY: Final = 1 << 3
    IDENTITY_ALLOW: Final = 1 << 4
    BOUNDARY_ALLOW: Final = 1 << 5
    SESSION_ALLOW: Final = 1 << 6
    # A resource or trust policy allows the caller's account, the caller's role, or the caller itself.
    ACCOUNT_ALLOW: Final = 1 << 7
    ROLE_ALLOW: Final = 1 << 8
    CALLER_ALLOW: Final = 1 << 9
    RESOURCE_ALLOW: Final = ACCOUNT_ALLOW | ROLE_ALLOW | CALLER_ALLOW


_MUST_ALLOW: Final = (PolicyKind.TRUST, PolicyKind.KEY)
_DENIALS: Final = (
    (Finding.IDENTITY_DENY, Decision.IDENTITY_DENIES),
    (Finding.RESOURCE_DENY, Decision.RESOURCE_DENIES),
    (Finding.BOUNDARY_DENY, Decision.BOUNDARY_DENIES),
    (Finding.SESSION_DENY, Decision.SESSION_DENIES),
)


class Candidate(NamedTuple):
    """A statement that applies to a request if the context meets its conditions and variables."""

    finding: int
    statement: Statement
    policy: Policy


_Matches = tuple[Decision, int, tuple[tuple[int, Statement, Check | None], ...]]
"""The decision and findings of the statements that need no context, and the statements that do, each with its
finding and the result of `Statement.bind`."""


def evaluate(
    principal: Principal,
    action: str,
    resource: str,
    context: Context,
    resource_policy: Policy | None = None,
    parts: int = 1,
) -> Decision:
    """Decide one request.

    Args:
        principal: The caller.
        action: Such as `dynamodb:GetItem`.
        resource: An ARN in the caller's account, or `*`.
        context: Asked only for keys that a matching statement needs, perhaps more than once. What it raises
            passes through.
        resource_policy: The resource's own policy, or a role's trust policy. A trust or key policy must
            allow the caller or its account, whatever the caller's own policies say.
        parts: How many decisions the request needs. Each gets an equal share of `MAX_STEPS_PER_REQUEST`.
    """
    key = (action, resource, resource_policy)
    cache: dict[tuple[str, str, Policy | None], _Matches] = principal.evaluation_cache
    matches = cache.get(key)
    if matches is None:
        matches = _match(principal, action, resource, resource_policy)
        if len(resource) <= MAX_CACHED_RESOURCE_LENGTH:
            if len(cache) >= MAX_CACHED_MATCHES:
                del cache[next(iter(cache))]
            cache[key] = matches
    decision, findings, conditional = matches
    if not conditional:
        return decision
    budget = None
    for finding, statement, bound in conditional:
        if findings & finding:
            continue
        if bound:
            applies = bound(context)
        else:
            budget = budget or Budget(MAX_STEPS_PER_REQUEST / parts)
            try:
                applies = statement.applies(resource, partial(principal.look_up, context), budget)
            except OverBudget:
                return Decision.OVER_BUDGET
        if applies:
            findings |= finding
    return decide(findings)


def evaluate_endpoint(
    principal: Principal,
    action: str,
    resource: str,
    context: Context,
    policy: Policy,
    parts: int = 1,
    open_keys: frozenset[str] = frozenset(),
) -> Decision:
    """Decide whether a VPC endpoint's policy lets a request pass that `evaluate` allows. It binds the root too."""
    look_up, budget = partial(principal.look_up, context), Budget(MAX_STEPS_PER_REQUEST // parts)
    findings = 0
    try:
        for statement in policy.statements:
            finding = _resource_finding(statement, principal)
            if (
                finding
                and statement.may_apply(action, resource)
                and statement.applies_at_worst(resource, look_up, budget, open_keys)
            ):
                findings |= finding
    except OverBudget:
        return Decision.OVER_BUDGET
    if findings & Finding.RESOURCE_DENY:
        return Decision.ENDPOINT_DENIES
    return Decision.ALLOWED if findings else Decision.NO_ENDPOINT_ALLOWS


def evaluate_at_worst(
    principal: Principal,
    action: str,
    resource: str,
    context: Context,
    resource_policy: Policy | None,
    open_keys: frozenset[str],
) -> Decision:
    """Decide like `evaluate`, for a request in which `open_keys` (lower case) can turn out to have any values."""
    findings = implied_findings(principal, resource_policy)
    look_up, budget = partial(principal.look_up, context), Budget(MAX_STEPS_PER_REQUEST)
    try:
        for finding, statement, _ in find_candidates(principal, action, resource, resource_policy):
            if statement.applies_at_worst(resource, look_up, budget, open_keys):
                findings |= finding
    except OverBudget:
        return Decision.OVER_BUDGET
    return decide(findings)


def denial_message(principal: Principal, action: str, resource: str, decision: Decision) -> str:
    """Return AWS's text for a request that `evaluate` refused."""
    assert not decision.is_allowed
    ending = decision.value
    if decision is Decision.NO_TRUST_ALLOWS and action.startswith("kms:"):
        ending = "because no resource-based policy allows the {action} action"
    return (
        f"User: {principal.arn} is not authorized to perform: {action} on resource: {resource} "
        + ending.format(action=action)
    )


@lru_cache(maxsize=1 << 10)  # every combination of findings
def decide(findings: int) -> Decision:
    """Combine findings by AWS's rules for one account."""
    for finding, denial in _DENIALS:
        if findings & finding:
            return denial
    if findings & Finding.CALLER_ALLOW:
        return Decision.ALLOWED
    if not findings & Finding.RESOURCE_ALLOW:
        return Decision.NO_TRUST_ALLOWS
    if not findings & (Finding.IDENTITY_ALLOW | Finding.ROLE_ALLOW):
        return Decision.NO_IDENTITY_ALLOWS
    if not findings & Finding.BOUNDARY_ALLOW:
        return Decision.NO_BOUNDARY_ALLOWS
    if not findings & Finding.SESSION_ALLOW:
        return Decision.NO_SESSION_ALLOWS
    return Decision.ALLOWED


def implied_findings(principal: Principal, resource_policy: Policy | None) -> int:
    """Return the findings that hold without any statement."""
    findings = 0
    if principal.kind is PrincipalKind.ROOT:
        findings |= Finding.IDENTITY_ALLOW
    if principal.boundary is None:
        findings |= Finding.BOUNDARY_ALLOW
    if principal.session_policies is None:
        findings |= Finding.SESSION_ALLOW
    if resource_policy is None or resource_policy.kind not in _MUST_ALLOW:
        findings |= Finding.ACCOUNT_ALLOW
    return findings


def find_candidates(
    principal: Principal, action: str, resource: str, resource_policy: Policy | None
) -> Iterator[Candidate]:
    """Yield the statements of all policies that match the caller, the action and the resource."""
    boundaries = () if principal.boundary is None else (principal.boundary,)
    for policies, allow, deny in (
        (principal.policies, Finding.IDENTITY_ALLOW, Finding.IDENTITY_DENY),
        (boundaries, Finding.BOUNDARY_ALLOW, Finding.BOUNDARY_DENY),
        (principal.session_policies or (), Finding.SESSION_ALLOW, Finding.SESSION_DENY),
    ):
        for policy in policies:
            for statement in policy.statements:
                if statement.may_apply(action, resource):
                    yield Candidate(deny if statement.is_deny else allow, statement, policy)
    if resource_policy is not None:
        for statement in resource_policy.statements:
            finding = _resource_finding(statement, principal)
            if finding and statement.may_apply(action, resource):
                yield Candidate(finding, statement, resource_policy)


def _match(
    principal: Principal, action: str, resource: str, resource_policy: Policy | None
) -> _Matches:
    findings = implied_findings(principal, resource_policy)
    candidates = list(find_candidates(principal, action, resource, resource_policy))
    for candidate in candidates:
        if not candidate.statement.keys:
            findings |= candidate.finding
    constants = partial(principal.look_up, empty_context)
    may_bind = len(candidates) <= MAX_BOUND_STATEMENTS
    conditional = tuple(
        (finding, statement, statement.bind(principal.describes, constants) if may_bind else None)
        for finding, statement, _ in candidates
        if not finding & findings
    )
    return decide(findings), findings, conditional


def _resource_finding(statement: Statement, principal: Principal) -> int:
    """Return what a statement of a resource or trust policy means for this caller, or 0 if it is about others."""
    named = _named_as(statement, principal)
    if not statement.not_principal:
        if statement.is_deny:
            return Finding.RESOURCE_DENY if any(named.values()) else 0
        return max((finding for finding, is_named in named.items() if is_named), default=0)
    if not statement.is_deny:
        return 0 if any(named.values()) else Finding.CALLER_ALLOW
    # AWS checks account, role and caller in turn, and NotPrincipal never exempts a caller with a boundary.
    is_exempt = all(named.values()) and principal.boundary is None
    return 0 if is_exempt else Finding.RESOURCE_DENY


def _named_as(statement: Statement, principal: Principal) -> dict[int, bool]:
    """Tell for the caller's account, its role and the caller itself whether the statement lists it."""
    if principal.kind is PrincipalKind.WEB_IDENTITY:
        # An Allow for all AWS principals is not meant for everyone who holds a token of some issuer.
        denies_everyone = statement.is_deny and EVERYONE in statement.principals
        return {Finding.CALLER_ALLOW: denies_everyone or principal.arn in statement.providers}

    def lists(*names: str | None) -> bool:
        return not statement.principals.isdisjoint((EVERYONE, *names))

    named = {
        Finding.ACCOUNT_ALLOW: lists(principal.account_id),
        Finding.CALLER_ALLOW: lists(principal.user_id, principal.arn),
    }
    if principal.kind is PrincipalKind.ASSUMED_ROLE:
        named[Finding.ROLE_ALLOW] = lists(principal.role_id, principal.role_arn)
    return named
