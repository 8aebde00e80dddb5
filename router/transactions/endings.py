"""The outcome of a transaction as its client sees it: why it was cancelled, or what it consumed.

Source of what counts and how it is shown: the parity suite for DynamoDB, sweeps up to October 2026.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from datamodel.errors import (
    CancellationReason,
    DynamoDBError,
    TransactionCanceledError,
    ValidationError,
)
from datamodel.items.items import ReadOnlyItem, encode_item
from datamodel.limits import TRANSACTION_SIZE_BYTES_MAX
from proto.wire.messages import ActionResult, Reason
from router.admission.capacity import IndexName, consumed_capacities, read_units, write_units
from router.context import RequestContext
from router.items.write_path import collection_metrics, index_units
from router.routing.partition_map import TableEntry

TRANSACTION_FACTOR: Final = 2
"""A transaction reads and writes every item twice; indexes are written once."""

TOO_MUCH: Final = "Transaction payload size cannot exceed 4MB."

_NOT_VALID: Final = "One or more parameter values are not valid. "
"""The prefix of errors for empty keys. Such a fault is the request's, not one action's."""
_INVALID: Final = "ValidationError"
_NONE: Final = CancellationReason()


def check_payload(size_bytes: int) -> None:
    """Check the size of what a request brings: items to put, keys, values for expressions.

    Raises:
        ValidationError: It is too much.
    """
    if size_bytes > TRANSACTION_SIZE_BYTES_MAX:
        raise ValidationError(f"{TOO_MUCH} Payload Size: {size_bytes}")


def cancelled(
    reasons: Sequence[Reason], *, names_all: bool = False, has_run: bool = False
) -> DynamoDBError:
    """The error for a transaction of which some actions could not be done.

    Among several invalid actions only the first is named, unless it `names_all`. If the transaction `has_run`
    on its items, an empty key comes before their faults, wherever it stands.
    """
    told: list[CancellationReason] = []
    has_invalid = False
    for reason in reasons:
        if reason.code == _INVALID:
            if (has_run or not has_invalid) and reason.message.startswith(_NOT_VALID):
                return ValidationError(reason.message)
            if has_invalid:
                told.append(_NONE)
                continue
            has_invalid = not names_all
        told.append(CancellationReason(reason.code, reason.message, reason.item))
    return TransactionCanceledError(told)


def first_code(reasons: Sequence[Reason]) -> str:
    """Why a transaction was cancelled, in one word: the code of the first reason that is one."""
    return next(reason.code for reason in reasons if reason.code != _NONE.code)


class Consumption:
    """Capacity that a transaction's actions consumed, table by table in the order of the request."""

    def __init__(self, context: RequestContext, member: str) -> None:
        """Create an empty count. `member` is the one that shows the units beside CapacityUnits."""
        self._context = context
        self._member = member
        self._units: dict[str, float] = {}
        self._index_units: dict[str, dict[IndexName, float]] = {}

    def read(self, reference: str, entry: TableEntry | None, size: int) -> None:
        """Count the read of an item of `size` bytes, 0 if there was none.

        `reference` is the client's table name. `entry` is None for a table that is gone.
        """
        units = TRANSACTION_FACTOR * read_units(size, strong=True)
        if entry is not None:
            entry.usage.reads.used += units
        self._context.read_units += units
        self._units[reference] = self._units.get(reference, 0.0) + units

    def wrote(self, reference: str, entry: TableEntry, result: ActionResult) -> None:
        """Count an item that was written or checked."""
        units = TRANSACTION_FACTOR * write_units(result.old_size, result.new_size)
        self._context.write_units += entry.charge_write(units, result)
        self._units[reference] = self._units.get(reference, 0.0) + units
        for name, consumed in index_units(entry, result):
            indexes = self._index_units.setdefault(reference, {})
            indexes[name] = indexes.get(name, 0.0) + consumed

    def shown(self, show: str | None) -> bytes:
        """The member ConsumedCapacity; empty unless asked for."""
        return consumed_capacities(
            show, self._units.items(), self._index_units, member=self._member
        )


def shown_collections(
    changes: Iterable[tuple[str, TableEntry, ReadOnlyItem, ActionResult]],
) -> bytes:
    """The member ItemCollectionMetrics, which lists only tables with local indexes.

    Args:
        changes: For each action the table as the client named it, the table, the item or its key, what was done.
    """
    tables: dict[str, dict[bytes, bytes]] = {}
    for reference, entry, item, result in changes:
        if result.collection_size is not None:
            name = entry.schema.partition_name
            key = {name: item[name]}
            collections = tables.setdefault(reference, {})
            collections[encode_item(key)] = collection_metrics(key, result.collection_size)
    return b'"ItemCollectionMetrics":{%b}' % b",".join(
        b'"%b":[%b]' % (reference.encode(), b",".join(collections.values()))
        for reference, collections in tables.items()
    )
