"""What the coordinator of writes takes and returns, and how it sorts actions by partition. Pure."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeAlias

from datamodel.errors import DynamoDBError, ValidationError
from proto.wire.large_actions import STEP_BYTES, json_bytes
from proto.wire.messages import Action, ActionResult, Answer, Reason, Written
from router.routing.partition_map import TableEntry

SAME_ITEM_TWICE: Final = "Transaction request cannot include multiple operations on one item"
ID_SIZE: Final = 16
SHORT_CODES: Final = {
    "ConditionalCheckFailedException": "ConditionalCheckFailed",
    "ItemCollectionSizeLimitExceededException": "ItemCollectionSizeLimitExceeded",
    "ProvisionedThroughputExceededException": "ProvisionedThroughputExceeded",
    "ThrottlingException": "ThrottlingError",
    "TransactionConflictException": "TransactionConflict",
    "ValidationException": "ValidationError",
}


class TransactionIdentity(NamedTuple):
    """Names a request that comes again: the client's token (or nothing), and a digest of the request."""

    token: bytes = b""
    digest: bytes = bytes(ID_SIZE)


class Unfit(Exception):
    """An action that cannot be done in its table, which cancels the transaction."""

    def __init__(self, error: DynamoDBError) -> None:
        super().__init__(error.message)
        self.reason = Reason(SHORT_CODES.get(error.code, error.code), error.message)


class RequestFault(ValidationError):
    """A fault of an action that refuses the whole request, unless an earlier action has cancelled it."""


@dataclass(slots=True)
class TableAction:
    """One action.

    Attributes:
        entry: Its table, as known.
        make: Checks it against a table and makes it; called again when partitions have moved. Raises `Unfit`
            for what cancels the transaction, any `DynamoDBError` for what refuses the request.
    """

    entry: TableEntry
    make: Callable[[TableEntry], Action]


@dataclass(slots=True)
class Committed:
    """Everything was done: for each action its table and what it did."""

    entries: list[TableEntry]
    results: list[ActionResult]


@dataclass(frozen=True, slots=True)
class Repeated:
    """The same request was done before under its token, and was not done again."""


@dataclass(frozen=True, slots=True)
class Cancelled:
    """The transaction was cancelled. Each action has a reason, with the codes of CancellationReasons.

    `is_unfit` says that an action does not fit its table, so no partition was asked.
    """

    reasons: list[Reason]
    is_unfit: bool = False


Ending: TypeAlias = Committed | Repeated | Cancelled | DynamoDBError


@dataclass(slots=True)
class Member:
    """A partition, with its actions and their `places` in the request. A token's partition has no places."""

    entry: TableEntry
    group: int
    places: list[int]
    actions: list[Action]
    keys: list[bytes]
    answer: Answer | None = None

    @property
    def intent(self) -> int:
        """The number of its intent; 0 as long as none is known."""
        return self.answer.position if isinstance(self.answer, Written) else 0

    @property
    def timestamp(self) -> int:
        """The time of its intent or its decision; 0 as long as none is known."""
        return self.answer.timestamp if isinstance(self.answer, Written) else 0


def is_large(members: Sequence[Member]) -> bool:
    """Return whether the actions of these partitions are too much JSON for one log entry."""
    return sum(json_bytes(action) for each in members for action in each.actions) > STEP_BYTES


def with_small_primary(members: Sequence[Member]) -> list[Member]:
    """Leave the primary only the action of its smallest key. Its partition takes part again with the others.

    The decision is one log entry, but a participant may commit in as many as it needs.
    """
    primary, *others = members
    if len(primary.keys) == 1:
        return list(members)
    rest = Member(
        primary.entry, primary.group, primary.places[:], primary.actions[:], primary.keys[:]
    )
    at = rest.keys.index(min(rest.keys))
    taken = [rest.places.pop(at)], [rest.actions.pop(at)], [rest.keys.pop(at)]
    return [Member(primary.entry, primary.group, *taken), *others, rest]


def gather(parts: Sequence[TableAction]) -> list[Member] | Cancelled:
    """Return the actions by partition: the primary first, then from the last one down, the order of locking.

    Raises:
        DynamoDBError: What the client asks for does not fit its tables.
    """
    members: dict[int, Member] = {}
    keys: set[bytes] = set()
    unfit: dict[int, Reason] = {}
    for place, part in enumerate(parts):
        try:
            action = part.make(part.entry)
        except Unfit as error:
            unfit[place] = error.reason
            continue
        except RequestFault:
            if not unfit:
                raise
            continue
        key = action.key
        keys.add(key)
        group = part.entry.group_of(key)
        member = members.get(group)
        if member is None:
            members[group] = Member(part.entry, group, [place], [action], [key])
        else:
            member.places.append(place)
            member.actions.append(action)
            member.keys.append(key)
    if unfit:
        none = Reason("None")
        return Cancelled([unfit.get(n, none) for n in range(len(parts))], is_unfit=True)
    if len(keys) < len(parts):
        raise ValidationError(SAME_ITEM_TWICE)
    if len(members) == 1:
        return list(members.values())
    # Partitions do not overlap, so any of their keys gives their order.
    primary, *others = sorted(members.values(), key=lambda member: member.keys[0])
    return [primary, *reversed(others)]
