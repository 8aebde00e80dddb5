"""The identities in a backup, and whether they fit into another cluster.

Root keys belong to a cluster, and are never saved. Identities keep their unique ids, to which resource policies and
trust policies are bound.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from catalog.access_rows import KeyringRow
from catalog.identities.directory import Directory
from catalog.identities.rows import (
    ROOT_ID,
    AccessKey,
    Entity,
    Group,
    Identity,
    ManagedPolicy,
    OidcProvider,
    Role,
    User,
)


@dataclass(frozen=True, slots=True)
class SavedIdentities:
    """Rows as the catalog had them. The names of the fields are stored.

    Attributes:
        keys: The users' access keys. Their secrets are encrypted with the data keys of `keyring`.
        keyring: Encrypted under the master key of the cluster that was backed up.
    """

    policies: tuple[ManagedPolicy, ...] = ()
    groups: tuple[Group, ...] = ()
    roles: tuple[Role, ...] = ()
    providers: tuple[OidcProvider, ...] = ()
    users: tuple[User, ...] = ()
    keys: tuple[AccessKey, ...] = ()
    keyring: KeyringRow | None = None

    def rows(self) -> list[Entity | AccessKey]:
        """All rows, in an order in which nobody can sign in before every policy that limits them is there."""
        return [*self.policies, *self.groups, *self.roles, *self.providers, *self.users, *self.keys]


def saved_identities(directory: Directory, keyring: KeyringRow | None) -> SavedIdentities:
    """Return what a backup keeps of the identities."""
    keys = tuple(key for key in directory.all(AccessKey) if key.user_id != ROOT_ID)
    return SavedIdentities(
        tuple(directory.all(ManagedPolicy)),
        tuple(directory.all(Group)),
        tuple(directory.all(Role)),
        tuple(directory.all(OidcProvider)),
        tuple(directory.all(User)),
        keys,
        keyring if keys else None,
    )


def missing_rows(saved: SavedIdentities, directory: Directory) -> list[Entity | AccessKey]:
    """Return the rows that a cluster lacks, in the order of `rows`. One that it has is never overwritten."""
    return [row for row in saved.rows() if directory.row(type(row), row.id) is None]


def without_revoked_keys(saved: SavedIdentities, later: SavedIdentities) -> SavedIdentities:
    """Return the identities without the access keys that their cluster has since deleted or made inactive."""
    active = {key.id: key.is_active for key in later.keys}
    keys = (key for key in saved.keys if key.id in active and active[key.id] >= key.is_active)
    return replace(saved, keys=tuple(keys))


def taken_names(saved: SavedIdentities, directory: Directory) -> Iterator[str]:
    """Yield, for people, each saved row whose name or key id belongs to somebody else in a cluster."""
    for row in missing_rows(saved, directory):
        if isinstance(row, Entity) and directory.get(type(row), row.name) is not None:
            yield f"{row.kind} {row.name}"
    for key in saved.keys:
        known = directory.row(AccessKey, key.id)
        if known is not None and known.user_id != key.user_id:
            yield f"access key {key.id}"


def naming(saved: SavedIdentities, text: str) -> Iterator[str]:
    """Yield, for people, each row that has a text in a policy that is in effect."""
    for row in saved.rows():
        documents = list(row.inline_policies.values()) if isinstance(row, Identity) else []
        if isinstance(row, Role):
            documents.append(row.trust_policy)
        if isinstance(row, ManagedPolicy):
            documents.append(row.document)
        if isinstance(row, Entity) and any(text in document for document in documents):
            yield f"{row.kind} {row.name}"
