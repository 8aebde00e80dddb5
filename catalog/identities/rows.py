"""The catalog's rows for identities.

A row's sort key is its unique id, and its attribute `body` holds its fields as JSON. Rows refer to users and groups
by id, so that a rename changes one row, and to managed policies by ARN. Times are Unix seconds.

Write these rows only through `runtime.access.identities.Identities.change`, which also advances the `Revision`.
"""

from collections.abc import Callable
from typing import ClassVar, Final, TypeVar

import msgspec
from msgspec import field

from catalog.item_layouts import StoredItem, as_json
from catalog.row_kinds import RowKind

ROOT_ID: Final = ""
"""The `user_id` of the root user's access keys."""


class IdentityRow(msgspec.Struct, frozen=True, kw_only=True):
    """The base class of the rows of identities. Callers must not change the dictionaries in a row."""

    kind: ClassVar[str]

    id: str
    version: int = 0


class Revision(IdentityRow, frozen=True, kw_only=True):
    """The one row that every change of identities rewrites, which puts all changes in one order.

    Attributes:
        changes: The random ids of the latest changes, oldest first. A writer whose answer was lost looks here.
    """

    kind = "revision"

    id: str = "revision"
    changes: tuple[str, ...] = ()


class Founding(IdentityRow, frozen=True, kw_only=True):
    """The one row that says that the cluster has had its first root key.

    Attributes:
        undelivered: The id of a generated key that no operator has been given yet.
    """

    kind = "founding"

    id: str = "founding"
    undelivered: str | None = None


class Entity(IdentityRow, frozen=True, kw_only=True):
    """An IAM entity, which has an ARN and a name. The name is unique within its kind, ignoring case."""

    name: str
    path: str = "/"
    created_s: int = 0
    tags: dict[str, str] = field(default_factory=dict)


class Identity(Entity, frozen=True, kw_only=True):
    """A user, a group or a role.

    Attributes:
        inline_policies: The documents as they were given, by policy name.
        attached_policies: ARNs of managed policies.
        boundary: ARN of the managed policy that is the permissions boundary. A group has none.
    """

    inline_policies: dict[str, str] = field(default_factory=dict)
    attached_policies: tuple[str, ...] = ()
    boundary: str | None = None


class User(Identity, frozen=True, kw_only=True):
    """An IAM user."""

    kind = "user"

    group_ids: tuple[str, ...] = ()


class Group(Identity, frozen=True, kw_only=True):
    """A group of users. Each user's row lists its groups."""

    kind = "group"


class Role(Identity, frozen=True, kw_only=True):
    """An IAM role.

    Attributes:
        trust_policy: The document as it was given.
        trusted_ids: The unique id that each user or role in the trust policy had at that time, by ARN.
    """

    kind = "role"

    trust_policy: str
    trusted_ids: dict[str, str] = field(default_factory=dict)
    description: str | None = None
    session_max_s: int = 3600


class PolicyVersion(msgspec.Struct, frozen=True):
    """One document of a managed policy. Its `id` is `v1`, `v2` and so on."""

    id: str
    document: str
    created_s: int


class ManagedPolicy(Entity, frozen=True, kw_only=True):
    """A policy that can be attached to identities.

    Attributes:
        versions: Oldest first.
        versions_created: How many versions it has ever had. Their numbers are not used again.
        is_built_in: Whether it is one of AWS's managed policies. Those are not stored and cannot be changed.
    """

    kind = "policy"

    versions: tuple[PolicyVersion, ...]
    default_version: str = "v1"
    versions_created: int = 1
    description: str | None = None
    is_built_in: bool = False

    @property
    def document(self) -> str:
        """The document that is in effect."""
        return next(each.document for each in self.versions if each.id == self.default_version)


class OidcProvider(Entity, frozen=True, kw_only=True):
    """An issuer of web identity tokens. Its `name` is its URL without `https://`."""

    kind = "oidc-provider"

    client_ids: tuple[str, ...] = ()
    thumbprints: tuple[str, ...] = ()


class AccessKey(IdentityRow, frozen=True, kw_only=True):
    """A long-term key. Its `id` is the access key id.

    Attributes:
        user_id: The owner's unique id, or `ROOT_ID`.
        sealed_secret: The secret, encrypted by `SecretCipher` with `secret_context`.
    """

    kind = "access-key"

    user_id: str
    sealed_secret: bytes = b""
    created_s: int = 0
    is_active: bool = True


class KeyUse(IdentityRow, frozen=True, kw_only=True):
    """The last use of the access key with this `id`: when it signed a request, and for which service."""

    kind = "key-use"

    used_s: int
    service: str


class SignOuts(IdentityRow, frozen=True, kw_only=True):
    """The console sessions that were ended early. Its `id` is a user's or role's, or the account's for the root.

    Attributes:
        sessions: When each would have expired, by its id.
        all_until_s: Every session that expires no later has ended too.
    """

    kind = "sign-outs"

    sessions: dict[str, int] = field(default_factory=dict)
    all_until_s: int = 0


def secret_context(key: AccessKey) -> bytes:
    """Return the data that binds an encrypted secret to its key and owner, so that it decrypts in no other row."""
    return f"access-key/{key.id}/{key.user_id}".encode()


IdentityRowT = TypeVar("IdentityRowT", bound=IdentityRow)
EntityT = TypeVar("EntityT", bound=Entity)


def _row_kind(
    row_type: type[IdentityRow], stand_in: Callable[[str, int], IdentityRow] | None = None
) -> RowKind[IdentityRow]:
    body = as_json(row_type)

    def parse(item: StoredItem) -> IdentityRow:
        row: IdentityRow = body.read(item["body"])
        if (row.id, str(row.version)) != (item["sk"]["S"], item["version"]["N"]):
            raise ValueError("the body belongs to another row")
        return row

    return RowKind(
        f"iam-{row_type.kind}",
        row_type,
        sort_key=lambda row: row.id,
        attributes=lambda row: {"body": body.write(row)},
        parse=parse,
        grants_access=stand_in is None,
        stand_in=stand_in,
    )


IDENTITY_ROWS: Final = (
    _row_kind(Revision),
    _row_kind(Founding),
    _row_kind(User),
    _row_kind(Group),
    _row_kind(Role),
    _row_kind(ManagedPolicy),
    _row_kind(OidcProvider),
    _row_kind(AccessKey),
    _row_kind(KeyUse),
    # An unreadable row may list any session of its owner.
    _row_kind(
        SignOuts, lambda row_id, version: SignOuts(id=row_id, version=version, all_until_s=1 << 62)
    ),
)
