"""GetResourcePolicy: the policy of a table or a stream, as it is committed now."""

from collections.abc import Mapping
from typing import Any

from catalog.resource_policies.requests import policy_not_found
from datamodel.api.requests.tables import GetResourcePolicyInput
from datamodel.policies.bindings import show_principals
from router.call import Call
from router.operations.tables.policy_attachments import current_directory, fetch_attachment


async def handle(request: GetResourcePolicyInput, call: Call) -> Mapping[str, Any]:
    """Answer the document and its revision. A deleted user or role appears as its unique id."""
    row = (await fetch_attachment(request.ResourceArn, call)).row
    document = row.document
    if not document:
        raise policy_not_found(request.ResourceArn)
    if row.bindings:
        directory = await current_directory(call)
        document = show_principals(document, dict(row.bindings), directory.arn_of_id)
    return {"Policy": document, "RevisionId": str(row.revision)}
