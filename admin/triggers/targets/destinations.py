"""The targets of streaming destinations: a Kinesis stream, or a Kafka topic.

Kinesis may take some records of a request and refuse others, and keeps no order within one. So a request has at
most one change of an item, and the next waits until that has arrived. A transaction of Kafka is whole and ordered,
so it carries all changes of a batch.
"""

from abc import abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import replace
from hashlib import md5
from itertools import count
from typing import ClassVar, Final

import msgspec

from admin.control.jobs import NotYet
from admin.triggers.aws import AwsServices
from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.errors import Outage, RequestTooLarge
from admin.triggers.delivery.sender import shown
from admin.triggers.delivery.sources import stretch_of
from admin.triggers.delivery.target import Batch, Change, Outcome, Target
from admin.triggers.reconciler import record_changes
from admin.triggers.targets import records
from admin.triggers.targets.kafka import TOO_LARGE, Fence, Message, Producer
from admin.triggers.targets.truncating import truncated
from catalog.strong_tables.recordings import stretch_label
from catalog.strong_tables.streams import CONVERTING, is_converting
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import DestinationRow, MappingSettings, Members, TriggerState
from proto.wire.feed_messages import FeedRecord
from runtime.cluster.catalog import update
from runtime.cluster.catalog_view import CatalogView
from runtime.triggers.store import GivenUp
from services.metrics.series import COUNT, MILLISECONDS, of_table
from services.triggers.destinations import parse_address

KINESIS_RECORDS_MAX: Final = 500
"""The most records that PutRecords takes. Batches for Kafka have the same size."""
KINESIS_RECORD_BYTES_USUAL: Final = 1 << 20
"""Every stream takes a record of this size. Its owner can raise the limit to 10 MiB, which no change reaches."""
ENABLE_PATIENCE_S: Final = 120.0
"""How long a new destination is tried while its service is away or throttles. Kinesis describes ten streams a
second for an account, so this is enough for a thousand tables. The trials must end, because a destination that is
being enabled cannot be disabled."""
RECORDING_S: Final = 5.0
"""How long one attempt to enable a destination waits for the stretch cluster, which needs some round trips."""
_NO_TABLE: Final = "The table does not exist"


