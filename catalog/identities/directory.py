"""Looks up an account's identities by name, id and ARN, and collects the rows of one change."""

from collections.abc import Collection, Mapping
from typing import Any, Final, Protocol

from catalog.identities.built_in_policies import built_in_policies
from catalog.identities.ids import ID_PREFIXES
from catalog.identities.rows import (
    AccessKey,
    Entity,
    EntityT,
    Group,
    Identity,
    IdentityRow,
    IdentityRowT,
    KeyUse,
    ManagedPolicy,
    OidcProvider,
    Role,
    User,
)
from catalog.row_kinds import RowT

_KINDS_BY_PREFIX: Final = {prefix: kind for kind, prefix in ID_PREFIXES.items()}


class Rows(Protocol):
    """A source of catalog rows, such as a `CatalogView`."""

    def rows(self, row_type: type[RowT]) -> Mapping[str, RowT]:
        """Return all rows of a kind by sort key."""


class Directory:
    """The identities of the account. Every lookup returns None if there is no match."""

    def __init__(self, source: Rows, account_id: str) -> None:
        self.account_id = account_id
        self._source = source
        self._by_name: dict[type, dict[str, Any]] = {}

    def invalidate(self, kind: type[IdentityRow]) -> None:
        """Take note that a row of this kind has changed in the source."""
        self._by_name.pop(kind, None)

    def rows(self, kind: type[IdentityRowT]) -> Mapping[str, IdentityRowT]:
        """Return the stored rows of a kind by id. The mapping follows later changes."""
        return self._source.rows(kind)

    def all(self, kind: type[IdentityRowT]) -> Collection[IdentityRowT]:
        """Return the stored rows of a kind, in no particular order."""
        return self._source.rows(kind).values()

    def identities(self) -> list[Identity]:
        """Return all users, groups and roles."""
        return [*self.all(User), *self.all(Group), *self.all(Role)]

    def row(self, kind: type[IdentityRowT], row_id: str) -> IdentityRowT | None:
        """Look up a row of a kind by its id."""
        return self._source.rows(kind).get(row_id)

    def by_id(self, unique_id: str) -> Entity | None:
        """Look up an entity of any kind by its unique id."""
        kind = _KINDS_BY_PREFIX.get(unique_id[:4])
        return None if kind is None else self.row(kind, unique_id)

    def get(self, kind: type[EntityT], name: str) -> EntityT | None:
        """Look up an entity by its name, ignoring case."""
        if kind not in self._by_name:
            self._by_name[kind] = {row.name.lower(): row for row in self.all(kind)}
        return self._by_name[kind].get(name.lower())

    def by_arn(self, kind: type[EntityT], arn: str) -> EntityT | None:
        """Look up an entity by its exact ARN. This also finds AWS's managed policies."""
        found: Entity | None
        if arn.startswith("arn:aws:iam::aws:"):
            found = built_in_policies().get(arn)
        elif kind is OidcProvider:
            found = self.get(kind, arn.partition("/")[2])
        else:
            found = self.get(kind, arn.rpartition("/")[2])
        return found if isinstance(found, kind) and self.arn(found) == arn else None

    def groups_of(self, user: User) -> list[Group]:
        """Return the groups that a user is in."""
        return [group for group in self.all(Group) if group.id in user.group_ids]

    def keys_of(self, user_id: str) -> list[AccessKey]:
        """Return the access keys of a user or of `ROOT_ID`."""
        return [key for key in self.all(AccessKey) if key.user_id == user_id]

    def arn(self, entity: Entity) -> str:
        """Return an entity's ARN."""
        if isinstance(entity, ManagedPolicy) and entity.is_built_in:
            return f"arn:aws:iam::aws:policy{entity.path}{entity.name}"
        return self.arn_for(type(entity), entity.name, entity.path)

    def arn_for(self, kind: type[Entity], name: str, path: str = "/") -> str:
        """Return the ARN that an entity of this name would have."""
        return f"arn:aws:iam::{self.account_id}:{kind.kind}{path}{name}"

    def find_identity(self, kind: str, name: str) -> tuple[str, str] | None:
        """Return the ARN and unique id of a `"user"` or `"role"`, as `bind_principals` needs them."""
        found = self.get(Role, name) if kind == "role" else self.get(User, name)
        return None if found is None else (self.arn(found), found.id)

    def arn_of_id(self, unique_id: str) -> str | None:
        """Return the present ARN of the entity with this unique id."""
        found = self.by_id(unique_id)
        return None if found is None else self.arn(found)


class Draft:
    """The rows that one change writes, all or none. `directory` shows the state before the change."""

    def __init__(self, directory: Directory) -> None:
        self.directory = directory
        self.rows: dict[tuple[type[IdentityRow], str], IdentityRow | None] = {}
        self.secrets: dict[str, str] = {}

    def put(self, row: IdentityRow) -> None:
        """Create or replace a row. Its `version` is set when it is written."""
        self.rows[type(row), row.id] = row

    def put_key(self, key: AccessKey, secret: str) -> None:
        """Create or replace an access key. The secret is encrypted when the row is written."""
        self.put(key)
        self.secrets[key.id] = secret

    def delete(self, row: IdentityRow) -> None:
        """Delete a row."""
        self.rows[type(row), row.id] = None
        if isinstance(row, AccessKey):
            self.rows[KeyUse, row.id] = None
