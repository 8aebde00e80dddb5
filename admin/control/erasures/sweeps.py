"""Asks the leaders of a table's partitions about erasures (`proto.wire.erasure_messages`)."""

import asyncio
from collections.abc import Sequence
from typing import Final

from admin.control.jobs import NotYet
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import ErasureRule
from datamodel.items.key_encoding import table_range
from proto.wire.erasure_messages import AskErasure, ErasurePage
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.key_gate import key_refusal

TIMEOUT_S: Final = 5.0
PAUSES_S: Final = (0.05, 0.2, 0.5, 1.0, 1.0)
"""The pauses of a count after failures in a row, as during a split. A further failure ends it."""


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
        self, table: TableDescription, start: bytes, rules: Sequence[ErasureRule], *, deletes: bool
    ) -> ErasurePage:
        """Count or delete the erased items of the page that begins at a keyspace key."""
        view = self._catalog.view
        if refusal := key_refusal(view, table.table_id):
            raise NotYet(refusal)
        answer = None
        if (row := view.partitions(table.table_id).find(start)) is not None:
            version = table.rules_version if deletes else 0
            request = AskErasure(
                0, row.group, start, table.key_schema.partition_name, list(rules), version, deletes
            )
            answer = await self._client.request(request, TIMEOUT_S)
        if not isinstance(answer, ErasurePage):
            await self._catalog.refresh_table(table.name)
            raise NotYet("a partition does not answer")
        return answer

    async def count(
        self, table: TableDescription, rules: Sequence[ErasureRule]
    ) -> list[tuple[int, int]]:
        """Read a whole table. Return for each rule the erased items that it has, and those written later."""
        (start, end), pauses = table_range(table.table_id), iter(PAUSES_S)
        counts = [(0, 0)] * len(rules)
        while start < end:
            try:
                page = await self.page(table, start, rules, deletes=False)
            except NotYet:
                if (pause_s := next(pauses, None)) is None:
                    raise
                await asyncio.sleep(pause_s)
                continue
            found = zip(counts, page.erased, page.later, strict=True)
            counts = [(old[0] + erased, old[1] + later) for old, erased, later in found]
            start, pauses = page.upto, iter(PAUSES_S)
        return counts
