"""The stretch cluster's client as requests use it: it keeps that cluster's partitions apart in their timelines."""

from typing import Any, cast

from proto.wire.messages import Answer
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
        self._client.call(request, on_answer, deadline, leader, _nested_in(timeline))

    def call_wrapped(self, call: WrappedRequest) -> None:
        """Send a traced request like `ClusterClient.call_wrapped`."""
        call.timeline = _nested_in(call.timeline)
        self._client.call_wrapped(call)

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


def _nested_in(timeline: Timeline | None) -> Timeline | None:
    if timeline is None:
        return None
    nested: Timeline = []
    timeline.append(nested)
    return nested
