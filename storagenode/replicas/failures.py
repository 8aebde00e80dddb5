"""What an exception under a request means: damage takes the replica out of service, and nothing else does.

A request that meets a locked record is refused for now. Any other exception is a bug that the request has met. It
would meet that on every replica, so its answer is final: a `Refused` that routers of every release pass on as
`InternalServerError`.
"""

import logging
from typing import Final, Protocol

from datamodel.errors import Corruption, InternalServerError
from datamodel.items.stored_items import LockedRecord
from proto.wire.messages import Answer, Refused, Request
from storagenode.engines.engine import EngineFailure
from storagenode.replicas.status import ReplicaStatus

log = logging.getLogger(__name__)

DAMAGE: Final = (Corruption, EngineFailure)
"""The exceptions that say something about stored bytes."""
UNREADABLE: Final = (*DAMAGE, LockedRecord)
"""The exceptions with which a read of a table's records can fail. Only `DAMAGE` is a reason for `Replica.fail`."""


class Failing(Protocol):
    """The replica at which a request has failed."""

    status: ReplicaStatus

    def fail(self, reason: str | Exception) -> None:
        """Take the replica out of service."""


class RequestFailures:
    """Logs and counts the requests of one node that have met a bug.

    Attributes:
        count: Such requests since the start of the process.
    """

    def __init__(self) -> None:
        self.count = 0

    def note(self, request: object, error: Exception) -> None:
        """Log and count a failure. The request's content stays out of the log."""
        self.count += 1
        extra = {"kind": type(request).__name__, "group": getattr(request, "group", "")}
        log.error("request handler failed", exc_info=error, extra=extra)

    def answer(self, replica: Failing, request: Request, error: Exception) -> Answer:
        """Deal with the exception that has ended a request, and return the request's answer."""
        if isinstance(error, DAMAGE):
            replica.fail(error)
        if isinstance(error, UNREADABLE):
            return replica.status.refusal(request.id)
        self.note(request, error)
        return Refused(request.id, InternalServerError.code, "")
