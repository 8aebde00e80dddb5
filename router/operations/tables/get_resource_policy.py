"""GetResourcePolicy: the policy of a table or a stream, as it is committed now."""

import re
from collections.abc import Mapping
from typing import Any, Final

from catalog.resource_policies.requests import policy_not_found
from datamodel.api.requests.tables import GetResourcePolicyInput
from datamodel.policies.bindings import show_principals
from router.call import Call
from router.operations.tables.policy_attachments import current_directory, fetch_attachment

_STRING_OR_BLANKS: Final = re.compile(r'("(?:[^"\\]|\\.)*")|\s+')


async def handle(request: GetResourcePolicyInput, call: Call) -> Mapping[str, Any]:
    """Answer the compact document and its revision. A deleted user or role appears as its unique id."""
    row = (await fetch_attachment(request.ResourceArn, call)).row
    document = row.document
    if not document:
        raise policy_not_found(request.ResourceArn)
    if row.bindings:
        directory = await current_directory(call)
        document = show_principals(document, dict(row.bindings), directory.arn_of_id)
    return {"Policy": _STRING_OR_BLANKS.sub(r"\1", document), "RevisionId": str(row.revision)}
