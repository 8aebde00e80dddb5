"""Splits that have happened although their jobs had ended, so that the catalog lacks the child.

A job ends when the partition's leader refuses the split. An earlier request of that job may arrive later still,
and succeed, because the table's key is back or the partition has got a second item. The child then looks like a
left-over, but has the only copies of its items. So it is kept, and its job is stored again: the leader answers
that with what it has done, and the catalog gets the child.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from admin.control.moves import replica_jobs
from admin.control.placing.split_state import new_job
from admin.control.tables.partition_owners import is_established
from datamodel.catalog.job_kinds import Step
from datamodel.catalog.rows import PartitionRow, ReplicaRow
from datamodel.items.key_encoding import index_of_key
from proto import control_pb2
from runtime.cluster.catalog import CatalogClient, WriteConflict, insert, no_job, unchanged
from runtime.cluster.catalog_view import CatalogView

log = logging.getLogger(__name__)


def parent_of(
    view: CatalogView,
    reports: Mapping[str, control_pb2.NodeStatusResponse | str],
    table_id: int,
    start: bytes,
) -> PartitionRow | None:
    """Return the partition that has `start` by the catalog, although one of its members ends before it. Pure.

    `start` is the first key of a replica whose group the catalog lacks.
    """
    row = view.partitions(table_id, index_of_key(start)).find(start)
    if row is None or row.start == start:
        return None
    has_given_it_away = any(
        status.partition.group == row.group
        and status.partition.end <= start
        and ReplicaRow(status.replica_id, node_id) in row.replicas
        for node_id, report in reports.items()
        if not isinstance(report, str)
        for status in report.replicas
    )
    return row if has_given_it_away else None


async def resume_split(
    catalog: CatalogClient, parent: PartitionRow, child: int, start: bytes
) -> None:
    """Store the job of a split that has happened, unless another job works on the partition or deletes it.

    Raises:
        CatalogUnavailable: The catalog did not answer.
    """
    table = catalog.view.tables_by_id.get(parent.table_id)
    if table is None or not is_established(table, parent.index):
        return
    # The parent ends at `start`, so this job cannot divide it anew. Its version follows those of the ended job.
    job = new_job(parent, table.name, child, 0, reason="late", at=start)
    job = replace(job, step=Step.DIVIDE, version=job.version + 2)
    others = no_job(replica_jobs.job_id(parent.group)), unchanged(parent), unchanged(table)
    with suppress(WriteConflict):
        await catalog.write([insert(job), *others])
        log.warning(
            "a partition was split after its job had ended: the job is resumed",
            extra={"group": parent.group, "child": child},
        )
