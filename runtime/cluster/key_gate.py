"""The gate to a table's items. It is shut while the table's KMS key cannot be used; the table is then "locked".

Storage nodes forget a locked table's secret, but that alone is not enough. They can still write with its public
key, other processes hold items in memory, and a partition that cannot read does not say why. So all code that
reads, writes or sends items asks here first, and again before each page or batch. Every refusal names the key.

Code that has the table's row at hand, as each request on items does, calls `check_is_accessible` with it, which
gives the same answer without a look-up. `tests/local/encryption/locked_tables/` lists every way in.
"""

from typing import Final

from catalog import job_kinds
from catalog.kms.encryption_rows import TableKeysRow
from catalog.kms.rows import KmsKey
from catalog.rows import JobRow
from catalog.tables.encryption import BUILT_IN, Encryption, check_is_accessible
from runtime.cluster.catalog_view import CatalogView

JOBS_THAT_NEED_THE_KEY: Final = frozenset(
    kind.name
    for kind in (
        job_kinds.BULK_PUT,
        job_kinds.CONVERT_KEYS,
        job_kinds.CREATE_BACKUP,
        job_kinds.CREATE_INDEX,
        job_kinds.DELETE_TABLE,  # for the table's last backup, and its last changes to other regions
        job_kinds.EXPORT,
        job_kinds.IMPORT_TABLE,
        job_kinds.RECOVER_TABLE,
        job_kinds.REPLICATE,
        job_kinds.RESTORE_TABLE,
    )
)
"""The kinds of jobs that cannot always end while their table is locked."""


def key_refusal(view: CatalogView, table_id: int) -> str:
    """Return why a table is locked; empty if it is not.

    A deleted table counts too, for as long as it has partitions for its streams. Its keys outlive its row.
    """
    if (table := view.tables_by_id.get(table_id)) is not None and table.encryption is not None:
        return table.encryption.refusal
    keys = view.rows(TableKeysRow).get(str(table_id))
    return "" if keys is None else keys.refusal


def check_key(view: CatalogView, table_id: int) -> None:
    """Raise DynamoDB's `ValidationError` while a table is locked."""
    if refusal := key_refusal(view, table_id):
        check_is_accessible(Encryption(None, refusal=refusal))


def is_locked_for_good(view: CatalogView, table_id: int) -> bool:
    """Whether the built-in KMS has deleted a key that the table needs.

    No answer of an outside service proves that: it may be the wrong service, or be restored later.
    """
    keys = view.rows(TableKeysRow).get(str(table_id))
    return bool(key_refusal(view, table_id)) and any(
        key.kms_key.service == BUILT_IN and key.kms_key.key_id not in view.rows(KmsKey)
        for key in (keys.keys if keys else ())
    )


def job_blocker(view: CatalogView, job: JobRow) -> str:
    """Return, for people, that a job waits for its table's key; empty if it does not."""
    refusal = key_refusal(view, job.table_id) if job.kind in JOBS_THAT_NEED_THE_KEY else ""
    return refusal and f"waits for the table's key: {refusal}"
