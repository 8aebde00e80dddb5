"""Asks the leaders of a table's partitions about erasures (`proto.wire.erasure_messages`)."""

import asyncio
from collections.abc import Sequence

from admin.control.jobs import NotYet
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import ErasureRule
from proto.wire.erasure_messages import AskErasure, ErasurePage
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.table_client import TIMEOUT_S, TableClient


class Sweeps:
    """The requests to leaders. Each call raises `NotYet` if one does not answer."""

    def __init__(self, catalog: CatalogClient, client: ClusterClient) -> None:
        self._catalog, self._client = catalog, client

    async def survey(self, table: TableDescription) -> dict[int, ErasurePage]:
        """Return where each of a table's own partitions stands, by group."""
        rows = await self._catalog.fetch_partitions(table.table_id)
        groups = [row.group for row in rows if not row.index]
        requests = (self._client.request(AskErasure(0, group), TIMEOUT_S) for group in groups)
        answers = await asyncio.gather(*requests)
        pages = [each for each in answers if isinstance(each, ErasurePage)]
        if len(pages) < len(groups):
            raise NotYet("a partition does not answer")
        return dict(zip(groups, pages, strict=True))

    async def page(
        self,
        table: TableDescription,
        start: bytes,
        rules: Sequence[ErasureRule],
        *,
        deletes: bool,
    ) -> ErasurePage:
        """Count or delete the erased items of the page that begins at a keyspace key."""
        version, name = table.rules_version if deletes else 0, table.key_schema.partition_name
        page, _ = await TableClient(self._catalog, self._client, table, NotYet).ask(
            start,
            lambda row: AskErasure(0, row.group, start, name, list(rules), version, deletes),
            ErasurePage,
        )
        return page
