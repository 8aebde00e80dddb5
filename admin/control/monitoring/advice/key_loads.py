"""Gathers the loads of hot partition keys: past ones from the heat map's frames, present ones from the nodes."""

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Mapping

from admin.control.node_reports import Report
from admin.control.nodes import StorageNodes
from admin.control.tables.heat_frames import (
    FRAME_S,
    Frame,
    PartitionLoad,
    decode_frame,
    frame_of,
    hottest_keys,
    topic_of,
    without_erased,
)
from admin.control.tables.key_shares import KEYED_PARTITIONS_MAX, fetch_key_shares, told_attributes
from catalog.erasures.hot_keys import ErasedHotKeys
from catalog.erasures.rows import ErasureRow
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_names import KeyReader, key_names
from runtime.history.table import HistoryTable, time_key
from services.advice.hot_keys import LOAD_MIN, KeyLoad


class KeyLoadReader:
    """Reads for the tables of one page. `reports` has what each node has just said, by its id."""

    def __init__(
        self,
        view: CatalogView,
        history: HistoryTable,
        nodes: StorageNodes,
        keys: KeyReader,
        reports: Mapping[str, Report | str],
        now_s: float,
    ) -> None:
        self._view = view
        self._history = history
        self._nodes = nodes
        self._keys = keys
        self._now_s = int(now_s)
        self._answering = [
            row for row in view.current_nodes() if not isinstance(reports.get(row.node_id, ""), str)
        ]
        self._reads = defaultdict[int, float](float)
        self._writes = defaultdict[int, float](float)
        for report in reports.values():
            for replica in () if isinstance(report, str) else report.replicas:
                self._reads[replica.partition.group] += replica.read_units_s
                self._writes[replica.partition.group] += replica.write_units_s

    async def stored(self, table: TableDescription, index: int, start_s: int) -> list[KeyLoad]:
        """The loads in the finished minutes since a Unix second. Raises `HistoryUnavailable`."""
        loads: list[KeyLoad] = []
        erased = ErasedHotKeys(self._view.rows(ErasureRow).values(), table)
        async for page in self._history.pages(topic_of(table.table_id, index), time_key(start_s)):
            for record in page:
                loads += _loads(without_erased(decode_frame(record.data, table, index), erased))
            await asyncio.sleep(0)
        return loads

    async def present(self, table: TableDescription, index: int) -> list[KeyLoad]:
        """The loads now. The nodes are asked only if there is load enough for a key to be hot."""
        partitions = [
            PartitionLoad(row, self._reads[row.group], self._writes[row.group])
            for row in self._view.partitions(table.table_id, index).rows
            if self._reads[row.group] or self._writes[row.group]
        ]
        if sum(each.load for each in partitions) < LOAD_MIN:
            return []
        partitions.sort(key=lambda each: -each.load)
        groups = [each.row.group for each in partitions[:KEYED_PARTITIONS_MAX]]
        shares = await fetch_key_shares(self._nodes, self._answering, groups)
        hottest = hottest_keys(partitions, shares)
        attributes = await self._keys.attributes(hottest, told_attributes(shares))
        names = key_names(table, index)
        return list(_loads(frame_of(names, partitions, shares, attributes, self._now_s, FRAME_S)))


def _loads(frame: Frame) -> Iterator[KeyLoad]:
    total = sum(frame.bands)
    for key in frame.partition_keys:
        values = tuple(value for _, value in key.name)
        yield KeyLoad(values, frame.start_s, frame.seconds, key.load, total)
