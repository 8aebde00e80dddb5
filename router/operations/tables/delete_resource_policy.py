"""DeleteResourcePolicy: takes the policy off a table or a stream. It succeeds if there is none."""

from collections.abc import Mapping
from typing import Any

from catalog.resource_policies.requests import check_revision, without_document
from datamodel.api.requests.tables import DeleteResourcePolicyInput
from router.call import Call
from router.operations.tables.policy_attachments import fetch_attachment
from router.tables.management import change_catalog
from runtime.cluster.catalog import WritePlan, update


async def handle(request: DeleteResourcePolicyInput, call: Call) -> Mapping[str, Any]:
    """Delete the policy and answer the revision that it had."""

    async def plan() -> WritePlan[Mapping[str, Any]]:
        row, _, guard = await fetch_attachment(request.ResourceArn, call)
        check_revision(row, request.ExpectedRevisionId, request.ResourceArn)
        if not row.document:
            return [], {}
        writes = [update(without_document(row)), guard]
        return writes, {"RevisionId": str(row.revision)}

    return await change_catalog(call, plan)
