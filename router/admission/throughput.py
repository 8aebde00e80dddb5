"""Throttling of tables and global indexes before a request is forwarded, and the router's reports to the ledger.

A handler compares two numbers of a meter (`used < stop`) and calls this module only when nothing is left, or the
meter has been idle for a while. What the request consumed is added to the meter when its answer arrives. No
request waits for the ledger: see `catalog.throughput`.
"""

from collections.abc import Callable, Iterable
from math import ceil
from typing import Final, Protocol

from catalog.tables.table_descriptions import table_arn
from catalog.throughput.meters import ASK_AGAIN_S, REPORT_S, SOON_S, Meter, Meters
from catalog.throughput.refusals import (
    INDEX_CAPACITY_EXCEEDED,
    INDEX_WRITES_EXCEEDED,
    REASONS,
    Limit,
    refusal,
)
from datamodel.errors import (
    DynamoDBError,
    ProvisionedThroughputExceededError,
    ThrottlingError,
)
from datamodel.limits import PAGE_SIZE_BYTES_MAX, READ_UNIT_BYTES
from proto.wire.messages import Answer, Refused
from proto.wire.throughput_messages import Portions, TellUse
from router.measuring.events import count_throttle_events
from router.routing.partition_map import TableEntry
from runtime.cluster.client import CATALOG_GROUP
from runtime.cluster.environment import Timer
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.process.waiting import until

TELL_TIMEOUT_S: Final = 1.0
PAGE_UNITS_MAX: Final = PAGE_SIZE_BYTES_MAX / READ_UNIT_BYTES
PAGE_UNITS_MIN: Final = 16
"""The units that a page of Query or Scan may always consume, however little throughput is left."""


class Client(Protocol):
    """The part of `runtime.cluster.client.ClusterClient` that `Throughput` uses."""

    def now(self) -> float:
        """Monotonic seconds."""

    def call_later(self, delay_s: float, function: Callable[[], None]) -> Timer:
        """Schedule `function` after `delay_s`."""

    def next_id(self) -> int:
        """A fresh id."""

    def call(
        self, request: GroupRequest, on_answer: OnAnswer, deadline: float, leader: bool = True
    ) -> None:
        """Send a request."""


