"""Serves the writes of a transaction from request to answer, for TransactWriteItems and ExecuteTransaction."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from datamodel.errors import (
    DuplicateItemError,
    IdempotentParameterMismatchError,
    InternalServerError,
    ValidationError,
)
from datamodel.items.encoded_items import encode_sorted
from datamodel.items.items import ReadOnlyItem
from datamodel.items.key_encoding import encode_key
from datamodel.limits import TRANSACTION_SIZE_BYTES_MAX
from proto.wire.items import size_of_item
from proto.wire.messages import Action, ActionResult, Reason
from router.admission.capacity import write_units
from router.context import Call
from router.measuring.events import LARGE_BYTES, involve, note_written
from router.routing.partition_map import TableEntry
from router.transactions.endings import (
    TRANSACTION_FACTOR,
    Consumption,
    cancelled,
    first_code,
    shown_collections,
)
from router.transactions.limits import check_limits
from router.transactions.one_cluster import TablesApartError, open_together
from router.transactions.read_coordinator import Ending as ReadEnding
from router.transactions.read_coordinator import Read, ReadTransaction
from router.transactions.write_coordinator import (
    Cancelled,
    Committed,
    Ending,
    Repeated,
    TableAction,
    Unfit,
    WriteTransaction,
)

_ID_SIZE: Final = 16
_FAILED: Final = "ConditionalCheckFailed"
_DUPLICATE: Final = Reason("DuplicateItem", DuplicateItemError.default_message)


class TransactionIdentity(NamedTuple):
    """Names a request that comes again: the client's token, and a digest of what it asks for."""

    token: bytes = b""
    digest: bytes = bytes(_ID_SIZE)


def identify(call: Call, token: str | None, *content: Any) -> TransactionIdentity:
    """The identity of a request with a `ClientRequestToken`.

    Args:
        call: The request's call.
        token: The token, None if there is none.
        content: What must be the same the next time. Members may come in any order: clients that keep them in hash
            tables send them as these fall out.
    """
    if token is None:
        return TransactionIdentity()
    named = f"{call.services.account_id} {token}".encode("utf-8", "surrogatepass")
    return TransactionIdentity(
        blake2b(named, digest_size=_ID_SIZE).digest(),
        blake2b(encode_sorted(content), digest_size=_ID_SIZE).digest(),
    )


@dataclass(frozen=True, slots=True)
class TransactedWrite:
    """One action of a transaction.

    Attributes:
        reference: Its table's name or ARN, as the client gave it.
        make: Checks it against the table and makes it. A ValidationError that it raises cancels the transaction.
        item: The normal item, or its key; needed only where item collections may be asked for.
        is_insert: Whether its condition is that there is no such item. A failure is reported as such.
    """

    reference: str
    make: Callable[[TableEntry], Action]
    item: ReadOnlyItem = field(default_factory=dict)
    is_insert: bool = False

    def make_fitting(self, entry: TableEntry) -> Action:
        """Make the action for a table, as `TableAction.make` does."""
        try:
            return self.make(entry)
        except ValidationError as error:
            raise Unfit(error) from error


