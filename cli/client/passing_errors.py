"""Which of DynamoDB's errors pass, and what ends them. Pure. All commands ask here.

One code can stand for a passing cause and for a lasting one, so the start of the message counts too. The texts and
times are those that the authors of an AWS controller recorded in 2026 (DDB-TABLE-442 to 445, DDB-BACKUP-002).
"""

from enum import Enum, auto
from fnmatch import fnmatchcase
from typing import Final, NamedTuple


class Cause(Enum):
    """Why a request was refused, as far as that decides about another attempt."""

    THROTTLING = auto()
    MOMENTARY = auto()  # ends by itself within seconds, and no description shows it
    TABLE_BUSY = auto()  # another change must end first, after which the request may no longer fit
    TIME_TO_LIVE_PAUSE = auto()  # ends within `TIME_TO_LIVE_PAUSE_S`, and no call shows when
    OLD_SIGNATURE = auto()  # passes unless the caller's clock is wrong
    LASTING = auto()


TIME_TO_LIVE_PAUSE_S: Final = 3600.0
"""For how long AWS may refuse to change a table's time to live again, by its manual. 31 minutes were measured."""
RETRIED: Final = frozenset((Cause.THROTTLING, Cause.MOMENTARY))
"""The causes after which any request is simply sent again."""


class _Row(NamedTuple):
    """An error. An empty operation stands for any, and a `*` in the message's start for any words."""

    operation: str
    code: str
    start: str
    cause: Cause


_LIMIT: Final = "LimitExceededException"
_IN_USE: Final = "ResourceInUseException"
_INVALID: Final = "ValidationException"
_EXCEEDED: Final = "Subscriber limit exceeded: "
_STILL_IN_USE: Final = "Attempt to change a resource which is still in use: "
_TRANSACTION: Final = "TransactWriteItems"

# fmt: off
_ERRORS: Final = tuple(_Row(*each) for each in (
    ("", "ProvisionedThroughputExceededException", "", Cause.THROTTLING),
    ("", "RequestLimitExceeded", "", Cause.THROTTLING),
    # Also for 15 seconds after a change of a policy or of deletion protection.
    ("", "ThrottlingException", "", Cause.THROTTLING),
    ("", "ReplicatedWriteConflictException", "", Cause.MOMENTARY),
    ("", "TransactionConflictException", "", Cause.MOMENTARY),
    ("", "InvalidSignatureException", "Signature expired", Cause.OLD_SIGNATURE),

    # The reasons of a cancelled transaction.
    (_TRANSACTION, "ProvisionedThroughputExceeded", "", Cause.THROTTLING),
    (_TRANSACTION, "ThrottlingError", "", Cause.THROTTLING),
    (_TRANSACTION, "TransactionConflict", "", Cause.MOMENTARY),

    # A Quorate without a backup store has this code too, with another text.
    ("", "ContinuousBackupsUnavailableException", "Backups are being enabled", Cause.MOMENTARY),

    ("", _LIMIT, f"{_EXCEEDED}Table tags are being updated", Cause.MOMENTARY),
    ("", _LIMIT, f"{_EXCEEDED}Only 1 online index", Cause.TABLE_BUSY),
    ("", _LIMIT, f"{_EXCEEDED}Only ", Cause.MOMENTARY),  # so many tables or jobs at once
    ("", _LIMIT, "* simultaneously", Cause.MOMENTARY),
    ("", _LIMIT, "Too many operations", Cause.MOMENTARY),
    ("", _LIMIT, "Rate exceeded", Cause.MOMENTARY),
    ("", _LIMIT, "The rate of", Cause.MOMENTARY),
    # The other limits of these operations are quotas, or last for an hour at least.
    ("CreateTable", _LIMIT, "", Cause.LASTING),
    ("UpdateTable", _LIMIT, "", Cause.LASTING),
    ("", _LIMIT, _EXCEEDED, Cause.LASTING),
    ("", _LIMIT, "There is a limit of", Cause.LASTING),
    ("", _LIMIT, "", Cause.MOMENTARY),  # streams throttle with this code

    ("CreateTable", _IN_USE, "", Cause.LASTING),  # the name is taken
    ("", _IN_USE, "Table already exists", Cause.LASTING),
    ("", _IN_USE, "Global table with name", Cause.LASTING),
    ("", _IN_USE, f"{_STILL_IN_USE}Table tags are being updated", Cause.MOMENTARY),
    ("", _IN_USE, f"{_STILL_IN_USE}* is pending previous resource-based policy", Cause.MOMENTARY),
    ("", _IN_USE, f"{_STILL_IN_USE}Table: * has a pending resource-based policy", Cause.MOMENTARY),
    ("", _IN_USE, "", Cause.TABLE_BUSY),

    ("UpdateTimeToLive", _INVALID, "Time to live has been modified multiple", Cause.TIME_TO_LIVE_PAUSE),
    ("DescribeTimeToLive", _INVALID, "Cannot describe time to live while table is in CREATING", Cause.TABLE_BUSY),
    ("UpdateContributorInsights", _INVALID, "Table or Index is not in a valid state", Cause.TABLE_BUSY),
    ("", _INVALID, "Operation cannot be performed while replica server-side", Cause.TABLE_BUSY),
    ("", _INVALID, "Create/Update/Delete of replica is not allowed while", Cause.TABLE_BUSY),
))
"""The first row that fits decides. An error without a row lasts."""
# fmt: on


def cause_of(operation: str, code: str, message: str = "", status: int = 400) -> Cause:
    """Return the cause of an error, or of a cancelled transaction's reason."""
    for row in _ERRORS:
        is_its_code = row.code == code and row.operation in ("", operation)
        if is_its_code and fnmatchcase(message, f"{row.start}*"):
            return row.cause
    if status == 429:
        return Cause.THROTTLING
    return Cause.MOMENTARY if status_passes(status) else Cause.LASTING


def is_failure(status: int) -> bool:
    """Whether a server or a proxy has failed or timed out. The request may have been passed on all the same."""
    return status >= 500 or status == 408


def status_passes(status: int) -> bool:
    """Whether an HTTP status alone shows that a later attempt may succeed."""
    return status == 429 or (is_failure(status) and status != 501)