class Destination(Target):
    """The behaviour that Kinesis streams and Kafka topics share. Their batches are retried without a limit.

    Attributes:
        keeps_order: Whether the changes of one `_put` arrive in their order, and none after one that has failed.
    """

    keeps_order: ClassVar[bool]

    def __init__(self, context: TriggerContext, row: DestinationRow) -> None:
        if (table := context.view.tables_by_id.get(row.source_id)) is None:
            raise TriggerError(_NO_TABLE)
        self._context, self._row, self._table, self._address = (
            context,
            row,
            replace(table, name=row.table_name),  # a key conversion hides the old row's name
            parse_address(row.arn),
        )
        self.settings, self.has_snapshot = (
            MappingSettings(BatchSize=KINESIS_RECORDS_MAX),
            self._address.has_snapshot,
        )

    async def enable(self) -> bool:
        """Check that a new destination can be reached, and have the table record its changes.

        Returns:
            False if the check has failed for good. The destination is then `ENABLE_FAILED`.

        Raises:
            TriggerError: The check is to be repeated later.
        """
        row, catalog = self._row, self._context.catalog
        try:
            await self._check()
        except TriggerError as error:
            if isinstance(error, Outage) and self._may_retry_enabling():
                raise
            await self._fail(shown(error))
            return False
        table = await catalog.fetch_table(row.table_name)
        if table is None or table.table_id != row.table_id or not table.serves_items:
            raise TriggerError(_NO_TABLE)
        if is_converting(table):
            await self._fail(CONVERTING)
            return False
        table = await record_changes(self._context, table, is_on=True)
        if table.is_remote:
            await self._await_stretch_cluster(table)
        else:
            await self._context.partitions.configure(table)
        return True

    async def _fail(self, reason: str) -> None:
        row = self._row
        failed = replace(row, is_enabled=False, failure=reason, version=row.version + 1)
        await self._context.catalog.write([update(failed)])

    async def _await_stretch_cluster(self, table: TableDescription) -> None:
        """Return once all partitions of a strong table record its changes for this region. Raises `NotYet`."""
        stretch, label = stretch_of(self._context), stretch_label(table, table.feed_label)

        def is_recorded(view: CatalogView) -> bool:
            holder = stretch.row_of(table)
            stream = None if holder is None else view.streams.get((holder.table_id, label))
            return stream is not None and stream.status == "ENABLED"

        if not await stretch.catalog.wait_for(is_recorded, RECORDING_S):
            raise NotYet("the stretch cluster does not record the table's changes yet")

    def _may_retry_enabling(self) -> bool:
        """Return whether enabling should be tried again after an outage.

        That is so within `ENABLE_PATIENCE_S` of the request, and always after the first attempt, however late it
        was.
        """
        state = self._context.view.rows(TriggerState).get(self._row.id)
        waited_s = self._context.wall_clock() - self._row.modified_ms / 1000
        return waited_s < ENABLE_PATIENCE_S or state is None or not state.failures

    async def send(self, batch: Batch) -> Outcome:
        """See `Target`."""
        places = range(len(batch.changes)) if self.keeps_order else _firsts(batch.changes)
        results = await self._put([batch.changes[each] for each in places])
        errors = dict(zip(places, results, strict=not self.keeps_order))
        for place, error in errors.items():
            if error == TOO_LARGE:
                errors[place] = await self._put_truncated(batch.changes[place])
        # `errors` has "" for a change that has arrived, and nothing for one that the lane keeps for the next call.
        done = next(place for place in count() if errors.get(place) != "")
        error = errors.get(done, "")
        return Outcome(
            done,
            error and f"{self._address.arn}: {error}",
            further=[place for place in errors if place > done and not errors[place]],
            is_too_large=error == TOO_LARGE,
        )

    async def _put_truncated(self, change: Change) -> str:
        """Send as much of a change as the stream or topic takes, and return the error."""
        for data in truncated(change, is_debezium=self._address.is_debezium):
            try:
                (error,) = await self._put([change._replace(data=data)])
            except RequestTooLarge:
                continue
            except TriggerError as failure:  # the others have arrived, and must not be sent again
                return str(failure).removeprefix(f"{self._address.arn}: ")
            if error != TOO_LARGE:
                return error
        return TOO_LARGE

    async def give_up(self, given_up: GivenUp, batch: Batch, last: Outcome, attempts: int) -> None:
        """See `Target`."""
        del batch, last, attempts
        self._count("FailedToReplicateRecordCount", given_up.records)

    def note_lag(self, seconds: float) -> None:
        """See `Target`."""
        self._count("AgeOfOldestUnreplicatedRecord", seconds * 1000, MILLISECONDS)

    def _count(self, name: str, value: float, unit: str = COUNT) -> None:
        operation = "Produce" if self._address.service == "kafka" else "PutRecords"
        self._context.count(
            of_table(name, self._row.table_name, DelegatedOperation=operation), value, unit
        )

    def _record(self, record: FeedRecord) -> Members:
        return records.change_record(
            record, self._table, self._context.account.region, self._row.precision
        )

    @abstractmethod
    async def _check(self) -> None:
        """Raise `TriggerError` unless the stream or topic is there."""

    @abstractmethod
    async def _put(self, changes: Sequence[Change]) -> list[str]:
        """Send changes, and return each one's error, empty if it has arrived.

        With `keeps_order`, the errors end at the first failure. Without it, the changes are of different items.
        """


def _firsts(changes: Sequence[Change]) -> list[int]:
    """Return the place of each item's first change, in ascending order."""
    places: dict[bytes, int] = {}
    for place, change in enumerate(changes):
        places.setdefault(change.key, place)
    return list(places.values())


class _PutResult(msgspec.Struct):
    ErrorCode: str | None = None