class TransactedWrites:
    """A transaction that writes, until its answer."""

    def __init__(
        self,
        call: Call,
        writes: Sequence[TransactedWrite],
        identity: TransactionIdentity,
        show: str | None,
        answer: Callable[[list[bytes]], None],
        *,
        shows_collections: bool = False,
    ) -> None:
        """Create the transaction. Call `start` next.

        Args:
            call: Ends if the transaction does not take place.
            writes: What shall be done.
            identity: The request's identity.
            show: Its ReturnConsumedCapacity.
            answer: Takes members of the answer: consumed capacity and item collections, as far as asked for.
            shows_collections: Whether item collections are asked for.
        """
        self._call = call
        self._writes = writes
        self._identity = identity
        self._show = None if show == "NONE" else show
        self._answer = answer
        self._shows_collections = shows_collections
        self._entries: Sequence[TableEntry] = ()

    def start(self) -> None:
        """Find the tables, then do everything or nothing."""
        open_together(self._call, [write.reference for write in self._writes], self._run)

    def _run(self, entries: list[TableEntry]) -> None:
        self._entries = entries
        call = self._call
        services = call.services
        if call.operation == "ExecuteTransaction":
            call.tally = involve(entries, OperationType="Write")
        token, digest = self._identity
        if token and services.request_tokens.is_for_another(token, digest, services.now()):
            raise IdempotentParameterMismatchError
        check_limits(call, entries, is_write=True, may_be_done=bool(token))
        parts = [
            TableAction(entry, partial(self._make, write, entry))
            for entry, write in zip(entries, self._writes, strict=True)
        ]
        WriteTransaction(
            services, parts, token, digest, call.deadline, call.context.timeline, self._ended
        ).start()

    def _make(self, write: TransactedWrite, opened: TableEntry, entry: TableEntry) -> Action:
        if entry is not opened:
            self._call.authorise_again(opened, entry)
        return write.make_fitting(entry)

    def _ended(self, ending: Ending) -> None:
        if isinstance(ending, TablesApartError):
            self._call.guard(lambda _: self.start())(None)
            return
        token, digest = self._identity
        if token and isinstance(ending, Committed | Repeated | InternalServerError):
            services = self._call.services
            services.request_tokens.remember(token, digest, services.now())
        self._call.guard(self._tell)(ending)

    def _tell(self, ending: Committed | Repeated | Cancelled) -> None:
        metrics = self._call.services.metrics
        match ending:
            case Committed():
                metrics.count_transaction("write", "committed")
                self._tell_done(ending)
            case Repeated():
                metrics.count_transaction("write", "repeated")
                if self._show is None:
                    self._answer([])
                else:
                    self._read_sizes()
            case Cancelled():
                metrics.count_transaction("write", first_code(ending.reasons))
                for entry, reason in zip(self._entries, ending.reasons, strict=True):
                    if reason.code == _FAILED:
                        # A failed condition consumes what the write of the item as it is would.
                        units = TRANSACTION_FACTOR * write_units(reason.old_size, 0)
                        entry.usage.writes.used += units
                        self._call.context.write_units += units
                raise cancelled(
                    [
                        _DUPLICATE if write.is_insert and reason.code == _FAILED else reason
                        for write, reason in zip(self._writes, ending.reasons, strict=True)
                    ]
                )

    def _tell_done(self, ending: Committed) -> None:
        consumption = Consumption(self._call.context, "WriteCapacityUnits")
        done = list(zip(self._writes, ending.entries, ending.results, strict=True))
        for write, entry, result in done:
            consumption.wrote(write.reference, entry, result)
            if entry.usage.is_watched or result.new_size > LARGE_BYTES:
                self._note(write, entry, result)
        members = [consumption.shown(self._show)]
        if self._shows_collections:
            members.append(
                shown_collections(
                    (write.reference, entry, write.item, result) for write, entry, result in done
                )
            )
        self._answer([member for member in members if member])

    def _note(self, write: TransactedWrite, entry: TableEntry, result: ActionResult) -> None:
        """Record a write for Contributor Insights, which leave statements out, and for the count of large items."""
        is_statement = self._call.operation == "ExecuteTransaction"
        key = b"" if is_statement else encode_key(entry.table_id, entry.schema, write.item)
        units = TRANSACTION_FACTOR * write_units(result.old_size, result.new_size)
        note_written(entry, key, write.item, units, result)

    def _read_sizes(self) -> None:
        """Read the items' sizes: a repeated transaction costs as much as reading its items as they are now."""
        call = self._call
        keys = [
            (entry, write.make(entry).key)
            for entry, write in zip(self._entries, self._writes, strict=True)
        ]
        tell = call.guard(self._tell_repeated)

        def ended(ending: ReadEnding) -> None:
            # The transaction took place, whatever becomes of the reading: then each item counts as a small one.
            tell(ending.records if isinstance(ending, Read) else [None] * len(keys))

        size_max = TRANSACTION_SIZE_BYTES_MAX
        ReadTransaction(
            call.services, keys, size_max, call.deadline, call.context.timeline, ended
        ).start()

    def _tell_repeated(self, records: Sequence[bytes | None]) -> None:
        consumption = Consumption(self._call.context, "ReadCapacityUnits")
        for write, entry, record in zip(self._writes, self._entries, records, strict=True):
            size = 0 if record is None else size_of_item(record)
            consumption.read(write.reference, entry, size)
        self._answer([consumption.shown(self._show)])
