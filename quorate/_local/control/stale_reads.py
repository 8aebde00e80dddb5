"""Reads that are answered from a snapshot of the storage engine, as a replica that lags would answer them."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Final

from msgspec import structs

from datamodel.errors import DynamoDBError, ValidationError
from datamodel.items.key_encoding import check_key, encode_key
from datamodel.items.stored_items import record_to_wire
from proto.wire.messages import Answer, Get, GetEach, Page, Query, Refused, Value, Values
from quorate._local.control.forwarding import forwarding_dispatch
from quorate._local.control.targets import BATCHES, Target
from router.context import Dispatch, Services
from router.routing.clusters import Cluster
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.cluster.timeline import Timeline
from storagenode.engines.engine import DATA, Snapshot, data_range
from storagenode.replicas.reads.index_pages import IndexPageScan

INDEX_WAIT_MS: Final = 2000
"""How long a new stale fault waits for each partition of a global index to take in acknowledged writes."""


async def wait_for_indexes(services: Services) -> None:
    """Return when global indexes hold all acknowledged writes, so that a snapshot is the same in every run."""
    for entry in filter(None, map(services.tables.get, list(services.catalog.view.tables))):
        client = entry.cluster.client
        for row in (row for index in entry.index_partitions.values() for row in index.rows):
            sources, _ = entry.cluster.freshness.unseen(entry.table_id, row.group)
            if sources:
                query = Query(
                    client.next_id(), row.group, row.start, row.end, strong=False, limit=1
                )
                query.sources, query.sources_wait_ms = sources, INDEX_WAIT_MS
                answers: asyncio.Queue[Answer] = asyncio.Queue(1)
                client.call(query, answers.put_nowait, services.now() + INDEX_WAIT_MS / 1000)
                await answers.get()


class StaleReads:
    """Serves reads from a snapshot of each cluster. Reads that are under way when it is closed see current data."""

    def __init__(self, services: Services, snapshots: Mapping[Cluster, Snapshot]) -> None:
        """Take over snapshots that were made just now, of the clusters of these services."""
        self._snapshots = snapshots
        tables = services.catalog.view.tables.values()
        self._was_strong = {table.uuid: table.is_remote for table in tables}
        self._is_open = True

    def close(self) -> None:
        """Release the snapshots."""
        self._is_open = False
        for snapshot in self._snapshots.values():
            snapshot.close()

    def dispatcher(self, services: Services, operation: str, hit: Sequence[Target]) -> Dispatch:
        """A dispatcher for one request, of which the parts in `hit` read the snapshots.

        Raises:
            ValidationError: A table has moved to the other cluster, whose snapshot lacks its items.
        """
        for target in hit:
            table = services.catalog.view.tables.get(target.table)
            if table and self._was_strong.get(table.uuid, table.is_remote) != table.is_remote:
                raise ValidationError(
                    f"Table {table.name} has become {'strong' if table.is_remote else 'regional'} since the "
                    "fault 'stale' was added: remove the fault, and add it again"
                )

        def answered(
            cluster: Cluster, request: GroupRequest, on_answer: OnAnswer, current: Answer
        ) -> None:
            if self._is_open:
                keys = _encoded_keys(services, cluster, hit) if operation in BATCHES else None
                current = _answer(self._snapshots[cluster], request, current, keys)
            on_answer(current)

        def send(
            cluster: Cluster,
            request: GroupRequest,
            on_answer: OnAnswer,
            deadline: float,
            leader: bool,
            timeline: Timeline | None,
        ) -> None:
            cluster.client.call(
                request, partial(answered, cluster, request, on_answer), deadline, leader, timeline
            )

        return forwarding_dispatch(services, operation, send)


def _answer(
    snapshot: Snapshot, request: GroupRequest, current: Answer, keys: set[bytes] | None
) -> Answer:
    def record(key: bytes, now: bytes | None) -> bytes | None:
        if keys is not None and key not in keys:
            return now
        stored = snapshot.get(DATA + key)
        return None if stored is None else record_to_wire(stored)

    if isinstance(request, Get) and isinstance(current, Value):
        return Value(request.id, record(request.key, current.value))
    if isinstance(request, GetEach) and isinstance(current, Values):
        return Values(request.id, list(map(record, request.keys, current.values)))
    if isinstance(request, Query) and (
        keys is None or any(request.start <= key < request.end for key in keys)
    ):
        page = _page(snapshot, request)
        if isinstance(page, Page) and request.sources:
            # Only the partition's own answer can prove that its index is up to date.
            is_stale = not isinstance(current, Page) or current.is_stale
            return structs.replace(page, is_stale=is_stale)
        return page
    return current


def _page(snapshot: Snapshot, query: Query) -> Answer:
    start, end = data_range(query.start, query.end)
    with closing(snapshot.iterate(start, end, reverse=query.reverse)) as cursor:
        try:
            scan = IndexPageScan(query, cursor, snapshot.get)
            while not scan.step():
                pass
        except DynamoDBError as error:
            return Refused(query.id, error.code, error.message)
    return scan.page()


def _encoded_keys(services: Services, cluster: Cluster, targets: Sequence[Target]) -> set[bytes]:
    keys = set()
    for target in targets:
        entry = services.tables.get(target.table)
        if entry is not None and entry.cluster is cluster and target.keys:
            with suppress(DynamoDBError):  # a statement without a whole key fails on its own
                check_key(entry.schema, target.keys[0])
                keys.add(encode_key(entry.table_id, entry.schema, target.keys[0]))
    return keys
