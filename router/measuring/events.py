"""What is counted of requests that are not plain: errors, refusals, large items, and keys that are watched.

Source: "DynamoDB Metrics and dimensions" in the developer guide, and recordings of the service of 2026.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from functools import cache
from typing import Final, TypeAlias

from datamodel.api.operations import BY_NAME, Service
from datamodel.errors import (
    ConditionalCheckFailedError,
    DynamoDBError,
    OverloadError,
    ProvisionedThroughputExceededError,
    RequestLimitExceededError,
    ThrottlingError,
    TransactionCanceledError,
)
from datamodel.items.items import ReadOnlyItem
from datamodel.items.key_encoding import KeySchema
from proto.wire.messages import ActionResult
from router.metrics import OperationMetrics
from router.routing.partition_map import TableEntry
from runtime.history.tallies import Figure, Involved, Keys, Tally
from services.metrics.series import BYTES, CLUSTER, DYNAMODB, Series

WRITE_WEIGHT: Final = 3
"""Read units that a write unit counts for in Contributor Insights."""
LARGE_UNITS: Final = 300
"""The write units above which a write may be of a large item."""
LARGE_BYTES: Final = LARGE_UNITS << 10
THROTTLES: Final = (ProvisionedThroughputExceededError, RequestLimitExceededError, ThrottlingError)

Watched: TypeAlias = tuple[TableEntry, Keys, int]
"""A table, the key of an item or the partition key of a query, and the number of its global index or 0."""

_FAILED_CONDITIONS: Final = Figure("ConditionalCheckFailedRequests")
_CONFLICTS: Final = Figure("TransactionConflict")
_LARGE_WRITES: Final = Figure("LargeItemWrites", unit=BYTES, namespace=CLUSTER)
_OVERLOAD_REFUSALS: Final = Figure("OverloadRefusals", namespace=CLUSTER)
_THROTTLE_CODES: Final = (
    "ProvisionedThroughputExceeded",
    "RequestLimitExceeded",
    "ThrottlingError",
)


@cache
def _of_operation(name: str, operation: str) -> Figure:
    return Figure(name, (("Operation", operation),), has_percentiles=name.startswith("Returned"))


def count_failure(
    count: Callable[[Series], None],
    metrics: OperationMetrics,
    tables: Tally | Involved | None,
    error: DynamoDBError,
) -> None:
    """Count a request that ends with an error, if it is one to DynamoDB or its streams.

    Args:
        count: Counts an event that belongs to no table.
        metrics: The counts of the request's operation.
        tables: The tables that it has opened.
        error: Its answer.
    """
    operation = metrics.operation
    known = BY_NAME.get(operation)
    if known is None or known.service is Service.AUTO_SCALING:
        return
    tallies = () if tables is None else tables.tallies
    codes = []
    if isinstance(error, TransactionCanceledError):
        codes = [reason.code for reason in error.reasons]
    count(Series(CLUSTER, "Requests"))
    for tally in tallies:
        tally.wake()  # it may have consumed something
    if error.http_status >= 500:
        name, concerned = "SystemErrors", tallies
    elif isinstance(error, THROTTLES):
        name, concerned = "ThrottledRequests", tallies
    elif throttled := [t for t, c in zip(tallies, codes, strict=False) if c in _THROTTLE_CODES]:
        name, concerned = "ThrottledRequests", throttled
    else:
        if not isinstance(error, ConditionalCheckFailedError):
            count(Series(DYNAMODB, "UserErrors"))
        reasons = zip(tallies, codes, strict=False)
        for tally, items in Counter(t for t, c in reasons if c == "TransactionConflict").items():
            tally.add(_CONFLICTS, items)
        return
    # The cluster's series keep overload and limits apart. A table's `ThrottledRequests` has both.
    if isinstance(error, OverloadError):
        count_overload(count, metrics, tables)
    else:
        count(Series(CLUSTER, name))
    for tally in dict.fromkeys(concerned):
        tally.add(_of_operation(name, operation), 1)


def count_overload(
    count: Callable[[Series], None], metrics: OperationMetrics, tables: Tally | Involved | None
) -> None:
    """Count a request that is refused, wholly or in part, because the cluster is at its capacity.

    `count_failure` does this for a call that fails. A batch that succeeds with unprocessed items calls it once,
    with the tables of those items. Overload makes no throttle events: advice and alarms read those as a limit
    that is too low.
    """
    metrics.overload_refusals += 1
    count(Series(CLUSTER, _OVERLOAD_REFUSALS.name))
    for tally in dict.fromkeys(() if tables is None else tables.tallies):
        tally.add(_OVERLOAD_REFUSALS, 1)


def count_failed_condition(entry: TableEntry, watched: Watched | None, units: float) -> None:
    """Count a write of one item whose condition did not hold, and the units that it consumed."""
    if (tally := entry.usage.tally) is not None:
        tally.add(_FAILED_CONDITIONS, 1)
        if watched is not None and tally.accessed is not None:
            tally.accessed[WRITE_WEIGHT * units].append(watched[1])


def count_conflict(entry: TableEntry) -> None:
    """Count a write of one item that a transaction was in the way of."""
    if (tally := entry.usage.tally) is not None:
        tally.add(_CONFLICTS, 1)


def count_page(
    entry: TableEntry, operation: str, items: int, watched: Watched | None, units: float
) -> None:
    """Count a page, with the items that it returns and the units that it consumed."""
    if (tally := entry.usage.tally) is not None:
        tally.add(_of_operation("ReturnedItemCount", operation), items)
    if watched is not None:
        of_index = entry.index_usages.get(watched[2], entry.usage).tally
        if of_index is not None and of_index.accessed is not None:
            of_index.accessed[units].append(watched[1])


def count_records(entry: TableEntry | None, label: str, records: int, size: int) -> None:
    """Count an answer of GetRecords, with its records and bytes."""
    if entry is not None and (tally := entry.usage.tally) is not None:
        named = (("Operation", "GetRecords"), ("StreamLabel", label))
        tally.add(Figure("ReturnedRecordsCount", named, has_percentiles=True), records)
        tally.add(Figure("ReturnedBytes", named, BYTES, has_percentiles=True), size)


def involve(entries: Iterable[TableEntry | None], **dimensions: str) -> Involved | None:
    """What counts a call for these tables, and a second time under `dimensions` if there are any."""
    tallies = [tally for each in entries if each and (tally := each.usage.tally) is not None]
    return Involved(tallies, tuple(dimensions.items())) if tallies else None


def count_throttle_events(tally: Tally, reason: str, events: int, *, is_write: bool) -> None:
    """Count reads or writes of items that were refused; `reason` as in `ProvisionedThroughputExceeded`."""
    kind = "Write" if is_write else "Read"
    for name in ("", reason.removesuffix("Exceeded")):
        figure = Figure(f"{kind}{name}ThrottleEvents")
        for _ in range(events):
            tally.add(figure, 1)


def contributor(schema: KeySchema, item: ReadOnlyItem) -> Keys:
    """Return the contributor of an item whose key has been checked."""
    partition = item[schema.partition_name][schema.partition_type]
    if schema.sort_name is None or schema.sort_type is None:
        return (partition,)
    return partition, item[schema.sort_name][schema.sort_type]


def note_throttled(entry: TableEntry, error: DynamoDBError, items: Iterable[ReadOnlyItem]) -> None:
    """Note the items of a batch that got this error, if it is a refusal by the table itself."""
    _note_throttled(entry, error, (contributor(entry.schema, item) for item in items), 0)


def note_throttled_call(watched: Watched, error: DynamoDBError) -> None:
    """Note the key of a call that got this error, if it is a refusal by the table or index that it names."""
    entry, key, index = watched
    _note_throttled(entry, error, (key,), index)


def _note_throttled(
    entry: TableEntry, error: DynamoDBError, keys: Iterable[Keys], index: int
) -> None:
    tally = entry.index_usages.get(index, entry.usage).tally
    if tally is None or tally.throttled is None or not isinstance(error, THROTTLES):
        return
    if not isinstance(error, OverloadError) and (index or not _is_of_index(error)):
        tally.throttled += keys
        tally.wake()


def _is_of_index(error: DynamoDBError) -> bool:
    members = error.extra
    reasons = members.get("ThrottlingReasons") or members.get("throttlingReasons") or ()
    return any(each["reason"].startswith("Index") for each in reasons)


def note_read(entry: TableEntry, key: ReadOnlyItem, units: float) -> None:
    """Note a read of an item of a table that `is_watched`."""
    tally = entry.usage.tally
    if tally is not None and tally.accessed is not None:
        tally.accessed[units].append(contributor(entry.schema, key))


def note_written(
    entry: TableEntry, item: ReadOnlyItem | None, units: float, result: ActionResult
) -> None:
    """Note a write to a table that `is_watched`, or of more than `LARGE_UNITS`.

    Args:
        entry: The table.
        item: The item, or just its key; None if it shall not count as a contributor. It counts for an index only
            if this has the index's key.
        units: What it consumed of the table itself.
        result: What it did.
    """
    tally = entry.usage.tally
    if tally is None:
        return
    if result.new_size > LARGE_BYTES:
        tally.add(_LARGE_WRITES, result.new_size)
    if item is None:
        return
    if tally.accessed is not None:
        for _, consumed in result.index_units or ():
            units += consumed
        tally.accessed[WRITE_WEIGHT * units].append(contributor(entry.schema, item))
    for number, consumed in result.global_units or ():
        usage = entry.index_usages.get(number)
        if usage is not None and usage.tally is not None and usage.tally.accessed is not None:
            keys = entry.global_indexes[number].keys
            if all(kind in item.get(name, ()) for name, kind in keys):
                values = tuple(item[name][kind] for name, kind in keys)
                usage.tally.accessed[WRITE_WEIGHT * consumed].append(values)
