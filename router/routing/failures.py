"""What a partition's failure means to the client, and when a write may follow a redirect."""

from typing import Final

from msgspec import structs

from datamodel.errors import (
    DynamoDBError,
    InternalServerError,
    OverloadError,
    ResourceNotFoundError,
    ServiceUnavailableError,
    error_for_code,
)
from proto.wire.answer_sizes import TooLarge
from proto.wire.full_disks import CLIENT_MESSAGE, is_for_full_disks
from proto.wire.messages import Answer, OutcomeUnknown, Refused, Unavailable, Write, WrongPartition
from proto.wire.overload import is_busy
from router.routing.partition_map import TableEntry
from runtime.cluster.groups import GroupRequest
from runtime.cluster.pending_request import WrongPartitionInDoubt

FAILURES: Final = frozenset(
    {Refused, WrongPartition, WrongPartitionInDoubt, Unavailable, OutcomeUnknown, TooLarge}
)
"""The answers that bring no result."""


def as_repeated(request: GroupRequest) -> GroupRequest:
    """Mark a request that follows a redirect as repeated.

    An earlier copy of a write may still be in flight, so the partition must remember this one even if it does
    nothing.
    """
    return structs.replace(request, is_repeated=True) if isinstance(request, Write) else request


def is_deleted(before: TableEntry, found: TableEntry | DynamoDBError) -> bool:
    """Whether a look-up proves that a table's items are gone, so that it no longer matters what was done to them.

    It never does for a strong table. One that has left this region lives on in others, on the same partitions.
    """
    if before.description.strong is not None:
        return False
    if isinstance(found, TableEntry):
        return not found.is_same_table(before)
    return isinstance(found, ResourceNotFoundError)


def for_write_in_doubt(
    before: TableEntry, found: TableEntry | DynamoDBError
) -> TableEntry | DynamoDBError:
    """Return what a look-up has found, or that the outcome is unknown, for a write that may have been executed.

    Partitions that a conversion has filled have the write's effect, but not its id, so they would execute it again.
    """
    has_same_partitions = isinstance(found, TableEntry) and found.keyspace == before.keyspace
    return found if has_same_partitions or is_deleted(before, found) else InternalServerError()


def error_of(answer: Answer, *, is_repeated_write: bool) -> DynamoDBError | None:
    """What a partition's answer means to the client; None if it is no failure.

    Args:
        answer: Not `WrongPartition`, which is for the router to deal with.
        is_repeated_write: Whether it is that of a write that another partition had been asked for before.
    """
    if type(answer) not in FAILURES:
        return None
    if isinstance(answer, Refused):
        return error_for_code(answer.code, answer.message)
    # An attempt before a redirect may have been executed: to say "not executed" then would be a lie.
    if isinstance(answer, OutcomeUnknown) or is_repeated_write:
        return InternalServerError()
    return not_executed(answer)


def not_executed(*answers: Answer | None) -> DynamoDBError:
    """Return the error for a request that was certainly not executed: for full disks, or for a busy partition."""
    if any(map(is_for_full_disks, answers)):
        return ServiceUnavailableError(CLIENT_MESSAGE)
    return OverloadError() if any(map(is_busy, answers)) else ServiceUnavailableError()
