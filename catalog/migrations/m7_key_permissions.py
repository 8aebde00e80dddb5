"""Step 7: gives a cluster with customers' keys on tables the `KeyPermissionsRow`. Pure.

Without it, processes of 1.0.0rc2 serve a caller that lacks `kms:Decrypt`.
"""

from catalog.rows import TableRow


def needs_row(table: TableRow) -> bool:
    """Return whether a table has a customer's key."""
    return table.kms_key is not None and not table.kms_key.is_managed
