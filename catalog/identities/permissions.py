"""Turns the rows of an identity into the compiled policies and the principal that the evaluator takes.

A group or policy that an identity refers to but that cannot be read may hold a Deny. So it denies everything.
"""

from functools import lru_cache
from typing import Final

from catalog.identities.built_in_policies import DENY_ALL
from catalog.identities.directory import Directory
from catalog.identities.rows import Group, Identity, ManagedPolicy, Role, User
from datamodel.policies.documents import MalformedPolicy, Policy, PolicyKind, parse_policy
from datamodel.policies.principals import Principal, PrincipalKind

COMPILED_POLICIES_MAX: Final = 4096
"""Maximum cached compiled documents. The least recently used one is evicted."""

_TRUST_NOBODY: Final = (
    '{"Version": "2012-10-17",'
    ' "Statement": {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}}'
)


@lru_cache(maxsize=COMPILED_POLICIES_MAX)
def _compiled(
    document: str, kind: PolicyKind, name: str, bindings: tuple[tuple[str, str], ...] = ()
) -> Policy:
    try:
        return parse_policy(document, kind, dict(bindings), name=name)
    except MalformedPolicy:  # a newer release may have stored it
        return parse_policy(
            _TRUST_NOBODY if kind is PolicyKind.TRUST else DENY_ALL, kind, name=name
        )


def managed_policy(directory: Directory, arn: str) -> Policy:
    """Return the default version of a managed policy, or a policy that denies everything if there is none."""
    found = directory.by_arn(ManagedPolicy, arn)
    document = DENY_ALL if found is None else found.document
    return _compiled(document, PolicyKind.MANAGED, arn.rpartition("/")[2])


def session_policy(document: str) -> Policy:
    """Return a session's inline policy."""
    return _compiled(document, PolicyKind.SESSION, "")


def policies_of(directory: Directory, identity: Identity) -> tuple[Policy, ...]:
    """Return an identity's inline and attached policies, and for a user also those of its groups."""
    policies = [
        _compiled(document, PolicyKind.IDENTITY, f"{identity.kind}_{identity.name}_{name}")
        for name, document in identity.inline_policies.items()
    ]
    policies += [managed_policy(directory, arn) for arn in identity.attached_policies]
    for group_id in identity.group_ids if isinstance(identity, User) else ():
        group = directory.row(Group, group_id)
        if group is None:
            policies.append(_compiled(DENY_ALL, PolicyKind.IDENTITY, group_id))
        else:
            policies += policies_of(directory, group)
    return tuple(dict.fromkeys(policies))


def boundary_of(directory: Directory, identity: Identity) -> Policy | None:
    """Return an identity's permissions boundary, if it has one."""
    return None if identity.boundary is None else managed_policy(directory, identity.boundary)


def trust_policy_of(role: Role) -> Policy:
    """Return the policy that says who may assume a role."""
    return _compiled(role.trust_policy, PolicyKind.TRUST, "", tuple(role.trusted_ids.items()))


def trusts_service(
    role: Role, role_arn: str, service: str, account_id: str, source_arn: str
) -> bool:
    """Whether a service, such as `lambda.amazonaws.com`, may assume a role for the resource `source_arn`."""
    keys = {"aws:sourceaccount": account_id, "aws:sourcearn": source_arn}
    denials = {
        each.is_deny
        for each in trust_policy_of(role).statements
        if (service in each.services or "*" in each.principals) != each.not_principal
        and each.may_apply("sts:assumerole", role_arn)
        and each.applies(role_arn, keys.get)
    }
    return denials == {False}


def user_principal(directory: Directory, user: User, access_key_id: str = "") -> Principal:
    """Return a user as the caller of requests."""
    return Principal(
        kind=PrincipalKind.USER,
        arn=directory.arn(user),
        account_id=directory.account_id,
        user_id=user.id,
        name=user.name,
        access_key_id=access_key_id,
        policies=policies_of(directory, user),
        boundary=boundary_of(directory, user),
        tags=user.tags,
    )
