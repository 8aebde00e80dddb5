"""The rules of a table's streaming destinations: one Kinesis stream, as on AWS, and some Kafka topics."""

import re
from collections.abc import Container
from typing import Final, NamedTuple

from catalog.triggers.rows import DestinationRow, Members, TriggerState, is_in_force, problem_of
from datamodel.errors import ValidationError

ALIVE_MAX: Final = {"kinesis": 1, "kafka": 4}
"""The most destinations of one table that have not ended, by service.

AWS allows one Kinesis stream. Each destination reads all changes of the table, so topics are limited too.
"""
LISTED_MAX: Final = 20
"""The destinations that a table lists. Beyond that, the oldest of those that have ended is dropped."""
ENDED: Final = ("DISABLED", "ENABLE_FAILED")

_ARN: Final = re.compile(
    r"arn:aws[a-z-]*:(?:kinesis:[a-z0-9-]+:\d{12}:stream|kafka:[a-z0-9-]+:\d{12}:topic)/([\w.-]{1,249})",
    re.ASCII,
)
_KAFKA_OPTIONS: Final = {"format=dynamodb", "format=debezium", "snapshot=true", "snapshot=false"}


class Address(NamedTuple):
    """What a `StreamArn` says.

    Attributes:
        arn: Without options.
        service: `kinesis` or `kafka`.
        name: Of the stream or the topic.
        is_debezium: Whether changes come in Debezium's envelope.
        has_snapshot: Whether all items come before the changes.
    """

    arn: str
    service: str
    name: str
    is_debezium: bool
    has_snapshot: bool


def parse_address(text: str) -> Address:
    """Read a `StreamArn`. Raises `ValidationError`."""
    arn, _, query = text.partition("?")
    if (found := _ARN.fullmatch(arn)) is None:
        raise ValidationError(
            "StreamArn must be arn:aws:kinesis:REGION:ACCOUNT:stream/NAME "
            "or arn:aws:kafka:REGION:ACCOUNT:topic/NAME"
        )
    service, options = arn.split(":")[2], set(query.split("&")) - {""}
    if options - (_KAFKA_OPTIONS if service == "kafka" else set()):
        raise ValidationError(
            "Only a topic has options, and they are format=debezium and snapshot=true"
        )
    return Address(arn, service, found[1], "format=debezium" in options, "snapshot=true" in options)


def destination_status(row: DestinationRow, state: TriggerState | None) -> str:
    """Return the member `DestinationStatus`."""
    if row.failure:
        return "ENABLE_FAILED"
    if not is_in_force(row, state):
        return row.transition
    return "ACTIVE" if row.is_enabled else "DISABLED"


def describe_destination(
    row: DestinationRow, state: TriggerState | None, workers: Container[str]
) -> Members:
    """Return a `KinesisDataStreamDestination`. `workers` are the ids of all `WorkerRow`s."""
    members = {
        "StreamArn": row.arn,
        "DestinationStatus": destination_status(row, state),
        "DestinationStatusDescription": row.failure or problem_of(row, state, workers),
        "ApproximateCreationDateTimePrecision": row.precision,
    }
    return {name: value for name, value in members.items() if value}


def wrong_state(reason: str) -> ValidationError:
    """Return the error that AWS has for every wrong state, also when disabling."""
    return ValidationError(
        f"Table is not in a valid state to enable Kinesis Streaming Destination: {reason}"
    )
