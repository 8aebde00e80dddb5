"""The requests of a cluster client that have no final answer, by the ids of their attempts."""

from collections.abc import Callable, Iterator
from typing import Final

from msgspec.structs import replace

from proto.wire.messages import Answer, Write, Written
from proto.wire.overload import ends_transaction
from runtime.cluster.groups import GroupRequest, NodeLink
from runtime.cluster.pending_request import PendingRequest
from runtime.cluster.routing.group_map import CATALOG_GROUP


def is_essential(request: GroupRequest) -> bool:
    """Whether a request is exempt from the client's limits: it is for the catalog, or ends a transaction."""
    return request.group == CATALOG_GROUP or ends_transaction(request)


def with_time_left(request: GroupRequest, left_s: float) -> GroupRequest:
    """Return the request with this `timeout_ms`, if its kind has one. That is never 0, which means no deadline."""
    if not hasattr(request, "timeout_ms"):
        return request
    return replace(request, timeout_ms=max(int(left_s * 1000), 1))


class InFlight:
    """Keeps the ids of earlier attempts, whose answers may still come, apart from the count of requests.

    Attributes:
        calls: Each request under the id of its current attempt, and under its `old_ids`. On its fast path, the
            client itself adds and removes requests that need one attempt.
    """

    def __init__(self) -> None:
        self.calls: Final[dict[int, PendingRequest]] = {}
        self._old_ids = 0

    @property
    def requests(self) -> int:
        """The number of requests, however many attempts each has had."""
        return len(self.calls) - self._old_ids

    def attempts_at(self, node: NodeLink) -> Callable[[], Iterator[PendingRequest]]:
        """Return a function that yields the requests which still wait for an attempt that the node has now."""
        attempt_ids = [call.request.id for call in self.calls.values() if call.node is node]

        def unanswered() -> Iterator[PendingRequest]:
            for attempt_id in attempt_ids:
                call = self.calls.get(attempt_id)
                if call is not None and call.request.id == attempt_id and call.node is node:
                    yield call

        return unanswered

    def renew(self, call: PendingRequest, attempt_id: int) -> None:
        """Give a request the id of its next attempt."""
        if call.old_ids is None:
            call.old_ids = []
        call.old_ids.append(call.request.id)
        self._old_ids += 1
        request = replace(call.request, id=attempt_id)
        if call.uncertain and isinstance(request, Write):
            request = replace(request, is_repeated=True)
        call.request = request
        self.calls[attempt_id] = call

    def accept(self, call: PendingRequest, answer: Answer) -> bool:
        """Whether a final answer to a request with several attempts ends it. If so, the request is forgotten."""
        if answer.id != call.request.id:
            # Probe: an abandoned attempt is answered before its successor.
            self.forget_attempt(call, answer.id)
            if isinstance(call.request, Write) and (
                not isinstance(answer, Written) or answer.is_idle
            ):
                return False  # the attempt after it may do something
        self.forget(call)
        return True

    def forget_attempt(self, call: PendingRequest, attempt_id: int) -> None:
        """Forget an earlier attempt that has been answered."""
        assert call.old_ids is not None
        call.old_ids.remove(attempt_id)
        self.calls.pop(attempt_id, None)
        self._old_ids -= 1

    def forget(self, call: PendingRequest) -> None:
        """Forget a request with all its attempts."""
        self.calls.pop(call.request.id, None)
        while call.old_ids:
            self.calls.pop(call.old_ids.pop(), None)
            self._old_ids -= 1
