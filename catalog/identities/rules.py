"""IAM's quotas, and the rules that keep identities consistent. Each function raises IAM's error for a breach."""

from collections.abc import Iterable
from typing import Final

import msgspec

from catalog.identities.directory import Directory
from catalog.identities.rows import (
    Entity,
    Group,
    Identity,
    IdentityRow,
    ManagedPolicy,
    OidcProvider,
    Role,
    User,
)
from datamodel.api.query_errors import DeleteConflict, EntityAlreadyExists, LimitExceeded
from datamodel.policies import documents

QUOTAS: Final = {
    "UsersPerAccount": 5000,
    "GroupsPerAccount": 300,
    "RolesPerAccount": 1000,
    "PoliciesPerAccount": 1500,
    "OpenIdConnectProvidersPerAccount": 100,
    "AccessKeysPerUser": 2,
    "GroupsPerUser": 10,
    "PoliciesPerUser": 10,
    "PoliciesPerGroup": 10,
    "PoliciesPerRole": 10,
    "ClientIdsPerOpenIdConnectProvider": 100,
    "PolicySize": documents.MAX_MANAGED_POLICY_SIZE,
    "ACLSizePerRole": documents.MAX_TRUST_POLICY_SIZE,
}
"""AWS's default quotas, by the names that its errors use."""
INLINE_SIZE_MAX: Final = {
    User.kind: documents.MAX_USER_POLICIES_SIZE,
    Group.kind: documents.MAX_GROUP_POLICIES_SIZE,
    Role.kind: documents.MAX_ROLE_POLICIES_SIZE,
}
"""Maximum characters of all inline policies of one identity, without white space."""
POLICY_VERSIONS_MAX: Final = 5
ROW_BYTES_MAX: Final = 256 << 10
"""Maximum size of a row. AWS's quotas do not count white space, but a row must fit into an item."""

_ACCOUNT_QUOTAS: Final = {
    User.kind: "UsersPerAccount",
    Group.kind: "GroupsPerAccount",
    Role.kind: "RolesPerAccount",
    ManagedPolicy.kind: "PoliciesPerAccount",
    OidcProvider.kind: "OpenIdConnectProvidersPerAccount",
}


def check_quota(name: str, amount: int) -> None:
    """Refuse an amount above one of `QUOTAS`."""
    if amount > QUOTAS[name]:
        raise LimitExceeded(f"Cannot exceed quota for {name}: {QUOTAS[name]}")


def check_inline_size(identity: Identity, policies: Iterable[str]) -> None:
    """Refuse inline policies that are too long together."""
    limit = INLINE_SIZE_MAX[identity.kind]
    if sum(map(documents.policy_size, policies)) > limit:
        raise LimitExceeded(
            f"Maximum policy size of {limit} bytes exceeded for {identity.kind} {identity.name}"
        )


def check_storable(directory: Directory, row: IdentityRow) -> None:
    """Refuse a row that is too large, has another's name, or is one too many of its kind."""
    if len(msgspec.json.encode(row)) > ROW_BYTES_MAX:
        raise LimitExceeded(
            f"A {row.kind} cannot exceed {ROW_BYTES_MAX} bytes, including the white space in its policies."
        )
    if not isinstance(row, Entity):
        return
    namesake = directory.get(type(row), row.name)
    if namesake is not None and namesake.id != row.id:
        raise EntityAlreadyExists(_name_is_taken(row))
    if directory.row(type(row), row.id) is None:
        check_quota(_ACCOUNT_QUOTAS[row.kind], len(directory.all(type(row))) + 1)


def _name_is_taken(entity: Entity) -> str:
    if isinstance(entity, ManagedPolicy):
        return f"A policy called {entity.name} already exists. Duplicate names are not allowed."
    if isinstance(entity, OidcProvider):
        return f"Provider with url https://{entity.name} already exists."
    return f"{entity.kind.title()} with name {entity.name} already exists."


def check_identity_unused(directory: Directory, identity: Identity) -> None:
    """Refuse to delete an identity that still has memberships, policies or keys."""
    has_members = any(identity.id in user.group_ids for user in directory.all(User))
    if has_members or (isinstance(identity, User) and identity.group_ids):
        step = "remove users from group"
    elif identity.attached_policies:
        step = "detach all policies"
    elif identity.inline_policies:
        step = "delete policies"
    elif directory.keys_of(identity.id):
        step = "delete access keys"
    else:
        return
    raise DeleteConflict(f"Cannot delete entity, must {step} first.")


def check_policy_unused(directory: Directory, policy: ManagedPolicy) -> None:
    """Refuse to delete a managed policy that is attached, is a boundary, or has several versions."""
    arn = directory.arn(policy)
    if any(
        arn in each.attached_policies or arn == each.boundary for each in directory.identities()
    ):
        raise DeleteConflict("Cannot delete a policy attached to entities.")
    if len(policy.versions) > 1:
        raise DeleteConflict(
            "This policy has more than one version. Before you delete a policy, you must delete the "
            "policy's versions. The default version is deleted with the policy."
        )
