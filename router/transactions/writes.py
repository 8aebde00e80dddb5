"""Serves the writes of a transaction from request to answer, for TransactWriteItems and ExecuteTransaction."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from catalog.tables.encryption import check_is_accessible
from catalog.tables.table_descriptions import table_name_of
from datamodel.errors import (
    DuplicateItemError,
    DynamoDBError,
    ItemCollectionSizeLimitExceededError,
    ResourceNotFoundError,
    ValidationError,
)
from datamodel.items.items import ReadOnlyItem
from datamodel.limits import TRANSACTION_SIZE_BYTES_MAX
from proto.wire.items import size_of_item
from proto.wire.messages import Action, ActionResult, Reason
from router.admission.capacity import write_units
from router.admission.full_tables import check_adds_nothing
from router.call import Call
from router.measuring.events import LARGE_BYTES, involve, note_written
from router.routing.partition_map import TableEntry
from router.tables.lookup import authorise_table, known_table
from router.transactions.endings import (
    TRANSACTION_FACTOR,
    Consumption,
    cancelled,
    check_payload,
    first_code,
    shown_collections,
)
from router.transactions.identities import RequestIdentity
from router.transactions.limits import check_limits
from router.transactions.one_cluster import TablesApartError, open_together
from router.transactions.read_coordinator import Ending as ReadEnding
from router.transactions.read_coordinator import Read, ReadTransaction
from router.transactions.token_lookup import Finding, TokenLookup, recent_conversion_ms
from router.transactions.write_coordinator import WriteTransaction
from router.transactions.write_parts import (
    Cancelled,
    Committed,
    Ending,
    Repeated,
    RequestFault,
    TableAction,
    Unfit,
)

_MISFITS: Final = (ResourceNotFoundError, ValidationError)
"""The errors with which a coordinator ends before the token's partition has answered."""
_FAILED: Final = "ConditionalCheckFailed"
_DUPLICATE: Final = Reason("DuplicateItem", DuplicateItemError.default_message)


@dataclass(slots=True)
class TransactedWrite:
    """One action of a transaction.

    Attributes:
        reference: Its table's name or ARN, as the client gave it.
        make: Checks it against the table and makes it. A ValidationError that it raises cancels the transaction.
        find_key: Returns the keyspace key of its item even if the rest does not fit; None if the key does not.
        item: The normal item, or its key; needed only where item collections may be asked for.
        is_insert: Whether its condition is that there is no such item. A failure is reported as such.
    """

    reference: str
    make: Callable[[TableEntry], Action]
    find_key: Callable[[TableEntry], bytes | None]
    item: ReadOnlyItem = field(default_factory=dict)
    is_insert: bool = False

    def make_fitting(self, entry: TableEntry) -> Action:
        """Make the action for a table, as `TableAction.make` does."""
        try:
            return self.make(entry)
        except RequestFault:
            raise
        except ValidationError as error:
            raise Unfit(error) from error


