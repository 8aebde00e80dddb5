"""Serves the reads of a transaction from request to answer, for TransactGetItems and ExecuteTransaction."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from datamodel.errors import ValidationError
from datamodel.items.items import Item
from datamodel.items.key_encoding import encode_key
from datamodel.limits import TRANSACTION_SIZE_BYTES_MAX
from proto.wire.items import size_of_item, unpack_item
from proto.wire.messages import Reason
from router.admission.capacity import read_units
from router.call import Call
from router.measuring.events import involve, note_read
from router.routing.partition_map import TableEntry
from router.transactions.endings import (
    TOO_MUCH,
    TRANSACTION_FACTOR,
    Consumption,
    cancelled,
    first_code,
)
from router.transactions.limits import check_limits
from router.transactions.one_cluster import TablesApartError, open_together
from router.transactions.read_coordinator import Ending, Read, ReadTransaction, TooMuch
from router.transactions.write_parts import SAME_ITEM_TWICE, Cancelled, Unfit


@dataclass(frozen=True, slots=True)
class TransactedRead:
    """One item to be read.

    Attributes:
        reference: Its table's name or ARN, as the client gave it.
        find_key: Checks the request against the table and gives the item's key attributes. A ValidationError that
            it raises cancels the transaction.
        show: Gives what the client shall see of an item's body; None if that is nothing.
    """

    reference: str
    find_key: Callable[[TableEntry], Item]
    show: Callable[[bytes], bytes | None]


def read_transacted(call: Call, reads: Sequence[TransactedRead], show: str | None) -> None:
    """Read all items as they are together, and answer.

    Args:
        call: Gets the answer.
        reads: What to read.
        show: ReturnConsumedCapacity of the request.
    """

    def run(entries: list[TableEntry]) -> None:
        keys = _find_keys(reads, entries)
        is_statement = call.operation == "ExecuteTransaction"
        if is_statement:
            call.tally = involve(entries, OperationType="Read")
        check_limits(call, entries, is_write=False)

        def answer(records: Sequence[bytes | None]) -> None:
            for read, entry, record in zip(reads, entries, records, strict=True):
                if entry.usage.is_watched and not is_statement:
                    size = 0 if record is None else size_of_item(record)
                    units = TRANSACTION_FACTOR * read_units(size, strong=True)
                    note_read(entry, read.find_key(entry), units)
            call.succeed(_answer(call, reads, entries, records, show))

        answer_max = call.answer_max(entries[0].cluster.client) or TRANSACTION_SIZE_BYTES_MAX
        begin = partial(read_transacted, call, reads, show)
        _read(call, keys, min(answer_max, TRANSACTION_SIZE_BYTES_MAX), answer, begin)

    open_together(call, [read.reference for read in reads], run)


def _read(
    call: Call,
    keys: Sequence[tuple[TableEntry, bytes]],
    size_max: int,
    answer: Callable[[Sequence[bytes | None]], None],
    begin_anew: Callable[[], None],
) -> None:
    """Read items that have up to `size_max` bytes together. If they have more, read again once there is budget."""
    most = TRANSACTION_SIZE_BYTES_MAX

    def told(ending: Read | TooMuch | Cancelled) -> None:
        metrics = call.services.metrics
        match ending:
            case Cancelled():
                metrics.count_transaction("read", first_code(ending.reasons))
                raise cancelled(ending.reasons)
            case TooMuch() if size_max < most:
                call.wait_for_budget(most, partial(_read, call, keys, most, answer, begin_anew))
            case TooMuch():
                raise ValidationError(TOO_MUCH)
            case Read():
                metrics.count_transaction("read", "committed")
                answer(ending.records)

    def ended(ending: Ending) -> None:
        if isinstance(ending, TablesApartError):
            call.guard(lambda _: begin_anew())(None)
        else:
            call.guard(told)(ending)

    ReadTransaction(
        call.services, keys, size_max, call.deadline, call.context.timeline, ended
    ).start()


def _find_keys(
    reads: Sequence[TransactedRead], entries: Sequence[TableEntry]
) -> list[tuple[TableEntry, bytes]]:
    """Where the items are.

    Raises:
        DynamoDBError: Some do not fit their tables, or one is named twice.
    """
    keys: list[tuple[TableEntry, bytes]] = []
    unfit: dict[int, Reason] = {}
    for place, (read, entry) in enumerate(zip(reads, entries, strict=True)):
        try:
            keys.append((entry, encode_key(entry.table_id, entry.schema, read.find_key(entry))))
        except ValidationError as error:
            unfit[place] = Unfit(error).reason
    if unfit:
        raise cancelled([unfit.get(place, Reason("None")) for place in range(len(reads))])
    if len({key for _, key in keys}) != len(keys):
        raise ValidationError(SAME_ITEM_TWICE)
    return keys


def _answer(
    call: Call,
    reads: Sequence[TransactedRead],
    entries: Sequence[TableEntry],
    records: Sequence[bytes | None],
    show: str | None,
) -> bytes:
    consumption = Consumption(call.context, "ReadCapacityUnits")
    responses = []
    for read, entry, record in zip(reads, entries, records, strict=True):
        body, size = (None, 0) if record is None else unpack_item(record)
        consumption.read(read.reference, entry, size)
        shown = None if body is None else read.show(body)
        responses.append(b"{}" if shown is None else b'{"Item":%b}' % shown)
    body = b'"Responses":[%b]' % b",".join(responses)
    capacity = consumption.shown(show)
    return b"{%b,%b}" % (capacity, body) if capacity else b"{%b}" % body
