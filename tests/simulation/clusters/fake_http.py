"""An `HttpClient` without sockets, whose servers answer, delay, refuse and drop calls as a script says.

tests/unit/runtime/test_http_client.py holds it to the same contract as the real client.
"""

import asyncio
from collections import deque
from dataclasses import dataclass, field, replace

from runtime.http.client import AnswerTooLarge, HttpRequest, HttpResponse, HungUp


@dataclass(frozen=True)
class Step:
    """What a server does with one request. Without a `response` it hangs up."""

    response: HttpResponse | None = None
    delay_s: float = 0.0


OK = Step(HttpResponse(200))
HANG_UP = Step()
NEVER = Step(delay_s=1e9)


@dataclass
class FakeServer:
    """Follows `script` step by step, and then answers `OK`. While it is down, connections are refused."""

    script: deque[Step] = field(default_factory=deque)
    requests: list[HttpRequest] = field(default_factory=list)
    is_up: bool = True

    def next_step(self) -> Step:
        return self.script.popleft() if self.script else OK


class FakeHttpClient:
    """One process's client. `servers` are by host and port; any other address refuses."""

    def __init__(self, servers: dict[tuple[str, int], FakeServer]) -> None:
        self._servers = servers
        self._closed = asyncio.Event()

    async def send(self, request: HttpRequest) -> HttpResponse:
        server = self._servers.get(request.address()[1:])
        if server is None or not server.is_up:
            raise ConnectionRefusedError
        server.requests.append(request)
        step = server.next_step()
        async with asyncio.timeout(request.timeout_s):
            is_closed = await self._is_closed_within(step.delay_s)
        if is_closed or step.response is None:
            raise HungUp
        if step.response.is_success and not request.reads_success_body:
            return replace(step.response, body=b"")
        if len(step.response.body) > request.answer_bytes_max:
            failure = AnswerTooLarge()
            body = step.response.body[: request.answer_bytes_max]
            failure.partial = replace(step.response, body=body)
            raise failure
        return step.response

    def close(self) -> None:
        self._closed.set()
        self._closed = asyncio.Event()

    async def _is_closed_within(self, delay_s: float) -> bool:
        try:
            async with asyncio.timeout(delay_s):
                return await self._closed.wait()
        except TimeoutError:
            return False
