"""What a session token holds, and the principal that it stands for.

Sessions are not stored. A token names its role or user by unique id, so their present policies count, and the
session ends when they are deleted.
"""

from collections.abc import Mapping
from dataclasses import replace

import msgspec
from msgspec import field

from catalog.identities.directory import Directory
from catalog.identities.permissions import (
    boundary_of,
    managed_policy,
    policies_of,
    session_policy,
    user_principal,
)
from catalog.identities.rows import ROOT_ID, Role, User
from datamodel.policies.principals import Principal, PrincipalKind, root_principal


class Session(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """One session. An unknown field may be a restriction from a newer release, so it makes a token invalid.

    Attributes:
        owner_id: The unique id of the role or the user, or `ROOT_ID`.
        issued_s: Unix seconds.
        expires_s: Unix seconds.
        name: The name of a role's session.
        policy: The inline session policy.
        policy_arns: The managed session policies.
        tags: Session tags, including inherited ones.
        transitive_tag_keys: The keys of `tags` that a chained session inherits.
        condition_keys: The source identity and a web identity's claims, by lower-case name.
        revision: The version of the identities that the issuing router had.
        is_proven: False if the mode `enforce` would not have issued it.
    """

    owner_id: str
    issued_s: int
    expires_s: int
    name: str = ""
    policy: str | None = None
    policy_arns: tuple[str, ...] = ()
    tags: dict[str, str] = field(default_factory=dict)
    transitive_tag_keys: tuple[str, ...] = ()
    condition_keys: dict[str, str | tuple[str, ...]] = field(default_factory=dict)
    revision: int = 0
    is_proven: bool = False


def session_arn(account_id: str, role: Role, name: str) -> str:
    """Return the ARN of a role's session. It does not include the role's path."""
    return f"arn:aws:sts::{account_id}:assumed-role/{role.name}/{name}"


def _merge_tags(tags: Mapping[str, str], overrides: Mapping[str, str]) -> dict[str, str]:
    """Return both sets of tags. Of two keys that are equal ignoring case, the one in `overrides` wins."""
    replaced = {key.lower() for key in overrides}
    return {key: tags[key] for key in tags if key.lower() not in replaced} | dict(overrides)


def session_principal(directory: Directory, session: Session, key_id: str) -> Principal | None:
    """Return a session as the caller of requests, or None if its role or user does not exist."""
    owner = directory.by_id(session.owner_id)
    if session.owner_id == ROOT_ID:
        principal = root_principal(directory.account_id)
    elif isinstance(owner, User):
        principal = user_principal(directory, owner)
    elif isinstance(owner, Role):
        principal = _role_principal(directory, owner, session)
    else:
        return None
    return replace(
        principal,
        access_key_id=key_id,
        is_temporary=True,
        issued_at=session.issued_s,
        expires_at=session.expires_s,
    )


def _role_principal(directory: Directory, role: Role, session: Session) -> Principal:
    restrictions = [managed_policy(directory, arn) for arn in session.policy_arns]
    if session.policy is not None:
        restrictions.append(session_policy(session.policy))
    return Principal(
        kind=PrincipalKind.ASSUMED_ROLE,
        arn=session_arn(directory.account_id, role, session.name),
        account_id=directory.account_id,
        user_id=f"{role.id}:{session.name}",
        name=session.name,
        role_arn=directory.arn(role),
        role_id=role.id,
        policies=policies_of(directory, role),
        boundary=boundary_of(directory, role),
        session_policies=tuple(restrictions) or None,
        tags=_merge_tags(role.tags, session.tags),
        transitive_tag_keys=session.transitive_tag_keys,
        condition_keys=session.condition_keys,
    )
