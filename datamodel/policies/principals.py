"""The caller of a request: who it is, which policies it has, and the condition keys that describe it."""

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from datamodel.formatting import iso_time
from datamodel.policies.documents import Policy
from datamodel.policies.variables import Context, ContextValue, tag_value


class PrincipalKind(enum.Enum):
    """The kind of a caller. The value is that of `aws:PrincipalType`."""

    ROOT = "Account"
    USER = "User"
    ASSUMED_ROLE = "AssumedRole"
    WEB_IDENTITY = "WebIdentityUser"


@dataclass(frozen=True, eq=False, kw_only=True)
class Principal:
    """An authenticated caller. It is hashed by identity; make a new one whenever anything of it changes.

    Attributes:
        kind: WEB_IDENTITY is the holder of an OIDC token who has not assumed a role yet.
        arn: The ARN of the root, the user or the session. For a web identity, of its OIDC provider.
        account_id: Twelve digits.
        user_id: `AIDA...` for a user, `AROA...:SESSION` for a role's session, the account id for the root.
        name: The name of the user or the session.
        role_arn: The ARN of a session's role.
        role_id: The unique id of that role.
        access_key_id: The key that it signs with.
        is_temporary: Whether STS issued that key.
        issued_at: When STS issued it, in epoch seconds.
        expires_at: When it expires, in epoch seconds.
        policies: Its inline and managed policies, and those of its groups.
        boundary: Its permissions boundary.
        session_policies: None if the session was given none. An empty tuple allows nothing.
        tags: The user's or role's tags, with session tags in place of those of the same name.
        transitive_tag_keys: The keys of `tags` that a chained session inherits.
        condition_keys: Further keys, such as a token's claims. They win over the derived ones.
        claim_keys: All claims of a web identity's token, by lower-case key. Its session does not inherit them.
        evaluation_cache: Belongs to `evaluate`, which bounds it.
    """

    kind: PrincipalKind
    arn: str
    account_id: str
    user_id: str
    name: str = ""
    role_arn: str | None = None
    role_id: str | None = None
    access_key_id: str = ""
    is_temporary: bool = False
    issued_at: float | None = None
    expires_at: float | None = None
    policies: tuple[Policy, ...] = field(default=(), repr=False)
    boundary: Policy | None = field(default=None, repr=False)
    session_policies: tuple[Policy, ...] | None = field(default=None, repr=False)
    tags: Mapping[str, str] = field(default_factory=dict)
    transitive_tag_keys: tuple[str, ...] = ()
    condition_keys: Mapping[str, ContextValue] = field(default_factory=dict, repr=False)
    claim_keys: Mapping[str, ContextValue] = field(default_factory=dict, repr=False)
    evaluation_cache: dict[Any, Any] = field(default_factory=dict, init=False, repr=False)

    def look_up(self, context: Context, key: str) -> ContextValue:
        """Return a condition key's value. `context` is asked only for keys that do not describe the caller."""
        own = self._own_keys
        if key in own:
            return own[key]
        if key.startswith("aws:principaltag/"):
            return tag_value(self.tags, key)
        return context(key)

    def describes(self, key: str) -> bool:
        """Return whether `look_up` answers a key by itself, and so alike for every request."""
        return key in self._own_keys or key.startswith("aws:principaltag/")

    @cached_property
    def _own_keys(self) -> dict[str, ContextValue]:
        issue_time = None
        if self.is_temporary and self.issued_at is not None:
            issue_time = iso_time(self.issued_at)
        derived = {
            "aws:username": self.name if self.kind is PrincipalKind.USER else None,
            "aws:userid": self.user_id,
            "aws:principalarn": self.role_arn or self.arn,
            "aws:principalaccount": self.account_id,
            "aws:principaltype": self.kind.value,
            "aws:principalisawsservice": "false",
            "aws:tokenissuetime": issue_time,
            "aws:multifactorauthpresent": "false" if self.is_temporary else None,
        }
        is_in_account = self.kind is not PrincipalKind.WEB_IDENTITY
        return {
            **self.claim_keys,
            **{key: value if value and is_in_account else None for key, value in derived.items()},
            **{key.lower(): value for key, value in self.condition_keys.items()},
        }


def root_principal(account_id: str, access_key_id: str = "") -> Principal:
    """Return the root of an account."""
    return Principal(
        kind=PrincipalKind.ROOT,
        arn=f"arn:aws:iam::{account_id}:root",
        account_id=account_id,
        user_id=account_id,
        access_key_id=access_key_id,
    )


def cluster_arn(region: str, account_id: str) -> str:
    """Return the resource of the `quorate:` actions."""
    return f"arn:aws:quorate:{region}:{account_id}:cluster"
