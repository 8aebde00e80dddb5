"""Fetches the throughput that tables and indexes use, and records the grown limits in tables' rows.

The limit of a table on demand grows with its use. It is kept as the table's warm throughput, which DescribeTable
shows: so it outlives the leader of the catalog, which knows it in memory only.
"""

import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.rows import CATALOG_GROUP
from catalog.tables.table_descriptions import Provisioned, TableDescription
from catalog.throughput.ledger import Usage
from proto import admin_pb2
from proto.wire.throughput_messages import AskUse, UseReply
from runtime.cluster.catalog import CatalogClient, WriteConflict, update
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
"""Seconds between runs. It bounds how often a table's row is rewritten, and how much growth a failover forgets."""
GROWTH_MIN: Final = 1.1
"""Factor by which a limit must exceed the stored one before it is stored."""
ASK_TIMEOUT_S: Final = 1.0


async def fetch_usage(client: ClusterClient) -> list[Usage]:
    """Fetch the recent use of all tables and indexes; empty if nobody answers."""
    answer = await client.request(AskUse(0, CATALOG_GROUP), ASK_TIMEOUT_S)
    return answer.usage if isinstance(answer, UseReply) else []


def table_uses(
    view: CatalogView, usage: Iterable[Usage], table_name: str = ""
) -> list[admin_pb2.TableUse]:
    """Convert usage to messages by table and index, for one table or for all (no name). Pure."""
    found: dict[tuple[str, int], admin_pb2.TableUse] = {}
    for each in usage:
        table = view.tables_by_id.get(each.table_id)
        if table is None or table_name not in ("", table.name):
            continue
        index = next((i for i in table.global_indexes if i.number == each.index), None)
        if each.index and index is None:
            continue
        use = found.setdefault(
            (table.name, each.index),
            admin_pb2.TableUse(
                table_name=table.name, index_name="" if index is None else index.name
            ),
        )
        use_of = use.writes if each.is_write else use.reads
        use_of.limit, use_of.left, use_of.used_s = each.limit, each.left, each.used_s
        use_of.used, use_of.refused = each.used, each.refused
    return [use for _, use in sorted(found.items())]


def warmed(table: TableDescription, limits: Mapping[tuple[int, bool], float]) -> TableDescription:
    """Return the table with its grown warm throughput; unchanged if the growth is too small. Pure.

    Args:
        table: On demand or not.
        limits: Units per second, by number of the index (0: the table itself) and whether writes are meant.
    """
    if table.billing_mode != "PAY_PER_REQUEST":
        return table

    def grown_limits(of: Provisioned, number: int) -> dict[str, Any]:
        found = {}
        for member, is_write in (("warm_read_units", False), ("warm_write_units", True)):
            limit = int(limits.get((number, is_write), 0.0))
            if limit >= GROWTH_MIN * getattr(of, member):
                found[member] = limit
        return found

    changed = replace(table, **grown_limits(table, 0))
    for index in table.global_indexes:
        more = grown_limits(index, index.number)
        if more:
            changed = changed.with_global_index(replace(index, **more))
    return table if changed == table else replace(changed, version=table.version + 1)


class ThroughputUseReconciler(Reconciler):
    """The reconciler that stores the grown limits of on-demand tables."""

    name = "throughput"

    def __init__(self, catalog: CatalogClient, client: ClusterClient) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._client = client

    async def reconcile(self) -> None:
        """Store the limits that have grown.

        Raises:
            CatalogUnavailable: It does not answer.
        """
        limits: dict[int, dict[tuple[int, bool], float]] = {}
        for each in await fetch_usage(self._client):
            limits.setdefault(each.table_id, {})[each.index, each.is_write] = each.limit
        for table_id, found in limits.items():
            table = self._catalog.view.tables_by_id.get(table_id)
            changed = table and warmed(table, found)
            if changed is None or changed is table:
                continue
            try:
                await self._catalog.write([update(changed)])
            except WriteConflict:
                continue  # the table was changed concurrently: the next run retries
            log.info("a table's warm throughput has grown", extra={"table": changed.name})
