"""Reading a page: the ranges of keys of a plan, across partitions until Limit, 1 MB or the end.

A page goes from partition to partition without a visible seam; a position is a key, so it does not matter to
the next page where partitions were split meanwhile. Filters and projections run beside the data.

A page of a global index shall hold the writes that this router acknowledged: while an index's partition is not
known to have them, its leader is asked, which waits for them (`router.routing.index_freshness`).

While the router is busy, a partition cuts a large answer short. It is asked again once there is answer budget.
"""

from collections.abc import Callable
from functools import partial
from typing import Generic, TypeVar

import msgspec

from catalog.rows import PartitionRow
from datamodel.errors import ServiceUnavailableError
from datamodel.items.items import encode_item
from datamodel.items.partial_items import reader_of
from datamodel.limits import ITEM_SIZE_BYTES_MAX, PAGE_SIZE_BYTES_MAX
from proto.wire.messages import Answer, Page, Query
from router.admission.capacity import IndexName, IndexUnits, read_units
from router.call import Call
from router.measuring.events import count_page
from router.paging.index_reads import Item
from router.paging.page_plans import PagePlan
from router.routing.partition_map import Partitions, TableEntry

_Plan = TypeVar("_Plan", bound=PagePlan)


class PageResult(msgspec.Struct, frozen=True):
    """A page that has been read and charged.

    Attributes:
        entry: The table that was read.
        items: JSON of the items that passed the filter; a piece may hold several, with commas between them.
        count: How many items passed the filter.
        scanned: How many items were evaluated.
        last_key: Key of the item that filled the page; None if all ranges were read to their end.
        last_range: Index of the plan's range in which the page ended.
        units: Read units consumed of the table itself.
        indexes: Read units consumed of an index.
    """

    entry: TableEntry
    items: list[bytes]
    count: int
    scanned: int
    last_key: Item | None
    last_range: int
    units: float
    indexes: IndexUnits