class TransactedWrites:
    """A transaction that writes, until its answer."""

    def __init__(
        self,
        call: Call,
        writes: Sequence[TransactedWrite],
        identity: RequestIdentity,
        show: str | None,
        answer: Callable[[list[bytes]], None],
        *,
        shows_collections: bool = False,
        payload_size: int = 0,
    ) -> None:
        """Create the transaction. Call `start` next.

        Args:
            call: Ends if the transaction does not take place.
            writes: What shall be done.
            identity: The request's identity.
            show: Its ReturnConsumedCapacity.
            answer: Takes members of the answer: consumed capacity and item collections, as far as asked for.
            shows_collections: Whether item collections are asked for.
            payload_size: The bytes that the request brings, which are checked once its tables are found.
        """
        self._call = call
        self._writes = writes
        self._identity = identity
        self._show = None if show == "NONE" else show
        self._answer = answer
        self._shows_collections = shows_collections
        self._payload_size = payload_size
        self._entries: Sequence[TableEntry] = ()

    def start(self) -> None:
        """Find the tables, then do everything or nothing."""
        references = [write.reference for write in self._writes]
        self._identity.digest(lambda: open_together(self._call, references, self._run, self.refuse))

    def refuse(self, refusal: DynamoDBError | Cancelled) -> None:
        """Refuse a request that does not fit its tables, unless its token is known. They may have changed since."""
        self._identity.digest(partial(self._refuse, refusal))

    def _refuse(self, refusal: DynamoDBError | Cancelled) -> None:
        identity = self._identity.current
        call, services = self._call, self._call.services
        if not identity.token:
            call.guard(self._tell)(refusal)
            return
        found = [known_table(call, write.reference) for write in self._writes]
        owners = {services.regional if entry is None else entry.cluster for entry in found}
        has_converted = recent_conversion_ms(services, filter(None, found))
        clusters = [each for each in services.clients if each in owners or has_converted]
        smallest = dict(sorted(filter(None, self._keys()), key=lambda each: each[1], reverse=True))

        def go_on(done: Repeated | None) -> None:
            if done is not None:
                # Probe: a request that no longer fits its tables is found done under its token.
                self._authorise(found)
            call.guard(self._tell)(done or refusal)

        def looked(finding: Finding) -> None:
            if self._identity.tries_other(finding):
                call.guard(lambda _: self._refuse(refusal))(None)
            else:
                call.guard(go_on)(finding)

        lookup = TokenLookup(services, identity, call.deadline, call.context.timeline, looked)
        lookup.start(clusters, list(smallest.items()))

    def _authorise(self, found: Sequence[TableEntry | None]) -> None:
        """Authorise the call for all its tables. Opening them has stopped at the first that is missing."""
        services = self._call.services
        for write, entry in zip(self._writes, found, strict=True):
            name = table_name_of(write.reference, services.region, services.account_id)
            authorise_table(self._call, name, None if entry is None else entry.description)

    def _keys(self) -> list[tuple[TableEntry, bytes] | None]:
        """Return each action's table and key; None if the table is missing or locked, or has other keys by now."""
        keys: list[tuple[TableEntry, bytes] | None] = [None] * len(self._writes)
        for place, write in enumerate(self._writes):
            entry = known_table(self._call, write.reference)
            if entry is not None and (key := write.find_key(entry)) is not None:
                with suppress(DynamoDBError):
                    check_is_accessible(entry.description.encryption)
                    keys[place] = entry, key
        return keys

    def _run(self, entries: list[TableEntry]) -> None:
        check_payload(self._payload_size)
        self._entries = entries
        call = self._call
        services = call.services
        if call.operation == "ExecuteTransaction":
            call.tally = involve(entries, OperationType="Write")
        identity = self._identity.current
        check_limits(call, entries, is_write=True, may_be_done=bool(identity.token))
        parts = [
            TableAction(entry, partial(self._make, write, entry))
            for entry, write in zip(entries, self._writes, strict=True)
        ]
        WriteTransaction(
            services,
            parts,
            identity,
            call.deadline,
            call.context.timeline,
            self._ended,
            call.last_deadline,
        ).start()

    def _make(self, write: TransactedWrite, opened: TableEntry, entry: TableEntry) -> Action:
        if entry is not opened:
            self._call.authorise_again(opened, entry)
        action = write.make_fitting(entry)
        if (
            opened.why_full
        ):  # as when it began: a quota does not end a transaction that is under way
            try:
                check_adds_nothing(opened, action)
            except ItemCollectionSizeLimitExceededError as error:
                raise Unfit(error) from error
        return action

    def _ended(self, ending: Ending) -> None:
        if isinstance(ending, TablesApartError) or self._identity.tries_other(ending):
            self._call.guard(lambda _: self.start())(None)
        elif isinstance(ending, _MISFITS) or (isinstance(ending, Cancelled) and ending.is_unfit):
            refusal = ending
            self._call.guard(lambda _: self.refuse(refusal))(None)
        else:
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
                    ],
                    has_run=not ending.is_unfit,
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
        units = TRANSACTION_FACTOR * write_units(result.old_size, result.new_size)
        note_written(entry, None if is_statement else write.item, units, result)

    def _read_sizes(self) -> None:
        """Read the items' sizes: a repeated transaction costs as much as reading its items as they are now."""
        call, places = self._call, self._keys()
        keys = [place for place in places if place is not None]

        def tell(records: Sequence[bytes | None]) -> None:
            consumption, left = Consumption(call.context, "ReadCapacityUnits"), iter(records)
            for write, place in zip(self._writes, places, strict=True):
                entry, record = (None, None) if place is None else (place[0], next(left, None))
                consumption.read(
                    write.reference, entry, 0 if record is None else size_of_item(record)
                )
            self._answer([consumption.shown(self._show)])

        def ended(ending: ReadEnding) -> None:
            # The transaction took place, whatever becomes of the reading: then each item counts as a small one.
            call.guard(tell)(ending.records if isinstance(ending, Read) else ())

        if not keys:
            tell(())
            return
        size_max = TRANSACTION_SIZE_BYTES_MAX
        ReadTransaction(
            call.services, keys, size_max, call.deadline, call.context.timeline, ended
        ).start()
