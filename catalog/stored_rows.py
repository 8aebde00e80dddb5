"""All kinds of catalog rows, and the conversion of any row to and from its key and its stored item."""

from contextlib import suppress
from typing import Any, Final

from catalog.access_rows import AUTH_MODE_ROWS, KEYRING_ROWS
from catalog.alarms.rows import ALARM_ACTION_ROWS, ALARM_HISTORY_ROWS, ALARM_ROWS
from catalog.backups.bulk_puts import BULK_PUT_ROWS
from catalog.backups.exports import EXPORT_ROWS
from catalog.backups.imports import IMPORT_ROWS
from catalog.backups.request_tokens import REQUEST_TOKEN_ROWS
from catalog.backups.rows import ARCHIVE_ROWS, BACKUP_ROWS, RESTORE_ROWS
from catalog.backups.verifications import VERIFICATION_ROWS
from catalog.cluster_backups.rows import CLUSTER_BACKUP_ROWS, RESTORE_ORDER_ROWS
from catalog.dax.rows import DAX_ROWS
from catalog.erasures.rows import ERASURE_ROWS, PROGRESS_ROWS
from catalog.erasures.strong_tables import RECEIPT_ROWS
from catalog.identities.rows import IDENTITY_ROWS
from catalog.insight_rows import INSIGHTS_ROWS
from catalog.item_layouts import Item, StoredItem, integer, number
from catalog.kms.encryption_rows import ENCRYPTION_ROWS
from catalog.kms.rows import KMS_ROWS
from catalog.quotas.rows import QUOTA_ROWS
from catalog.resource_policies.rows import POLICY_ROWS
from catalog.row_kinds import Row, RowKind, RowT
from catalog.rows import (
    FORMAT,
    JOB_ROWS,
    NODE_ROWS,
    PARTITION_ROWS,
    SETTING_ROWS,
    STREAM_ROWS,
    TABLE_ROWS,
    UNREADABLE_VERSION,
    BadRow,
    NewerRow,
    catalog_key,
    catalog_range,
)
from catalog.scaling.rows import SCALING_ROWS
from catalog.triggers.rows import TRIGGER_ROWS
from catalog.triggers.version_rows import VERSION_ROWS

ROW_KINDS: Final[tuple[RowKind[Any], ...]] = (
    TABLE_ROWS,
    NODE_ROWS,
    JOB_ROWS,
    SETTING_ROWS,
    PARTITION_ROWS,
    STREAM_ROWS,
    AUTH_MODE_ROWS,
    KEYRING_ROWS,
    ALARM_ROWS,
    ALARM_ACTION_ROWS,
    ALARM_HISTORY_ROWS,
    BULK_PUT_ROWS,
    EXPORT_ROWS,
    IMPORT_ROWS,
    REQUEST_TOKEN_ROWS,
    ARCHIVE_ROWS,
    BACKUP_ROWS,
    RESTORE_ROWS,
    VERIFICATION_ROWS,
    CLUSTER_BACKUP_ROWS,
    RESTORE_ORDER_ROWS,
    *IDENTITY_ROWS,
    INSIGHTS_ROWS,
    *KMS_ROWS,
    *ENCRYPTION_ROWS,
    POLICY_ROWS,
    SCALING_ROWS,
    QUOTA_ROWS,
    *TRIGGER_ROWS,
    *VERSION_ROWS,
    *DAX_ROWS,
    ERASURE_ROWS,
    PROGRESS_ROWS,
    RECEIPT_ROWS,
)
"""Every kind that this release knows. Stored rows of other kinds are skipped."""

_BY_NAME: Final = {kind.name: kind for kind in ROW_KINDS}
_BY_TYPE: Final = {kind.row_type: kind for kind in ROW_KINDS}


def kind_of(row_type: type[RowT]) -> RowKind[RowT]:
    """Return the kind of a class of rows.

    Raises:
        KeyError: The class is not in `ROW_KINDS`.
    """
    return _BY_TYPE[row_type]


def kind_stored_under(partition_key: str) -> RowKind[Row] | None:
    """Return the kind of the rows with this partition key, or None if this release does not know it."""
    return _BY_NAME.get(partition_key.partition("#")[0])


def row_key(row: Row) -> bytes:
    """Keyspace key of a row."""
    pk, sk = _row_pk_sk(row)
    return catalog_key(pk, sk)


def named_key(row_type: type[Row], name: str) -> bytes:
    """Keyspace key of the row whose sort key is `name`, for a kind without a scope."""
    return catalog_key(_shared_partition_key(row_type), name)


def named_range(row_type: type[Row], prefix: str = "") -> tuple[bytes, bytes]:
    """All rows whose sort keys begin with `prefix`, for a kind without a scope: [start, end)."""
    return catalog_range(_shared_partition_key(row_type), prefix)


def _shared_partition_key(row_type: type[Row]) -> str:
    kind = kind_of(row_type)
    assert kind.scope is None, f"a sort key alone does not locate a row of kind {kind.name}"
    return kind.name


def key_item(row: Row) -> Item:
    """The key attributes of a row, which a DELETE or CHECK action carries as its body."""
    pk, sk = _row_pk_sk(row)
    return {"pk": {"S": pk}, "sk": {"S": sk}}


def _row_pk_sk(row: Row) -> tuple[str, str]:
    kind = kind_of(type(row))
    return kind.partition_key(row), kind.sort_key(row)


def row_item(row: Row) -> Item:
    """The item that stores a row; normalised (`datamodel.items.items`)."""
    item = key_item(row)
    item["version"] = number(row.version)
    return item | kind_of(type(row)).attributes(row)


def parse_row(item: StoredItem) -> Row | None:
    """The row that an item stores; None for a kind that this release does not know.

    Raises:
        NewerRow: It is for newer releases.
        BadRow: The item is of a known kind but not a row of it.
    """
    try:
        pk: str = item["pk"]["S"]
        kind = kind_stored_under(pk)
        if kind is None:
            return None
        if "format" in item and (found := integer(item, "format")) > FORMAT:
            raise NewerRow(f"catalog row {pk}/{item['sk']['S']} has format {found}")
        return kind.parse(item)
    except BadRow:
        raise
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise BadRow(f"catalog row {item.get('pk')}/{item.get('sk')}: {error!r}") from error


def stand_in_for(item: StoredItem) -> Row | None:
    """Return the row that counts for an item that `parse_row` refuses, if its kind has one (`RowKind.stand_in`)."""
    damage = (KeyError, TypeError, ValueError, AttributeError)
    version = UNREADABLE_VERSION
    with suppress(*damage):
        version = integer(item, "version")
    with suppress(*damage):
        kind = kind_stored_under(item["pk"]["S"])
        if kind is not None and kind.stand_in is not None:
            return kind.stand_in(item["sk"]["S"], version)
    return None
