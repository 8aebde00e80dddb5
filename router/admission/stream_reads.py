"""Admission for reads of streams. They are a flow for each table, which GetRecords and the watches share.

An iterator tells its table only once the handler has found and authorised its stream, and a watch's read belongs to
no single call. So these reads take their turn where they begin, and not in the dispatcher.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Final

from datamodel.errors import DynamoDBError
from proto.wire.feed_messages import FeedPage
from router.admission.flows import Admission, Flow
from router.admission.targets import READ_STREAM, StreamRead
from router.request_context import RequestContext
from runtime.history.tallies import Involved, Tally

READ_UNIT_BYTES: Final = 4 << 10
QUEUED_BYTES: Final = 256
"""What a waiting read counts for: about the body of a GetRecords."""


class _Turn:
    """A read as `Admission` sees it. `admitted` gets None when it may begin, or else its error."""

    def __init__(self, read: StreamRead, context: RequestContext, waits_until: float) -> None:
        self.request: Any = read
        self.context = context
        self.waits_until = waits_until
        self.tally: Tally | Involved | None = None
        self.flow: Flow | None = None
        self.admitted: asyncio.Future[DynamoDBError | None] = asyncio.Future()

    def resume(self) -> None:
        """Do nothing, since the reader sets its deadline when it begins."""

    def begin(self) -> None:
        if not self.admitted.cancelled():
            self.admitted.set_result(None)
        elif self.flow is not None:
            self.flow.leave(self, None)

    def fail(self, error: DynamoDBError) -> None:
        if not self.admitted.cancelled():
            self.admitted.set_result(error)


def units_of(page: FeedPage) -> float:
    """Return the cost of a page, as if a strong Query had read its images."""
    size = sum(len(each.old or b"") + len(each.new or b"") for each in page.records)
    return 1 + size / READ_UNIT_BYTES


@asynccontextmanager
async def admitted(
    admission: Admission | None,
    read: StreamRead,
    context: RequestContext,
    waits_until: float,
    now: Callable[[], float],
) -> AsyncIterator[None]:
    """Hold a place in the window of a table's stream. The reader adds `units_of` its page to `context.read_units`.

    Raises:
        OverloadError: The read was refused, at `waits_until` at the latest.
    """
    turn = _Turn(read, context, waits_until)
    answered = None
    try:
        if admission and (flow := admission.enter(READ_STREAM, turn, QUEUED_BYTES)):
            admission.wait(flow, turn, QUEUED_BYTES, turn.begin)
            if error := await turn.admitted:
                raise error
        try:
            yield
        except DynamoDBError:
            answered = now()  # a time-out measures the load too
            raise
        answered = now()
    finally:
        if turn.flow is not None:
            turn.flow.leave(turn, answered)
