"""The stretch cluster's client as requests use it.

In a region that is cut off, writes and strong reads end early (`runtime.cluster.routing.cut_off`), and all other
reads are answered by the region's own replica.
"""

from functools import partial
from typing import Any, cast

from msgspec.structs import replace

from proto.wire.messages import Answer, Page, Query, Unavailable
from runtime.cluster.client import ClusterClient
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.cluster.pending_request import WrappedRequest
from runtime.cluster.timeline import Timeline


class StretchClient:
    """Stands in for a `ClusterClient`, to which it leaves everything else.

    A timeline names partitions by number, and one batch may ask partitions of the same number in both clusters. So
    each request to the stretch cluster gets a timeline of its own, nested in that of the client's request.
    """

    def __init__(self, client: ClusterClient) -> None:
        self._client = client
        self._watch = client.watch_for_cut_off()
        self.next_id = client.next_id

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, name)

    def call(
        self,
        request: GroupRequest,
        on_answer: OnAnswer,
        deadline: float,
        leader: bool = True,
        timeline: Timeline | None = None,
    ) -> None:
        """Send a request like `ClusterClient.call`."""
        timeline = _nested_in(timeline)
        if leader:
            on_answer = self._with_fallback(request, on_answer, deadline, timeline)
        self._client.call(request, on_answer, deadline, leader, timeline)

    def call_wrapped(self, call: WrappedRequest) -> None:
        """Send a traced request like `ClusterClient.call_wrapped`."""
        call.timeline = _nested_in(call.timeline)
        if call.leader:
            call.on_answer = self._with_fallback(
                call.request, call.on_answer, call.deadline, call.timeline
            )
        self._client.call_wrapped(call)

    def _with_fallback(
        self, request: GroupRequest, on_answer: OnAnswer, deadline: float, timeline: Timeline | None
    ) -> OnAnswer:
        """Return the callback for a request to a leader. An eventual read does without it during a cut.

        Reads of global indexes prefer the leader because it is the first to have this router's writes, and vector
        searches because it shares them out.
        """
        if type(request) is not Query or request.strong:
            return on_answer

        def answered(answer: Answer) -> None:
            if not (isinstance(answer, Unavailable) and self._watch.is_cut_off):
                on_answer(answer)
                return
            nearest = request.nearest and replace(request.nearest, is_relayed=True)
            nearby = replace(request, id=self.next_id(), sources=[], nearest=nearest)
            then = partial(_as_stale, on_answer) if request.sources else on_answer
            self._client.call(nearby, then, deadline, False, timeline)

        return answered

    async def request(
        self,
        request: GroupRequest,
        timeout_s: float,
        leader: bool = True,
        timeline: Timeline | None = None,
    ) -> Answer:
        """Send a request like `ClusterClient.request`."""
        return await self._client.request(request, timeout_s, leader, _nested_in(timeline))


def for_requests(client: ClusterClient) -> ClusterClient:
    """Return the stand-in for the stretch cluster's client."""
    return cast("ClusterClient", StretchClient(client))


def _as_stale(on_answer: OnAnswer, answer: Answer) -> None:
    """Pass on an answer that may lack the writes for which the read has asked."""
    on_answer(replace(answer, is_stale=True) if isinstance(answer, Page) else answer)


def _nested_in(timeline: Timeline | None) -> Timeline | None:
    if timeline is None:
        return None
    nested: Timeline = []
    timeline.append(nested)
    return nested