class PageReader(Generic[_Plan]):
    """Reads the page that a plan describes. It does not know which operation made the plan."""

    __slots__ = (
        "_asked_sources",
        "_call",
        "_charged_size",
        "_count",
        "_done",
        "_end",
        "_fetched_size",
        "_fetched_units",
        "_items",
        "_keyspace",
        "_number",
        "_plan",
        "_range",
        "_replan",
        "_request",
        "_scanned",
        "_size",
        "_size_max",
        "_start",
        "_stop",
        "_target_group",
        "_units",
        "_upto",
        "_values",
    )

    def __init__(
        self,
        call: Call,
        plan: _Plan,
        done: Callable[[_Plan, PageResult], None],
        replan: Callable[[TableEntry], _Plan],
    ) -> None:
        """Prepare to read.

        Args:
            call: Asks the partitions, and fails if they do.
            plan: What to read.
            done: Takes the plan that was read and its page.
            replan: Makes a new plan if the table is replaced or converted, or its index has to be looked up.
        """
        self._call = call
        self._done = done
        self._replan = replan
        # For a global index: the group that was asked last, and for which writes.
        self._target_group = self._upto = 0
        self._asked_sources = False
        self._size_max = PAGE_SIZE_BYTES_MAX
        self._take(plan)

    def _take(self, plan: _Plan) -> None:
        """Go to the beginning of a plan, with an empty page."""
        self._plan = plan
        self._request = request = plan.request
        self._values = None if request.filter is None else encode_item(request.values or {})
        self._number = plan.target.number
        self._range = 0
        self._start, self._end = plan.ranges[0]
        self._stop = b""
        self._items: list[bytes] = []
        self._count = self._scanned = self._size = 0
        self._fetched_size = self._fetched_units = 0
        # Units of the ranges that are done, and the size of what is in them.
        self._units, self._charged_size = 0.0, 0

    def read(self, entry: TableEntry) -> None:
        """Read the page from the partitions of the plan's table.

        Raises:
            DynamoDBError: The table's throughput is used up, or its index was not found in time.
        """
        call = self._call
        self._keyspace = entry.keyspace
        if self._start >= self._end:
            self._next_range(entry)
        elif self._number and self._number not in entry.index_partitions:
            # A table is served before all partitions of its indexes are known.
            if call.services.now() >= call.deadline:
                raise ServiceUnavailableError
            call.refresh(entry, self._read_again)
        else:
            throughput = call.services.throughput
            throughput.check_reads(entry, self._number)
            self._size_max = throughput.page_size(entry, self._number, strong=self._request.strong)
            self._ask(entry)

    def _read_again(self, entry: TableEntry) -> None:
        self._take(self._replan(entry))
        self.read(entry)

    def _ask(self, entry: TableEntry) -> None:
        """Ask the partition where the page goes on."""
        leader = self._request.strong
        if self._number:
            group = self._partition(self._partitions(entry)).group
            sources, _ = entry.cluster.freshness.unseen(entry.table_id, group)
            leader = bool(sources)
        self._call.ask(entry, self._make, self._page, leader)

    def _partitions(self, entry: TableEntry) -> Partitions:
        if not self._number:
            return entry.partitions
        partitions = entry.index_partitions.get(self._number)
        if partitions is None:
            raise ServiceUnavailableError
        return partitions

    def _partition(self, partitions: Partitions) -> PartitionRow:
        if self._request.reverse:
            return partitions.before(self._end)
        return partitions.of(self._start)

    def _make(self, entry: TableEntry) -> Query:
        """The request for the partition where the page goes on."""
        if entry.keyspace != self._keyspace:
            # The table was converted, or deleted and created anew, while we read. Its keys are others now, and an
            # answer of one table must not mix with another's.
            self._keyspace = entry.keyspace
            self._take(self._replan(entry))
            while self._start >= self._end and self._range + 1 < len(self._plan.ranges):
                self._range += 1
                self._start, self._end = self._plan.ranges[self._range]
        request = self._request
        partition = self._partition(self._partitions(entry))
        if request.reverse:
            start, end = max(self._start, partition.start), self._end
            self._stop = start
        else:
            start, end = self._start, min(self._end, partition.end)
            self._stop = end
        client = entry.cluster.client
        query = Query(
            client.next_id(),
            partition.group,
            start,
            end,
            request.strong,
            request.reverse,
            request.limit - self._scanned if request.limit else 0,
            self._size_max - self._size - self._fetched_size,
            request.filter_text,
            request.projection_text,
            request.names if request.filter_text or request.projection_text else None,
            self._values,
            request.count_only,
            self._call.timeout_ms,
            self._plan.part,
            self._plan.fetch,
            answer_max=self._call.answer_max(client),
        )
        if self._plan.partition_key:
            query.attributes = encode_item(self._plan.partition_key)
        if self._number:
            self._add_sources(entry, query)
        return query

    def _add_sources(self, entry: TableEntry, query: Query) -> None:
        """Say which acknowledged writes the answer of an index's partition shall hold."""
        freshness = entry.cluster.freshness
        self._target_group = query.group
        query.sources, self._upto = freshness.unseen(entry.table_id, query.group)
        self._asked_sources = bool(query.sources)
        if query.sources:
            query.sources_wait_ms = min(freshness.wait_ms, query.timeout_ms)

    def _note_freshness(self, entry: TableEntry, answer: Page) -> None:
        freshness = entry.cluster.freshness
        if answer.is_stale:
            freshness.stale_reads += 1
        else:
            freshness.holds(self._target_group, self._upto)

    def _page(self, entry: TableEntry, answer: Answer) -> None:
        """Add a partition's answer to the page."""
        assert isinstance(answer, Page)
        if answer.rest is not None:
            # Its rest would be of a later moment, so an index entry that moved meanwhile could be in neither piece.
            size = self._size_max - self._size - self._fetched_size + ITEM_SIZE_BYTES_MAX
            self._call.wait_for_budget(size, partial(self._ask, entry))
            return
        if self._asked_sources:
            self._asked_sources = False
            self._note_freshness(entry, answer)
        self._count += answer.count
        self._scanned += answer.scanned
        self._size += answer.size
        self._fetched_size += answer.fetched_size
        self._fetched_units += answer.fetched_units
        if answer.items:
            self._items.append(answer.items)
        if answer.last is not None:
            self._finish(entry, answer.last)
            return
        if self._request.reverse:
            self._end = self._stop
        else:
            self._start = self._stop
        if self._start >= self._end:
            self._next_range(entry)
        else:
            self._ask(entry)

    def _next_range(self, entry: TableEntry) -> None:
        """Go on with the plan's next range, or finish after its last."""
        ranges = self._plan.ranges
        if self._range + 1 == len(ranges):
            self._finish(entry, None)
            return
        self._units, self._charged_size = self._read_units(), self._size
        self._range += 1
        self._start, self._end = ranges[self._range]
        self._ask(entry)

    def _finish(self, entry: TableEntry, last: bytes | None) -> None:
        call, before = self._call, self._call.context.read_units
        units, indexes = self._consumed(entry)
        count_page(
            entry, call.operation, self._count, call.watched, call.context.read_units - before
        )
        key = None
        if last is not None:
            names = self._plan.target.start_names
            evaluated = reader_of(names)(last)
            key = {name: evaluated[name] for name in names}
        page = PageResult(
            entry, self._items, self._count, self._scanned, key, self._range, units, indexes
        )
        self._done(self._plan, page)

    def _read_units(self) -> float:
        return self._units + read_units(self._size - self._charged_size, self._request.strong)

    def _consumed(self, entry: TableEntry) -> tuple[float, IndexUnits]:
        """Count what the page consumed; returns the units of the table itself and those of an index."""
        request, target = self._request, self._plan.target
        units = self._read_units()
        entry.index_usages.get(self._number, entry.usage).reads.used += units
        self._call.context.read_units += units
        if target.index_name is None:
            return units, ()
        index = IndexName(target.index_name, target.global_index is not None)
        fetched = self._fetched_units * (1.0 if request.strong else 0.5)
        entry.usage.reads.used += fetched
        self._call.context.read_units += fetched
        return fetched, ((index, units),)
