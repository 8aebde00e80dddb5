"""Asks whether a request was done under its token, where the steps of a transaction would not find that out.

A router asks before it refuses a request by itself, because the tables may have changed since the request was done.
It also asks the cluster that a table has just left. The question is a TRY, which changes nothing.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import Final, TypeAlias

from datamodel.errors import (
    DynamoDBError,
    IdempotentParameterMismatchError,
    InternalServerError,
    ServiceUnavailableError,
    TransactionInProgressError,
    error_for_code,
)
from proto.wire.messages import CHECK, Action, Answer, Refused, Write, Written
from proto.wire.transaction_messages import REPEATED, TRY, TransactionAt, TransactionStep
from router.context import Services
from router.routing.clusters import Cluster
from router.routing.failures import not_executed
from router.routing.partition_map import TableEntry
from router.routing.token_partitions import TokenPartitions, token_action
from router.transactions.partition_requests import ask_partition
from router.transactions.write_parts import Repeated, TransactionIdentity
from runtime.cluster.timeline import Cause, Timeline, timed

BOTH_CLUSTERS_S: Final = 1200.0
"""How long after a conversion the other cluster is asked too: a token's ten minutes, and ten for wrong clocks."""
OPEN_PAUSE_S: Final = 0.1
"""The pause before a primary partition is asked again whose participants have not all done their parts."""

Finding: TypeAlias = Repeated | DynamoDBError | None
"""The request was done; or it must get this error; or (None) everybody has answered, and nobody knows its token."""

_ABOUT_THE_TOKEN: Final = (
    IdempotentParameterMismatchError.code,
    InternalServerError.code,
    TransactionInProgressError.code,
)


def recent_conversion_ms(services: Services, entries: Iterable[TableEntry]) -> int:
    """Return when the last of these tables moved between this region's cluster and the stretch cluster.

    It is 0 if none did within `BOTH_CLUSTERS_S`.
    """
    now_ms = int(services.wall_clock() * 1000)
    latest = 0
    for entry in entries:
        table = entry.description
        # A table is strong from the commit point in the stretch cluster. The region's row gets the time later.
        is_ahead = entry.cluster is not services.regional and not table.is_remote
        latest = max(latest, now_ms if is_ahead else table.converted_ms or 0)
    return latest if now_ms - latest < BOTH_CLUSTERS_S * 1000 else 0


class TokenLookup:
    """One lookup of a token. It asks token partitions first, and then primaries.

    A primary knows the tokens that were stored before there were token partitions. It also knows whether all parts
    of the transaction are done, and only then may the client hear of a success.
    """

    def __init__(
        self,
        services: Services,
        identity: TransactionIdentity,
        deadline: float,
        timeline: Timeline,
        then: Callable[[Finding], None],
    ) -> None:
        """Create the lookup, which calls `then` once. Call `start` next."""
        self._services = services
        self._identity = identity
        self._deadline = deadline
        self._timeline = timeline
        self._then = then
        self._primaries: Sequence[tuple[TableEntry, bytes]] = ()
        self._left = 0
        self._finding: Finding = None

    def start(
        self,
        clusters: Collection[Cluster],
        primaries: Sequence[tuple[TableEntry, bytes]] = (),
        converted_ms: int = 0,
    ) -> None:
        """Ask.

        Args:
            clusters: The clusters whose token partitions are asked; at least one.
            primaries: The keys that may have been the transaction's smallest, with their tables.
            converted_ms: If only tokens from before a conversion matter, its time. A cluster that has been found
                without a table of tokens since then is not searched again.
        """
        self._primaries, self._left = primaries, len(clusters)
        for cluster in clusters:
            tokens = self._services.token_partitions[cluster]
            ask = partial(self._ask_token_partition, tokens, converted_ms)
            if tokens.entry is not None or 0 < converted_ms <= tokens.searched_after_ms:
                ask(True)
            else:
                tokens.search(timed(self._timeline, Cause.CATALOG, self._services.now, ask))

    def _ask_token_partition(
        self, tokens: TokenPartitions, converted_ms: int, is_current: bool
    ) -> None:
        if tokens.entry is not None:
            self._ask(tokens.entry, token_action(tokens.entry, self._identity.token))
        elif is_current:
            tokens.searched_after_ms = max(tokens.searched_after_ms, converted_ms)
            self._take(None)
        else:
            self._take(ServiceUnavailableError())

    def _ask(self, entry: TableEntry, action: Action) -> None:
        token, digest = self._identity
        step = TransactionStep(TRY, primary=action.key, token=token, digest=digest)

        def make(number: int, group: int) -> Write:
            left_ms = max(int((self._deadline - self._services.now()) * 1000), 1)
            # A partition whose index is behind answers only repeated writes.
            return Write(
                number,
                group,
                b"",
                [action],
                left_ms,
                entry.local_indexes,
                step=step,
                is_repeated=True,
            )

        done = partial(self._answered, action)
        ask_partition(
            self._services, entry, [action.key], make, done, self._deadline, self._timeline
        )

    def _answered(
        self, action: Action, entry: TableEntry, _group: int, answer: Answer | None
    ) -> None:
        services = self._services
        match answer:
            case TransactionAt(participants=[]) if answer.outcome == REPEATED:
                self._take(Repeated())
            case TransactionAt() if services.now() + OPEN_PAUSE_S < self._deadline:
                services.client.call_later(OPEN_PAUSE_S, partial(self._ask, entry, action))
            case Refused() if answer.code in _ABOUT_THE_TOKEN:
                self._take(error_for_code(answer.code, answer.message))
            case Written() | Refused(code="TransactionConflictException") | None:
                # A partition looks for the token before the item. For one that is gone, the token partition speaks.
                self._take(None)
            case _:
                self._take(not_executed(answer))

    def _take(self, finding: Finding) -> None:
        """Count one answer. An error outweighs a success, which may not be visible yet."""
        if finding is not None and not isinstance(self._finding, DynamoDBError):
            self._finding = finding
        self._left -= 1
        if self._left:
            return
        primaries, self._primaries = self._primaries, ()
        if not primaries or isinstance(self._finding, DynamoDBError):
            self._then(self._finding)
            return
        self._left = len(primaries)
        for entry, key in primaries:
            self._ask(entry, Action(CHECK, key, b"{}"))
