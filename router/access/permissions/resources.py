"""What all rules share: the table behind a name, its ARN, its tags and its resource policy."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from catalog.tables.state_tables import STATE_TABLES, table_of_row
from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import TableDescription, table_arn, table_name_of
from datamodel.policies.principals import PrincipalKind
from datamodel.policies.variables import ContextValue, tag_value
from router.access.authorisation import ConditionKeys, PermissionDenied, check_permission
from router.access.resource_policies import policy_of
from router.call import Call
from router.context import Caller

_WITHOUT_ROWS: Final = (
    "dynamodb:Describe", "dynamodb:List", "dynamodb:CreateTable", "dynamodb:DeleteTable", "dynamodb:Tag",
    "dynamodb:Untag", "dynamodb:GetResourcePolicy", "dynamodb:PutResourcePolicy", "dynamodb:DeleteResourcePolicy",
)  # fmt: skip
"""How the actions begin that neither show the rows of a state table, nor have them copied."""


@dataclass(frozen=True, slots=True)
class TagKeys:
    """The condition keys of a request that manages a resource.

    Attributes:
        resource_tags: The tags that the resource has.
        added: The tags that the request sets.
        removed: The keys of the tags that it removes.
        others: Further condition keys, by lower-case name.
    """

    resource_tags: Iterable[tuple[str, str]] = ()
    added: Mapping[str, str] = field(default_factory=dict)
    removed: Sequence[str] = ()
    others: Mapping[str, ContextValue] = field(default_factory=dict)

    def get(self, key: str) -> ContextValue:
        """Return the value of a condition key; None if it is absent."""
        if key.startswith("aws:resourcetag/"):
            return tag_value(dict(self.resource_tags), key)
        if key.startswith("aws:requesttag/"):
            return tag_value(self.added, key)
        if key == "aws:tagkeys":
            return (*self.added, *self.removed) or None
        return self.others.get(key)


def tags_of(table: TableDescription | None) -> TagKeys:
    """Return the condition keys of a table that may not exist."""
    return TagKeys(() if table is None else table.tags)


def resolve(call: Call, reference: str) -> tuple[str, TableDescription | None]:
    """Return the name and the table behind a name or an ARN, and note in the call which table is authorised.

    The table is None if this router knows none.

    Raises:
        DynamoDBError: The ARN is not that of a table in this account and region.
    """
    services, name = call.services, reference
    if reference.startswith("arn:"):
        name = table_name_of(reference, services.region, services.account_id)
    if name in call.judged:
        return name, call.judged[name]
    call.judged[name] = table = services.catalog.view.tables.get(name)
    return name, table


def check_table(
    caller: Caller,
    action: str,
    name: str,
    table: TableDescription | None,
    keys: ConditionKeys,
    index_name: str | None = None,
) -> None:
    """Check one action on a table, or on an index of it. Raises as `check_permission`."""
    services = caller.services
    arn = table_arn(services.region, services.account_id, name)
    if index_name is not None:
        arn = f"{arn}/index/{index_name}"
    policy = None if table is None else policy_of(services.catalog.view, table.table_id)
    check_permission(caller, action, arn, keys, policy)
    if name in STATE_TABLES and table is not None and _may_show_rows(action, table, keys):
        check_state_rows(caller, name, None if index_name else keys.get("dynamodb:leadingkeys"))


def _may_show_rows(action: str, table: TableDescription, keys: ConditionKeys) -> bool:
    """Whether an action may tell more of a state table's rows than that one exists."""
    if action == "dynamodb:GetItem" and keys.get("dynamodb:select") == "SPECIFIC_ATTRIBUTES":
        return keys.get("dynamodb:attributes") != (table.key_schema.partition_name,)
    return not action.startswith(_WITHOUT_ROWS)


def check_state_rows(caller: Caller, name: str, partition_keys: ContextValue = None) -> None:
    """Require reading the tables that some rows of a state table are about; by default, all tables.

    All users of a command share its state table, and a row has keys of items. Raises as `check_permission`.
    """
    view = caller.services.catalog.view
    if partition_keys and isinstance(partition_keys, tuple):
        subjects = [table_of_row(each) for each in partition_keys]
    else:  # the star stands for the tables that are gone
        subjects = ["*", *(each.name for each in users_tables(view.tables.values()))]
    for subject in dict.fromkeys(subjects):
        if denial := _why_unreadable(caller, subject):
            raise PermissionDenied(
                f"{denial}. This is needed because {name} has keys of that table"
            )


def _why_unreadable(caller: Caller, name: str) -> str:
    """Return the denial of a Scan if the caller may neither scan nor query a table, or any of its indexes."""
    services, denials = caller.services, []
    table, arn = (
        services.catalog.view.tables.get(name),
        table_arn(services.region, services.account_id, name),
    )
    policy = None if table is None else policy_of(services.catalog.view, table.table_id)
    indexes = [] if table is None else [each.name for each in table.global_indexes]
    indexes += [] if table is None else [each.name for each in table.local_indexes]
    for resource in (arn, *(f"{arn}/index/{each}" for each in indexes)):
        for action in ("dynamodb:Scan", "dynamodb:Query"):
            try:
                check_permission(caller, action, resource, tags_of(table), policy)
            except PermissionDenied as denial:
                denials.append(denial.message)
            else:
                return ""
    return denials[0]


def request_tags(request: Any) -> TagKeys:
    """Return the condition keys for the tags that a request of DynamoDB sets or removes, if it does."""
    added = {tag.Key or "": tag.Value or "" for tag in getattr(request, "Tags", None) or ()}
    return TagKeys((), added, getattr(request, "TagKeys", ()))


def is_root_deleting_policy(caller: Caller) -> bool:
    """Whether the root is deleting a resource policy. It always may, even if that policy denies it."""
    principal = caller.context.principal
    is_root = principal is not None and principal.kind is PrincipalKind.ROOT
    return is_root and caller.operation == "DeleteResourcePolicy"
