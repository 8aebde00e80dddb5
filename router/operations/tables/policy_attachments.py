"""Finds the table or stream that a policy is attached to, and the users and roles that the policy names."""

from dataclasses import replace
from typing import NamedTuple

from catalog.identities.directory import Directory
from catalog.resource_policies.requests import check_resource_policy, invalid_principal
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.tables.table_descriptions import (
    TableDescription,
    check_is_filled,
    resource_not_found,
    table_not_found,
    tagged_resource,
)
from datamodel.policies.bindings import bind_principals, named_identities
from datamodel.policies.grammar import InvalidPrincipal
from router.call import Call
from router.streams.stream_access import fetch_newest_part, look_for_stream
from router.tables.lookup import fetch_table
from router.tables.management import left_s
from runtime.cluster.catalog import RowWrite, unchanged


class Attachment(NamedTuple):
    """A resource's policy as it is committed now.

    Attributes:
        row: It has no document if the resource has no policy.
        table: The resource, or None if that is a stream.
        guard: Goes with a change of the policy. A key conversion may give the resource another table id.
    """

    row: ResourcePolicyRow
    table: TableDescription | None
    guard: RowWrite


async def fetch_attachment(arn: str, call: Call) -> Attachment:
    """Read the policy of the table or stream with this ARN.

    Raises:
        DynamoDBError: The ARN is malformed, the caller is refused, or there is no such resource.
    """
    services = call.services
    name, label = tagged_resource(arn, services.region, services.account_id)
    table = None
    if label is None:
        table = await fetch_table(name, call, left_s(call))
        if table is None:
            raise table_not_found(name)
        check_is_filled(table)
        empty, guard = ResourcePolicyRow(table.table_id, name), unchanged(table)
    else:
        known = await look_for_stream(name, label, call, call.deadline)
        stream = None if known is None else await fetch_newest_part(known, services, left_s(call))
        if stream is None:
            raise resource_not_found(arn)
        empty, guard = ResourcePolicyRow(stream.table_id, name, label), unchanged(stream)
    row_name = policy_row_name(empty.table_id, empty.stream_label)
    row = await services.catalog.fetch(ResourcePolicyRow, row_name, left_s(call))
    return Attachment(empty if row is None else replace(row, table_name=name), table, guard)


async def check_and_bind(document: str, call: Call, *, for_stream: bool) -> dict[str, str]:
    """Check a request's document, and return the unique ids of its users and roles by ARN.

    Raises:
        ValidationError: The document is refused, or it names somebody who does not exist.
    """
    policy = check_resource_policy(document, for_stream=for_stream)
    if not named_identities(policy):
        return {}
    directory = await current_directory(call)
    try:
        return bind_principals(policy, directory.find_identity)
    except InvalidPrincipal:
        raise invalid_principal() from None


async def current_directory(call: Call) -> Directory:
    """Return the identities, including those that another router has just created or deleted."""
    services = call.services
    await services.catalog.catch_up(left_s(call))
    return Directory(services.catalog.view, services.account_id)
