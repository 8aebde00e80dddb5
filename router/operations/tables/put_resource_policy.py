"""PutResourcePolicy: attaches a policy to a table or a stream, or replaces the one that it has."""

from collections.abc import Mapping
from typing import Any

from catalog.resource_policies.requests import check_revision, with_document
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.tables.table_descriptions import TableDescription, stream_arn, table_arn
from datamodel.api.requests.tables import PutResourcePolicyInput
from router.access.authorisation import PermissionDenied, authorise, decide
from router.access.permissions.resources import tags_of
from router.call import Call
from router.operations.tables.policy_attachments import (
    check_and_bind,
    fetch_attachment,
)
from router.operations.tables.tag_resource import check_can_tag
from router.tables.management import change_catalog, now_ms
from runtime.cluster.catalog import WritePlan, insert, update


async def handle(request: PutResourcePolicyInput, call: Call) -> Mapping[str, Any]:
    """Store the policy and answer its revision. The same policy again keeps its revision."""

    async def plan() -> WritePlan[int]:
        row, table, guard = await fetch_attachment(request.ResourceArn, call)
        bindings = await check_and_bind(request.Policy, call, for_stream=table is None)
        if table is not None:
            check_can_tag(table)
        check_revision(row, request.ExpectedRevisionId, request.ResourceArn)
        changed = with_document(row, request.Policy, bindings, now_ms(call))
        if changed is row:
            return [], row.revision
        if not request.ConfirmRemoveSelfResourceAccess:
            authorise(_check_keeps_access, call, changed, table)
        write = update(changed) if row.version else insert(changed)
        return [write, guard], changed.revision

    return {"RevisionId": str(await change_catalog(call, plan))}


def _check_keeps_access(call: Call, row: ResourcePolicyRow, table: TableDescription | None) -> None:
    """Refuse a policy under which its author could not put the next one."""
    place = (call.services.region, call.services.account_id, row.table_name)
    arn = stream_arn(*place, row.stream_label) if table is None else table_arn(*place)
    if not decide(call, "dynamodb:PutResourcePolicy", arn, tags_of(table), row.policy).is_allowed:
        raise PermissionDenied(
            "The new resource policy will not allow you to update the resource policy in the future."
        )
