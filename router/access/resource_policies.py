"""Gives authorisation the resource policy of a table or a stream, from memory.

A table never enters the copy of the catalog before the policy that it was created with (`CatalogClient.fetch_row`).
So look the table up first, and ask for its policy afterwards.
"""

from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from datamodel.policies.documents import Policy
from runtime.cluster.catalog_view import CatalogView


def policy_of(view: CatalogView, table_id: int, stream_label: str = "") -> Policy | None:
    """Return the compiled policy of a table and its indexes, or of one of its streams. None if it has none."""
    rows = view.rows(ResourcePolicyRow)
    row = rows.get(policy_row_name(table_id, stream_label)) if rows else None
    return None if row is None else row.policy
