"""The rules of event source mappings, and their descriptions. Texts are as LocalStack recorded them of AWS."""

import re
from collections.abc import Container
from typing import Final

from msgspec import structs

from catalog.tables.table_descriptions import stream_arn
from catalog.triggers.rows import (
    MappingRow,
    MappingSettings,
    Members,
    TriggerState,
    is_in_force,
    problem_of,
)
from services.triggers.errors import InvalidValue
from services.triggers.filter_checks import check_pattern
from services.triggers.functions import Account

MAPPINGS_MAX: Final = 1_000
"""The most mappings of a cluster.

Every router and admin holds them in memory, and each running one rewrites its state in the catalog every few
seconds.
"""
FILTERS_MAX: Final = 10
"""The most filters of a mapping. AWS allows five, and ten on request."""
KAFKA_SCHEME: Final = "kafka://"
CALL_FAILED: Final = "Function call failed"

_ON_FAILURE: Final = re.compile(
    r"arn:aws[a-z-]*:(?:(?:sqs|sns):[a-z0-9-]+:\d{12}:[\w-]+|s3:::[a-z0-9][a-z0-9.-]+)|kafka://[\w.-]+",
    re.ASCII,
)
_PARTITIONS: Final = {
    "cn-": "aws-cn",
    "eusc-": "aws-eusc",
    "eu-isoe-": "aws-iso-e",
    "us-gov-": "aws-us-gov",
    "us-iso-": "aws-iso",
    "us-isob-": "aws-iso-b",
    "us-isof-": "aws-iso-f",
}
"""AWS's partitions other than `aws`, by the beginning of their regions' names."""
_NOT_SETTINGS: Final = ("EventSourceArn", "FunctionName", "Enabled", "Tags", "UUID")


def mapping_settings(request: Members, old: MappingSettings | None = None) -> MappingSettings:
    """Return a mapping's settings after a request. Raises `InvalidValue`."""
    if old is None and "StartingPosition" not in request:
        raise InvalidValue(
            "1 validation error detected: Value null at 'startingPosition' failed to satisfy constraint: "
            "Member must not be null."
        )
    if request.get("StartingPosition") == "AT_TIMESTAMP":
        raise InvalidValue(
            f"Unsupported starting position for arn type: {request['EventSourceArn']}"
        )
    if request.get("KMSKeyArn"):
        raise InvalidValue("Quorate does not support KMSKeyArn")
    given = {name: request[name] for name in MappingSettings.__struct_fields__ if name in request}
    for name, value in request.items():
        if value and name not in given and name not in _NOT_SETTINGS:
            raise _unsupported(name)
    settings = structs.replace(old or MappingSettings(), **given)
    if settings.DestinationConfig.get("OnSuccess"):
        raise _unsupported("DestinationConfig")
    if settings.on_failure and not _ON_FAILURE.fullmatch(settings.on_failure):
        raise InvalidValue(
            "The destination must be a standard SQS queue or SNS topic, a bucket, or kafka://TOPIC"
        )
    if old is None or settings.on_failure != old.on_failure:
        _check_partition(settings.on_failure)
    if 0 <= settings.MaximumRecordAgeInSeconds < 60:
        raise InvalidValue("MaximumRecordAgeInSeconds must be -1, or at least 60")
    if len(settings.patterns) > FILTERS_MAX:
        raise InvalidValue(f"A mapping can have at most {FILTERS_MAX} filters")
    for pattern in settings.patterns:
        if old is None or pattern not in old.patterns:
            check_pattern(pattern)
    return settings


def _check_partition(destination: str) -> None:
    """Refuse an ARN whose partition is not its region's: it would reach a destination past that one's policies."""
    if destination.startswith("arn:"):
        _, partition, _, region, *_ = destination.split(":")
        wanted = next(
            (name for start, name in _PARTITIONS.items() if region.startswith(start)), "aws"
        )
        if partition != wanted:
            raise InvalidValue(f"The ARN of this destination must begin with arn:{wanted}:")


def topic_arn(name: str, region: str, account_id: str) -> str:
    """Return the ARN by which policies name a Kafka topic. Region and account are always the cluster's."""
    return f"arn:aws:kafka:{region}:{account_id}:topic/{name}"


def _unsupported(member: str) -> InvalidValue:
    return InvalidValue(f"Unsupported {member} parameter for given event source mapping type.")


def service_of(destination: str) -> str:
    """Return the service of an ARN or of `kafka://TOPIC`."""
    return "kafka" if destination.startswith(KAFKA_SCHEME) else destination.split(":")[2]


def source_arn(row: MappingRow, account: Account) -> str:
    """Return the ARN of a mapping's stream."""
    return stream_arn(*account, row.table_name, row.label)


def mapping_state(row: MappingRow, state: TriggerState | None) -> str:
    """Return the member `State`."""
    if not is_in_force(row, state):
        return row.transition
    return "Enabled" if row.is_enabled else "Disabled"


def describe_mapping(
    row: MappingRow, state: TriggerState | None, workers: Container[str], account: Account
) -> Members:
    """Return an `EventSourceMappingConfiguration`. `workers` are the ids of all `WorkerRow`s."""
    settings, result = row.settings, "No records processed"
    if problem := problem_of(row, state, workers):
        result = f"PROBLEM: {problem}"
    elif state is not None and (state.delivered or state.given_up):
        result = "OK"
    members = structs.asdict(settings) | {
        "UUID": row.id,
        "EventSourceMappingArn": account.arn("event-source-mapping", row.id),
        "EventSourceArn": source_arn(row, account),
        "FunctionArn": account.arn("function", row.function) + row.qualifier,
        "State": mapping_state(row, state),
        "StateTransitionReason": "User action",
        "LastProcessingResult": result,
        "LastModified": row.modified_ms / 1000,
        "DestinationConfig": {
            "OnFailure": {"Destination": settings.on_failure} if settings.on_failure else {}
        },
        "FilterCriteria": settings.FilterCriteria if settings.patterns else None,
    }
    return {name: value for name, value in members.items() if value is not None}
