"""Requests of a transaction to single partitions, which are found by a key and asked again when they have moved."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeAlias

from catalog.tables.system_tables import TOKENS_TABLE
from datamodel.errors import DynamoDBError, ServiceUnavailableError
from proto.wire.messages import Answer, OutcomeUnknown, Unavailable, WrongPartition
from router.context import Services
from router.routing.failures import is_deleted
from router.routing.partition_map import OnTable, TableEntry
from runtime.cluster.groups import GroupRequest
from runtime.cluster.timeline import Cause, Timeline, timed

OnPartition: TypeAlias = Callable[[TableEntry, int, Answer | None], None]


def refresh(services: Services, stale: TableEntry, then: OnTable) -> None:
    """Fetch a table anew as `PartitionMap.refresh` does. It may be a table of tokens, which that map lacks."""
    if stale.name != TOKENS_TABLE:
        services.tables.refresh(stale, then)
        return
    tokens = services.token_partitions[stale.cluster]
    if tokens.entry is None or tokens.entry is stale:
        tokens.search(lambda _: then(tokens.entry or ServiceUnavailableError()))
    else:
        then(tokens.entry)


def ask_partition(
    services: Services,
    entry: TableEntry,
    keys: Sequence[bytes],
    make: Callable[[int, int], GroupRequest],
    done: OnPartition,
    deadline: float,
    timeline: Timeline,
    *,
    is_out: bool = False,
) -> None:
    """Send a request to the leader of the partition that now owns some keys.

    If the keys are in several partitions by now, the answer is the `WrongPartition` that revealed it, and the
    caller asks for each key anew.

    A node that answers that a partition is not there may have been asked second: the first one may have executed
    the request, and then died. From then on it is not certain that nothing was done, so `OutcomeUnknown` takes the
    place of `Unavailable`.

    Args:
        services: The router's services.
        entry: The table, as known.
        keys: Keyspace keys.
        make: Makes the request from its id and its group.
        done: Takes the table and group that answered, and the answer; None: the partitions are gone, because
            the table was deleted or converted. A conversion lets their transactions end first.
        deadline: The deadline for all attempts.
        timeline: That of the client's request.
        is_out: Whether an earlier request may have reached the partition.
    """
    group = entry.group_of(keys[0])

    def answered(answer: Answer) -> None:
        if isinstance(answer, WrongPartition) and services.now() < deadline:
            then = timed(timeline, Cause.CATALOG, services.now, partial(refreshed, answer))
            refresh(services, entry, then)
        elif isinstance(answer, WrongPartition):
            done(entry, group, OutcomeUnknown(answer.id, "the partition has moved"))
        elif isinstance(answer, Unavailable) and is_out:
            done(entry, group, OutcomeUnknown(answer.id, answer.reason))
        else:
            done(entry, group, answer)

    def refreshed(answer: WrongPartition, found: TableEntry | DynamoDBError) -> None:
        if isinstance(found, TableEntry) and found.keyspace == entry.keyspace:
            if len({found.group_of(key) for key in keys}) > 1:
                done(found, group, answer)
            else:
                ask_partition(services, found, keys, make, done, deadline, timeline, is_out=True)
        elif is_deleted(entry, found) or (
            isinstance(found, TableEntry) and found.has_moved_from(entry)
        ):
            done(entry, group, None)
        else:
            # The catalog does not answer, or the table has left this region. Its partitions may still have intents,
            # so the primary partition must not be told to forget its decision.
            done(entry, group, OutcomeUnknown(0, "the partition cannot be found"))

    client = services.clients[entry.cluster]
    client.call(make(client.next_id(), group), answered, deadline, True, timeline)
