"""Reports a batch that was given up to a mapping's destination for failures, as Lambda does."""

import re
from datetime import UTC, datetime
from typing import Final

import msgspec

from admin.triggers.aws import AwsServices, endpoint_of
from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.target import Batch, Outcome
from admin.triggers.targets.kafka import Producer
from catalog.triggers.rows import LATEST, MappingRow, Members
from datamodel.formatting import iso_time, iso_time_ms
from runtime.http.aws_client import sns_publish
from runtime.objects.store import Bucket, StoreError
from runtime.triggers.store import GivenUp
from services.triggers.functions import Account
from services.triggers.mappings import KAFKA_SCHEME, service_of, source_arn

_ACCOUNT_IN_URL: Final = re.compile(r"/(\d{12})/[^/]+$")


def failure_report(
    row: MappingRow, account: Account, given_up: GivenUp, batch: Batch, last: Outcome, attempts: int
) -> Members:
    """Return the description of a batch. The times of records that were trimmed are not known."""
    times = [iso_time(each.time_s) for each in (*batch.changes[:1], *batch.changes[-1:])]
    response = {
        "statusCode": 200,
        "executedVersion": last.executed_version or LATEST,
        "functionError": None if last.is_reported else "Unhandled",
    }
    return {
        "requestContext": {
            "requestId": last.request_id,
            "functionArn": account.arn("function", row.function) + row.qualifier,
            "condition": given_up.condition,
            "approximateInvokeCount": attempts,
        },
        "responseContext": response if attempts else None,
        "version": "1.0",
        "timestamp": iso_time_ms(given_up.time_ms),
        "DDBStreamBatchInfo": {
            "shardId": given_up.shard_id,
            "startSequenceNumber": given_up.first,
            "endSequenceNumber": given_up.last,
            "approximateArrivalOfFirstRecord": times[0] if times else None,
            "approximateArrivalOfLastRecord": times[-1] if times else None,
            "batchSize": given_up.records,
            "streamArn": source_arn(row, account),
        },
    }


class FailureReports:
    """Sends failure reports to queues, topics and buckets. Every failure raises `TriggerError`."""

    def __init__(self, context: TriggerContext) -> None:
        self._context = context
        self._aws, self._kafka = AwsServices(context), Producer(context.options.kafka_config)

    async def check(self, service: str) -> None:
        """Raise `TriggerError` if the admin's settings do not say how to reach a service."""
        if service == "kafka":
            await self._kafka.open()
        elif service != "s3":
            endpoint_of(self._context, service)
        elif self._context.platform.buckets is None:
            raise TriggerError("The cluster cannot reach buckets: start its admins with --buckets")

    async def send(self, row: MappingRow, report: Members, event: bytes) -> None:
        """Send a report. Only a bucket gets the event with it."""
        arn, text = row.settings.on_failure, msgspec.json.encode(report).decode()
        await self.check(service := service_of(arn))
        if service == "sqs":
            *_, account_id, name = arn.split(":")
            queue = await self._aws.call(
                arn, "GetQueueUrl", {"QueueName": name, "QueueOwnerAWSAccountId": account_id}
            )
            # Not every service heeds the owner, and the function's role was checked for this account's queue.
            owner = _ACCOUNT_IN_URL.search(str(queue.get("QueueUrl")))
            if owner is not None and owner[1] != account_id:
                raise TriggerError(
                    f"{arn}: the endpoint's queue of that name is of account {owner[1]}"
                )
            sent = await self._aws.call(
                arn, "SendMessage", {"QueueUrl": queue.get("QueueUrl"), "MessageBody": text}
            )
            if "MessageId" not in sent:
                raise TriggerError(f"{arn}: the answer is not SQS's")
        elif service == "sns":
            answer = await self._aws.send(arn, sns_publish(arn, text))
            if b"MessageId" not in answer.body:
                raise TriggerError(f"{arn}: the answer is not SNS's")
        elif service == "kafka":
            (error,) = await self._kafka.send(
                arn.removeprefix(KAFKA_SCHEME), [(row.id.encode(), text.encode())]
            )
            if error:
                raise TriggerError(f"{arn}: {error}")
        else:
            await self._put_object(row, report | {"payload": event.decode()})

    async def _put_object(self, row: MappingRow, report: Members) -> None:
        arn, buckets = row.settings.on_failure, self._context.platform.buckets
        assert buckets is not None, "it was checked"
        time = datetime.fromtimestamp(self._context.wall_clock(), UTC).strftime(
            "%Y/%m/%d/%Y-%m-%dT%H.%M.%S"
        )
        key = f"aws/lambda/{row.id}/{report['DDBStreamBatchInfo']['shardId']}/{time}-{self._context.new_id()}"
        try:
            await buckets.open(Bucket(arn.rpartition(":")[2])).put(key, msgspec.json.encode(report))
        except StoreError as error:
            raise TriggerError(f"{arn}: {error}") from None

    def close(self) -> None:
        """Close its connections."""
        self._aws.close()
        self._kafka.close()