class KinesisStream(Destination):
    """A stream at any endpoint that speaks Kinesis."""

    keeps_order = False

    def __init__(self, context: TriggerContext, row: DestinationRow) -> None:
        super().__init__(context, row)
        self._aws = AwsServices(context)
        # The name alone would mean the stream of the cluster's own credentials, whatever ARN the caller was
        # allowed. It is sent too, because some emulators know nothing else.
        self._stream = {"StreamName": self._address.name, "StreamARN": self._address.arn}

    def encode(self, record: FeedRecord, group: int, recoveries: int) -> Change:
        """See `Target`."""
        del group, recoveries
        content = self._record(record)
        change = content["dynamodb"]
        change |= {
            name: records.with_binaries_encoded_again(change[name])
            for name in records.IMAGES
            if name in change
        }
        key = md5(record.key, usedforsecurity=False).hexdigest().upper().encode()
        return Change(record.position, record.timestamp / 1e6, key, msgspec.json.encode(content))

    async def _check(self) -> None:
        arn = self._address.arn
        try:
            answer = await self._aws.call(arn, "DescribeStream", self._stream | {"Limit": 1})
        except TriggerError as error:
            if str(error).endswith(("ResourceNotFoundException", "AccessDeniedException")):
                raise TriggerError(
                    "User does not have a permission to use kinesis stream"
                ) from None
            raise
        match answer:
            case {"StreamDescription": {"StreamARN": found}} if found != arn:
                raise TriggerError(f"{arn}: the endpoint's stream of that name is {found}")

    async def _put(self, changes: Sequence[Change]) -> list[str]:
        # Kinesis refuses a whole request for one record above the stream's limit. So such a record goes alone.
        large = [c for c in changes if len(c.data) + len(c.key) > KINESIS_RECORD_BYTES_USUAL]
        usual = [each for each in changes if each not in large]
        errors = await self._put_records(usual) if usual else {}
        for change in large:
            try:
                errors |= await self._put_records([change])
            except RequestTooLarge:
                errors[change.key] = TOO_LARGE
            except TriggerError as error:  # the others have arrived, and must not be sent again
                errors[change.key] = str(error).removeprefix(f"{self._address.arn}: ")
        return [errors[each.key] for each in changes]

    async def _put_records(self, changes: Sequence[Change]) -> dict[bytes, str]:
        """Make one request, and return the error of each change by its key."""
        arn = self._address.arn
        entries = [{"Data": each.data, "PartitionKey": each.key.decode()} for each in changes]
        answer = await self._aws.call(arn, "PutRecords", self._stream | {"Records": entries})
        try:
            results = msgspec.convert(answer.get("Records"), list[_PutResult])
            errors = {
                each.key: result.ErrorCode or ""
                for each, result in zip(changes, results, strict=True)
            }
        except ValueError:
            raise TriggerError(f"{arn}: the answer is not that of Kinesis") from None
        if throttled := list(errors.values()).count("ProvisionedThroughputExceededException"):
            self._count("ThrottledPutRecordCount", throttled)
        return errors

    def close(self) -> None:
        """See `Target`."""
        self._aws.close()


class KafkaTopic(Destination):
    """A topic, keyed by item."""

    keeps_order = True

    def __init__(
        self, context: TriggerContext, row: DestinationRow, has_lease: Callable[[], bool]
    ) -> None:
        super().__init__(context, row)
        if not (cluster_id := context.admin.client.cluster_id):
            raise NotYet("the cluster's id is not known yet")
        # A table has one destination for a topic at a time. The row's id would not do: a restored cluster has the
        # same, and a destination that is enabled again has another.
        name = f"quorate:{cluster_id}:{row.table_name}:{self._address.name}"
        self._producer = Producer(context.options.kafka_config, Fence(name, has_lease))

    def encode(self, record: FeedRecord, group: int, recoveries: int) -> Change:
        """See `Target`."""
        content = self._record(record)
        key = content["dynamodb"]["Keys"]
        if self._address.is_debezium:
            key, content = (
                records.plain_item(key),
                records.debezium_envelope(
                    content, record, group, recoveries, self._context.now_ms()
                ),
            )
        encode = msgspec.json.encode
        return Change(
            record.position,
            record.timestamp / 1e6,
            encode(key),
            encode(content),
            record.new is None,
        )

    async def _check(self) -> None:
        await self._producer.check_topic(self._address.name)

    async def _put(self, changes: Sequence[Change]) -> list[str]:
        messages: list[Message] = []
        places: list[int] = []  # of each message's change
        for place, change in enumerate(changes):
            # With a tombstone, a compacted topic forgets the item.
            has_tombstone = change.is_removal and self._address.is_debezium
            for value in (change.data, None) if has_tombstone else (change.data,):
                messages.append((change.key, value))
                places.append(place)
        errors = await self._producer.send(self._address.name, messages)
        # A change has the error of its last message, so a deletion whose tombstone has failed is sent again.
        return list(dict(zip(places, errors, strict=False)).values())

    def close(self) -> None:
        """See `Target`."""
        self._producer.close()


def open_destination(
    context: TriggerContext, row: DestinationRow, has_lease: Callable[[], bool]
) -> Destination:
    """Return a destination's target. Raises `TriggerError` if its table is gone."""
    return (
        KafkaTopic(context, row, has_lease)
        if parse_address(row.arn).service == "kafka"
        else KinesisStream(context, row)
    )