class Throughput:
    """Enforces throughput limits in one router. All methods run on the loop's thread."""

    def __init__(
        self,
        client: Client,
        wall_clock: Callable[[], float],
        *,
        name: str,
        region: str,
        account_id: str,
        enforces: bool,
    ) -> None:
        """Create the limits, with no meter open.

        Args:
            client: Reaches the ledger.
            wall_clock: Unix seconds.
            name: A unique name for this run of this router.
            region: The region in ARNs.
            account_id: The account in ARNs.
            enforces: Whether requests beyond a limit are refused.
        """
        self.enforces = enforces
        self._client = client
        self._wall_clock = wall_clock
        self._name = name
        self._region = region
        self._account_id = account_id
        self._meters = Meters()
        self._timer: Timer | None = None
        self._due = 0.0  # when the timer fires
        self._told_at = 0.0
        self._is_telling = False
        self._is_urgent = False
        self._is_stopped = False

    # --- what handlers ask ---

    def check_reads(self, entry: TableEntry, index: int = 0) -> None:
        """Check that read throughput is left for the table, or for the global index of that number.

        Raises:
            DynamoDBError: The read is throttled.
        """
        usage = entry.index_usages.get(index, entry.usage)
        reads = usage.reads
        if reads.used >= reads.stop:
            self.check(entry, reads)

    def check_writes(self, entry: TableEntry) -> None:
        """Check that write throughput is left for the table, and for each of its global indexes.

        Raises:
            DynamoDBError: The write is throttled.
        """
        writes = entry.usage.writes
        if writes.used >= writes.stop:
            self.check(entry, writes)
        for writes in entry.index_writes:
            if writes.used >= writes.stop:
                self.check(entry, writes)

    def check(self, entry: TableEntry, meter: Meter, items: int = 1) -> None:
        """Check a meter that seems used up, for a request on `items` items.

        Raises:
            DynamoDBError: The request is throttled.
        """
        was_open = meter.is_open
        if self._meters.admits(meter, self._client.now()):
            if not was_open:
                self._tell_soon()
            return
        self._tell_soon()
        if self.enforces:
            raise self._refusal_of(entry, meter, items)
        # Move the mark, so that a client that stays beyond a limit does not come here with each request.
        meter.refused += meter.let_on(meter.used) - 1

    def _refusal_of(self, entry: TableEntry, meter: Meter, items: int) -> DynamoDBError:
        return self.refusal(
            entry, meter.index, _reached(meter), is_write=meter.is_write, items=items
        )

    def page_size(self, entry: TableEntry, index: int, *, strong: bool) -> int:
        """Bytes that a page may read: a megabyte, or about what is left, but enough to get on."""
        reads = entry.index_usages.get(index, entry.usage).reads
        if not self.enforces or reads.stop - reads.used >= PAGE_UNITS_MAX:
            return PAGE_SIZE_BYTES_MAX
        units = max(int(reads.stop - reads.used), PAGE_UNITS_MIN)
        return min(units * READ_UNIT_BYTES * (1 if strong else 2), PAGE_SIZE_BYTES_MAX)

    def admit_some(
        self, entry: TableEntry, count: int, units: float, *, is_write: bool
    ) -> tuple[int, DynamoDBError | None]:
        """How many items of a batch may be read or written now, and why no more.

        Args:
            entry: Their table.
            count: The number of items.
            units: What each costs at least.
            is_write: Whether they are written.
        """
        meters = [entry.usage.writes, *entry.index_writes] if is_write else [entry.usage.reads]
        try:
            for meter in meters:
                if meter.used >= meter.stop:
                    self.check(entry, meter, count)
        except DynamoDBError as error:
            return 0, error
        if not self.enforces:
            return count, None
        meter = meters[0]  # (what the items cost of indexes is not known)
        admitted = ceil((meter.stop - meter.used) / units)
        if admitted >= count:
            return count, None
        meter.refused += 1
        return admitted, self._refusal_of(entry, meter, count - admitted)

    def refusal_by_partition(
        self, entry: TableEntry, answer: Answer, items: int = 1
    ) -> DynamoDBError | None:
        """Return the error if a partition throttled a request on `items` items; None if it did not.

        A partition throttles when it is at its own limit, or when its indexes are too far behind.
        """
        if not isinstance(answer, Refused):
            return None
        if answer.limited is None:
            is_behind = answer.message == INDEX_WRITES_EXCEEDED
            return self._refusal_by_index(entry, items) if is_behind else None
        group, is_write = answer.limited
        indexes = entry.index_partitions.items()
        index = next((number for number, found in indexes if group in found.groups), 0)
        usage = entry.index_usages.get(index, entry.usage)
        (usage.writes if is_write else usage.reads).refused += 1
        return self.refusal(entry, index, "partition", is_write=is_write, items=items)

    def _refusal_by_index(self, entry: TableEntry, items: int) -> DynamoDBError:
        """Return the error for lagging indexes.

        With several it names no reason: the answer does not say which lags.
        """
        is_on_demand = entry.description.billing_mode == "PAY_PER_REQUEST"
        if len(entry.global_indexes) == 1:
            limit: Limit = "partition" if is_on_demand else "provisioned"
            return self.refusal(
                entry, next(iter(entry.global_indexes)), limit, is_write=True, items=items
            )
        if is_on_demand:
            return ThrottlingError(INDEX_CAPACITY_EXCEEDED)
        return ProvisionedThroughputExceededError(INDEX_WRITES_EXCEEDED)

    def refusal(
        self, entry: TableEntry, index: int, limit: Limit, *, is_write: bool, items: int = 1
    ) -> DynamoDBError:
        """Return the error for a throttled request on a table, or on its global index of that number (0: none).

        Each of the items counts as a throttle event.
        """
        if (tally := entry.index_usages.get(index, entry.usage).tally) is not None:
            count_throttle_events(tally, REASONS[limit], items, is_write=is_write)
        found = entry.global_indexes.get(index)
        return refusal(
            limit,
            table_arn(self._region, self._account_id, entry.name),
            "" if found is None else found.name,
            is_write=is_write,
            is_on_demand=entry.description.billing_mode == "PAY_PER_REQUEST",
        )

    # --- the ledger ---

    def _tell_soon(self) -> None:
        self._is_urgent = True
        if not self._is_telling:
            now = self._client.now()
            self._wake_at(max(now + SOON_S, self._told_at + ASK_AGAIN_S), now)

    def _wake_at(self, due: float, now: float) -> None:
        if self._is_stopped:
            return
        if self._timer is not None:
            if self._due <= due:
                return
            self._timer.cancel()
        self._due = due
        self._timer = self._client.call_later(due - now, self._tell)

    def _tell(self) -> None:
        self._timer = None
        meters, client = self._meters, self._client
        if not self.enforces:
            meters.forgive()
        now = client.now()
        uses = meters.tell(now, self._wall_clock())
        if not uses:
            return  # until a meter is used
        self._is_telling = True
        self._is_urgent = False
        self._told_at = now
        request = TellUse(
            client.next_id(), CATALOG_GROUP, self._name, meters.number, meters.last_answered, uses
        )
        client.call(request, self._answered, now + TELL_TIMEOUT_S)

    def _answered(self, answer: Answer) -> None:
        self._is_telling = False
        now = self._client.now()
        if isinstance(answer, Portions):
            self._meters.take(answer.portions, now)
        else:
            self._meters.go_on_alone(now)
        if self._is_urgent:
            self._tell_soon()
        else:
            self._wake_at(self._told_at + REPORT_S, now)

    async def skip(self, seconds: float, entries: Iterable[TableEntry]) -> None:
        """Refill these tables as if `seconds` had passed without a request. Only for a cluster's single router."""
        if not self.enforces:
            return
        await until(lambda: not self._is_telling)
        # Once this router holds every share, all that accrues is its own, and the ledger needs no change.
        for entry in entries:
            for usage in (entry.usage, *entry.index_usages.values()):
                self._meters.want(usage.reads, self._client.now())
                self._meters.want(usage.writes, self._client.now())
        if self._timer is not None:
            self._timer.cancel()
        self._tell()
        await until(lambda: not self._is_telling)
        self._meters.skip(seconds, self._client.now())

    def stop(self) -> None:
        """Stop reporting to the ledger, even when a report in flight gets its answer."""
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()


def _reached(meter: Meter) -> Limit:
    allowance = meter.allowance
    if not allowance.is_on_demand:
        return "provisioned"
    if meter.limit < allowance.ceiling:
        return "ramp"
    return "cap" if allowance.is_capped else "quota"
