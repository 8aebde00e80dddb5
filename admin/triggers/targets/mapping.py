"""The target of an event source mapping: what its function receives, and what the function's answer means."""

from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from math import ceil
from typing import Any, Final

import msgspec

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.target import Batch, Change, Outcome, Target
from admin.triggers.functions.functions import LAMBDA_METRICS, Functions
from admin.triggers.targets.failures import FailureReports, failure_report
from catalog.rows import StreamRow
from catalog.triggers.rows import FunctionRow, MappingRow, Members
from datamodel.formatting import iso_time
from proto.wire.feed_messages import FeedRecord
from runtime.streams.stream_ids import sequence_number
from runtime.streams.stream_records import stream_record, user_identity
from runtime.triggers.store import GivenUp
from services.metrics.series import MILLISECONDS, series_of
from services.triggers.errors import InvalidValue
from services.triggers.filters import compile_filters
from services.triggers.mappings import source_arn

_UNREADABLE: Final = Outcome(
    0, "The function's batchItemFailures name no record of the batch", is_reported=True
)


def outcome_of(payload: bytes, batch: Batch, *, reports_failures: bool) -> Outcome:
    """Return the outcome of a call in which the function has returned normally.

    With `reports_failures`, the answer may list failed records in `batchItemFailures`. The changes before the first
    of them count as delivered. That one and all later ones are sent again, listed or not, which keeps their order.
    An answer that cannot be understood fails the whole batch, as on AWS.
    """
    outcome = Outcome(len(batch.changes))
    if not batch.changes or not (reports_failures or batch.window):
        return outcome
    try:
        answer: Any = msgspec.json.decode(payload.strip() or b"null")
    except (ValueError, RecursionError):
        return Outcome(0, "The function's answer is not JSON", is_reported=True)
    members = answer if isinstance(answer, dict) else {}
    if batch.window is not None:
        if "state" not in members:
            return Outcome(
                0,
                "The function's answer has no state, which a tumbling window needs",
                is_reported=True,
            )
        # The state is kept as text, because decoding would round its numbers.
        state = msgspec.json.decode(payload.strip(), type=dict[str, msgspec.Raw])["state"]
        outcome = replace(outcome, state=msgspec.json.format(bytes(state), indent=-1))
    if not reports_failures or (failures := members.get("batchItemFailures")) in (None, []):
        return outcome
    places = {
        sequence_number(batch.group, each.position, batch.recoveries): place
        for place, each in enumerate(batch.changes)
    }
    try:
        done, first = min(
            (places[each["itemIdentifier"]], each["itemIdentifier"]) for each in failures
        )
    except (LookupError, TypeError, ValueError):
        return _UNREADABLE
    return replace(
        outcome,
        done=done,
        error=f"The function has reported a failure of record {first}",
        is_reported=True,
    )


class MappingTarget(Target):
    """Sends batches to the function of an event source mapping."""

    def __init__(
        self,
        context: TriggerContext,
        functions: Functions,
        row: MappingRow,
        stream: StreamRow | None,
    ) -> None:
        """Create. Without a `stream`, which has expired, there are no records to encode."""
        self.settings, self.label = row.settings, row.label
        # On AWS, a batch is retried at most until its records leave the stream. Ours are in memory and would stay
        # for ever, so the stream's retention becomes their age limit.
        if row.settings.MaximumRecordAgeInSeconds < 0:
            self.settings = msgspec.structs.replace(
                row.settings, MaximumRecordAgeInSeconds=ceil(context.options.stream_retention_s)
            )
        self._context, self._functions, self._row, self._stream = context, functions, row, stream
        self._arn, self._qualifier = source_arn(row, context.account), row.function_qualifier
        self._passes = compile_filters(row.settings.patterns)
        self._reports = FailureReports(context)

    def encode(self, record: FeedRecord, group: int, recoveries: int) -> Change | None:
        """See `Target`."""
        assert self._stream is not None, "records come from a stream"
        shown = stream_record(record, group, recoveries, self._stream, self._context.account.region)
        shown["eventSourceARN"] = self._arn
        if "userIdentity" in shown:
            shown["userIdentity"] = user_identity(record)
        if not self._passes(shown):
            return None
        shown["dynamodb"]["ApproximateCreationDateTime"] = float(record.timestamp // 1_000_000)
        return Change(record.position, record.timestamp / 1e6, b"", msgspec.json.encode(shown))

    def turn(self) -> AbstractAsyncContextManager[object]:
        """See `Target`."""
        return self._functions.find(self._row.function_name).turn()

    async def send(self, batch: Batch) -> Outcome:
        """See `Target`."""
        # The function and its version are looked up for each call, so a retry gets new code or a moved alias.
        function = self._functions.find(self._row.function_name)
        version, request_id = function.version_for(self._qualifier), self._context.new_id()
        self._check_role(version)
        result = await function.invoke(version, self._qualifier, self._event(batch), request_id)
        if result.error:
            outcome = Outcome(0, result.error)
        else:
            outcome = outcome_of(
                result.payload, batch, reports_failures=bool(self.settings.FunctionResponseTypes)
            )
        self._count("InvokedEventCount", len(batch.changes))
        if outcome.error:
            self._count("FailedInvokeEventCount", len(batch.changes) - outcome.done)
        return replace(outcome, request_id=request_id, executed_version=version.version_name)

    def _check_role(self, version: FunctionRow | None = None) -> None:
        """Raise `TriggerError` unless the role of a version, by default the mapping's, may do the work."""
        if self._context.enforces():
            version = version or self._functions.find(self._row.function_name).version_for(
                self._qualifier
            )
            try:
                self._context.roles.check_mapping(version, self._row)
            except InvalidValue as error:
                raise TriggerError(error.message) from None

    def _event(self, batch: Batch) -> bytes:
        event: Members = {"Records": [msgspec.Raw(each.data) for each in batch.changes]}
        if (window := batch.window) is not None:
            event |= {
                "window": {"start": iso_time(window.start_s), "end": iso_time(window.end_s)},
                "state": msgspec.Raw(window.state),
                "shardId": batch.shard_id,
                "eventSourceARN": self._arn,
                "isFinalInvokeForWindow": not batch.changes,
                "isWindowTerminatedEarly": batch.is_early,
            }
        return msgspec.json.encode(event)

    async def give_up(self, given_up: GivenUp, batch: Batch, last: Outcome, attempts: int) -> None:
        """See `Target`."""
        if not self.settings.on_failure:
            self._count("DroppedEventCount", given_up.records)
            return
        try:
            self._check_role()
            report = failure_report(
                self._row, self._context.account, given_up, batch, last, attempts
            )
            await self._reports.send(self._row, report, self._event(batch))
        except TriggerError:
            self._context.count(
                series_of(
                    LAMBDA_METRICS,
                    "DestinationDeliveryFailures",
                    FunctionName=self._row.function_name,
                ),
                1,
            )
            raise
        self._count("OnFailureDestinationDeliveredEventCount", given_up.records)

    def _count(self, name: str, records: int) -> None:
        self._context.count(
            series_of(LAMBDA_METRICS, name, EventSourceMappingUUID=self._row.id), records
        )

    def note_lag(self, seconds: float) -> None:
        """See `Target`."""
        self._context.count(
            series_of(LAMBDA_METRICS, "IteratorAge", FunctionName=self._row.function_name),
            seconds * 1000,
            MILLISECONDS,
        )

    def close(self) -> None:
        """See `Target`."""
        self._reports.close()
