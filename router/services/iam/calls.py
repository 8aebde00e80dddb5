"""What the handler of an IAM operation works with.

A handler is a plain function that may run several times for one request. It authorises the call first (`target`,
`authorise_new` or `authorise`), so that a refused caller does not learn what exists. Then it reads `directory`,
records its changes, and returns the result in boto3's shape.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, TypeAlias

from catalog.identities.directory import Directory, Draft
from catalog.identities.ids import RandomBytes, new_entity_id
from catalog.identities.rows import (
    Entity,
    EntityT,
    Group,
    Identity,
    IdentityRow,
    ManagedPolicy,
    OidcProvider,
    Role,
    User,
)
from catalog.identities.rules import check_storable
from catalog.identities.tags import with_tags
from datamodel.api.query_errors import InvalidInput, InvalidParameter, NoSuchEntity
from datamodel.errors import AccessDeniedError
from datamodel.policies.principals import Principal, PrincipalKind
from router.services.iam.condition_keys import ConditionKeys

Result: TypeAlias = dict[str, Any]

NOUNS: Final[dict[type[Entity], str]] = {
    User: "User",
    Group: "Group",
    Role: "Role",
    ManagedPolicy: "Policy",
    OidcProvider: "OpenIDConnectProvider",
}
"""What the names of operations and parameters call each kind."""


@dataclass(slots=True)
class IamCall:
    """One run of a handler.

    Attributes:
        action: The operation's name, such as `CreateUser`.
        parameters: Checked against the service model.
        principal: The caller.
        draft: Takes the changes.
        now_s: Unix seconds.
        region: The cluster's region.
        random_bytes: The randomness for ids and secrets.
        require: Takes an action, a resource and condition keys; raises if the caller is refused.
    """

    action: str
    parameters: Mapping[str, Any]
    principal: Principal
    draft: Draft
    now_s: int
    region: str
    random_bytes: RandomBytes
    require: Callable[[str, str, ConditionKeys], None]

    @property
    def directory(self) -> Directory:
        """The identities before this call's changes."""
        return self.draft.directory

    def authorise(
        self, resource: str, entity: Entity | None = None, *, shown_as: str = "", action: str = ""
    ) -> None:
        """Require the permission for this call.

        Args:
            resource: An ARN or `*`.
            entity: What has that ARN, for its tags and its boundary.
            shown_as: How a refusal names the resource, if not by its ARN.
            action: If it is not the call's own.
        """
        keys = ConditionKeys(self.action, self.parameters, entity)
        try:
            self.require(f"iam:{action or self.action}", resource, keys)
        except AccessDeniedError as error:
            if not shown_as:
                raise
            message = error.message.replace(f"on resource: {resource}", f"on resource: {shown_as}")
            raise AccessDeniedError(message) from None

    def find_target(self, kind: type[EntityT]) -> EntityT | None:
        """Authorise the call on the entity that its parameters name, and return that entity if it exists."""
        if issubclass(kind, Identity):
            name = self._name(kind)
            found: EntityT | None = self.directory.get(kind, name)
            # Names ignore case and ARNs do not, so the stored spelling is what must be authorised.
            arn = self.directory.arn_for(kind, name) if found is None else self.directory.arn(found)
            self.authorise(arn, found, shown_as=f"{kind.kind} {name}")
        else:
            arn = checked_arn(self.parameters[f"{NOUNS[kind]}Arn"], kind)
            found = self.directory.by_arn(kind, arn)
            self.authorise(arn, found, shown_as=f"policy {arn}" if kind is ManagedPolicy else "")
        return found

    def target(self, kind: type[EntityT]) -> EntityT:
        """Like `find_target`, but raise `NoSuchEntity` if the entity does not exist."""
        found = self.find_target(kind)
        if found is None:
            raise self.not_found(kind)
        return found

    def not_found(self, kind: type[Entity]) -> NoSuchEntity:
        """Return the error for the entity of this kind that the parameters name."""
        if kind is ManagedPolicy:
            return NoSuchEntity(f"Policy {self.parameters['PolicyArn']} was not found.")
        if kind is OidcProvider:
            arn = self.parameters["OpenIDConnectProviderArn"]
            return NoSuchEntity(f"OpenIDConnect Provider not found for arn {arn}")
        return NoSuchEntity(f"The {kind.kind} with name {self._name(kind)} cannot be found.")

    def user_or_root(self) -> User | None:
        """Like `target(User)`, but return None if the root user calls without naming a user."""
        if "UserName" not in self.parameters and self.principal.kind is PrincipalKind.ROOT:
            self.authorise(self.principal.arn)
            return None
        return self.target(User)

    def _name(self, kind: type[Entity]) -> str:
        """Only `UserName` is ever optional; it then means the caller."""
        name: str | None = self.parameters.get(f"{NOUNS[kind]}Name")
        if name is not None:
            return name
        caller = self.directory.row(User, self.principal.user_id)
        if caller is None:
            raise InvalidParameter("Must specify userName when calling with non-User credentials")
        return caller.name

    def authorise_new(self, kind: type[EntityT], name: str, **fields: Any) -> EntityT:
        """Authorise the creation of an entity, and return it with its id, path and tags. It is not stored yet."""
        entity = kind(
            id=new_entity_id(kind, self.random_bytes),
            name=name,
            path=self.parameters.get("Path", "/"),
            created_s=self.now_s,
            **fields,
        )
        arn, tags = self.directory.arn(entity), self.parameters.get("Tags", ())
        self.authorise(arn)
        if tags:
            self.authorise(arn, action=f"Tag{NOUNS[kind]}")
        return with_tags(entity, tags)

    def authorise_listing(self, kind: type[Entity]) -> None:
        """Authorise a call that lists all entities of a kind under its `PathPrefix`."""
        self.authorise(self.directory.arn_for(kind, "", self.parameters.get("PathPrefix", "/")))

    def put(self, row: IdentityRow) -> None:
        """Create or replace a row, unless that breaks a rule or changes nothing."""
        if isinstance(row, ManagedPolicy) and row.is_built_in:
            raise AccessDeniedError("Cannot update policies outside your own account.")
        check_storable(self.directory, row)
        if row != self.directory.row(type(row), row.id):
            self.draft.put(row)


def checked_arn(arn: str, kind: type[Entity]) -> str:
    """Return `arn` if it can name an entity of this kind. Raises `InvalidInput` or `InvalidParameter`."""
    fields = arn.split(":", 5)
    if len(fields) < 6 or fields[0] != "arn":
        raise InvalidParameter("Invalid ARN:  Could not be parsed!")
    if fields[1:4] != ["aws", "iam", ""] or not fields[5].startswith(f"{kind.kind}/"):
        raise InvalidInput(f"ARN {arn} is not valid.")
    return arn


Handler: TypeAlias = Callable[[IamCall], Result | None]


def for_kinds(
    name: str, handler: Callable[..., Result | None], *kinds: type[Entity]
) -> dict[str, Handler]:
    """Return one operation for each kind. `name` has `{}` for the kind's noun, and `handler` takes a `kind`."""
    return {name.format(NOUNS[kind]): partial(handler, kind=kind) for kind in kinds}
