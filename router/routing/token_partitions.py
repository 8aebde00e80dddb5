"""Finds a transaction's token partition: where the cluster's table of tokens has the token's key.

The table is created for the cluster's first transaction with a token. From then on the copy of the catalog is
enough to find a token partition. docs/decisions/0009 has the reasons.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

from catalog.tables.system_tables import TOKENS_SCHEMA, TOKENS_TABLE, tokens_table
from datamodel.items.key_encoding import encode_key
from proto.wire.messages import CHECK, Action
from proto.wire.transaction_messages import TOKEN_CHECK
from router.metrics import TableUsage
from router.routing.clusters import Cluster
from router.routing.partition_map import RETRY_INTERVAL_S, TableEntry
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.catalog_view import RowChange
from runtime.cluster.new_tables import create_system_table

log = logging.getLogger(__name__)

SEARCH_S: Final = 4.0
"""How long a search for the table may take, its creation included. The requests that wait for it then get a 503."""


def token_action(table: TableEntry, token: bytes) -> Action:
    """Return the action that makes a token's partition join a transaction. `table` is the table of tokens."""
    key = encode_key(table.table_id, TOKENS_SCHEMA, {"token": {"S": token[:8].hex()}})
    return Action(CHECK, key, TOKEN_CHECK)


class TokenPartitions:
    """One cluster's table of tokens, as a router knows it.

    Attributes:
        entry: The table; None until this router knows that it serves.
        searched_after_ms: The time of the latest conversion after which the catalog was searched for the table.
    """

    def __init__(self, cluster: Cluster, wall_clock: Callable[[], float]) -> None:
        """Begin to follow the cluster's catalog."""
        self.entry: TableEntry | None = None
        self.searched_after_ms = 0
        self._cluster = cluster
        self._wall_clock = wall_clock
        self._searches: dict[bool, asyncio.Task[bool]] = {}
        cluster.catalog.subscribe(self._renew)
        self._renew(())

    def _renew(self, _changes: Sequence[RowChange]) -> None:
        view, known = self._cluster.catalog.view, self.entry
        row = view.tables.get(TOKENS_TABLE)
        if row is None or not row.serves_items:
            self.entry = None
        elif view.has_whole(row.table_id):
            partitions = view.partitions(row.table_id).rows
            if known is None or known.partitions.rows != partitions:
                self.entry = TableEntry(self._cluster, row, partitions, TableUsage(0))

    def search(self, then: Callable[[bool], None], *, creates: bool = False) -> None:
        """Bring `entry` up to date from the catalog itself. Requests that ask at the same time share one search.

        Args:
            then: Takes whether that has succeeded. If so, a missing `entry` means that no token is kept here.
            creates: Whether a missing table is created, and waited for.
        """
        task = self._searches.get(creates)
        if task is None or task.done():
            task = self._searches[creates] = asyncio.ensure_future(self._search(creates=creates))
        task.add_done_callback(lambda done: None if done.cancelled() else then(done.result()))

    async def _search(self, *, creates: bool) -> bool:
        catalog, before = self._cluster.catalog, self.entry
        try:
            async with asyncio.timeout(SEARCH_S):
                row = await catalog.refresh_table(TOKENS_TABLE)
                if row is None and creates:
                    seed = self._cluster.client.next_request_id()
                    await create_system_table(catalog, tokens_table, seed, self._wall_clock())
                elif not creates and (row is None or not row.serves_items):
                    return True
                # A partition may know of its split before the catalog does, so the next attempt is held back.
                wait_s = SEARCH_S if before is None else RETRY_INTERVAL_S
                await catalog.wait_for(lambda _: self.entry is not before, wait_s)
        except (CatalogUnavailable, TimeoutError) as error:
            reason = str(error) or "the catalog or the admin has not answered in time"
            log.warning("the table of tokens is not available", extra={"reason": reason})
            return False
        except Exception:  # the root of this task: waiting requests must be notified
            log.exception("the table of tokens is not available")
            return False
        return self.entry is not None
