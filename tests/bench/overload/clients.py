"""Clients that behave as SDKs do, for a small part of their CPU: they sign, time out, reconnect and back off."""

import asyncio
import hashlib
import hmac
import random
import re
import ssl
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from tests.bench.overload.workloads import Request, unprocessed

BACKOFF_BASE_S = 0.05
BACKOFF_S_MAX = 20.0
PROMPT_S = 1.0
"""A call is prompt if it succeeds within this time of its arrival."""
KEPT_WRITES_MAX = 3000
"""The number of refused writes, and of acknowledged ones, that are kept for the check. Older ones are forgotten."""
TICK_S = 0.002
CATCH_UP_S_MAX = 0.1
"""Arrivals that the generator missed by more are not made. Their burst would make it later still."""
_RECORD_BYTES = 16_384
_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)
_ERROR = re.compile(rb'"__type": ?"[^"#]*#(\w+)')
_SIGNED = "content-type;host;x-amz-date;x-amz-target"
_LIMITS = ("ProvisionedThroughputExceededException", "RequestLimitExceeded")


class Patience(NamedTuple):
    """How long a client waits for each attempt, connecting included, and how many attempts it makes."""

    timeout_s: float
    attempts: int


CLIENTS = {"patient": Patience(30, 10), "hasty": Patience(1, 3)}


class Endpoint(NamedTuple):
    """A router's URL, and what a client needs to be served there."""

    url: str
    authority_file: str
    region: str
    access_key: str
    secret_key: str


_hash_of_shared = lru_cache(hashlib.sha256)


@lru_cache(maxsize=2)
def _signing(endpoint: Endpoint, second: int) -> tuple[str, str, str, bytes]:
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(second))
    scope = f"{stamp[:8]}/{endpoint.region}/dynamodb/aws4_request"
    key = f"AWS4{endpoint.secret_key}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return urlsplit(endpoint.url).netloc, stamp, scope, key


def signed(endpoint: Endpoint, request: Request, attempt: int = 1) -> bytes:
    """Return the request as it is sent. Signing in advance would not do: a signature lasts five minutes."""
    host, stamp, scope, key = _signing(endpoint, int(time.time()))
    text = request.text.encode()
    body_hash = _hash_of_shared(request.shared).copy()
    body_hash.update(text)
    headers = (
        f"content-type:application/x-amz-json-1.0\nhost:{host}\nx-amz-date:{stamp}\n"
        f"x-amz-target:DynamoDB_20120810.{request.operation}\n"
    )
    canonical = hashlib.sha256(f"POST\n/\n\n{headers}\n{_SIGNED}\n{body_hash.hexdigest()}".encode())
    to_sign = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{canonical.hexdigest()}".encode()
    head = (
        f"POST / HTTP/1.1\n{headers}"
        f"Authorization: AWS4-HMAC-SHA256 Credential={endpoint.access_key}/{scope}, "
        f"SignedHeaders={_SIGNED}, Signature={hmac.digest(key, to_sign, 'sha256').hex()}\n"
        f"amz-sdk-request: attempt={attempt}\n"
        f"Content-Length: {len(request.shared) + len(text)}\n\n"
    )
    return b"".join((head.replace("\n", "\r\n").encode(), request.shared, text))


def outcome_of(status: int, body: bytes) -> str:
    """Return `ok`, `refused` for throttling, `limit` for a table's own limit, or else the error's name."""
    if status == 200:
        return "ok"
    code = found[1].decode() if (found := _ERROR.search(body)) else f"HTTP {status}"
    if code == "ThrottlingException" or b'"ThrottlingError"' in body:
        return "refused"
    return "limit" if code in _LIMITS else code


class _Connection(asyncio.Protocol):
    """An HTTPS connection with at most one request under way.

    It drives TLS itself. The loop's own TLS takes a large buffer for each connection, and logs a traceback when a
    handshake is abandoned at its end. With thousands of reconnects, the generator would collapse first.
    """

    def __init__(self, context: ssl.SSLContext, host: str) -> None:
        self.is_open = True
        self.is_established = False
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._unsent: Callable[[], bytes] | None = None
        self._received = b""
        self._answer: asyncio.Future[tuple[int, bytes]] | None = None

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def ask(self, request: Callable[[], bytes]) -> "asyncio.Future[tuple[int, bytes]]":
        """Send what `request` returns, once the handshake is done. The future gets status and body."""
        if self.transport.is_closing():
            raise ConnectionResetError
        self._answer = asyncio.get_running_loop().create_future()
        self._unsent = request
        self._advance()
        return self._answer

    def data_received(self, data: bytes) -> None:
        self._incoming.write(data)
        if self._answer is None or self._answer.done():
            return
        self._advance()
        head, is_complete, body = self._received.partition(b"\r\n\r\n")
        if is_complete and len(body) >= int(_LENGTH.search(head)[1]):
            self._received = b""
            self.is_open = b"Connection: close" not in head
            self._answer.set_result((int(head[9:12]), body))

    def _advance(self) -> None:
        try:
            if not self.is_established:
                self._tls.do_handshake()
                self.is_established = True
            if self._unsent is not None:
                self._tls.write(self._unsent())
                self._unsent = None
            while self._incoming.pending and (data := self._tls.read(_RECORD_BYTES)):
                self._received += data
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:
            self.transport.abort()
            return
        if self._outgoing.pending:
            self.transport.write(self._outgoing.read())

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_open = False
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(ConnectionResetError())


@dataclass
class Tally:
    """What happened in a period. A call or an attempt counts in the period in which it ends.

    Attributes:
        begun: Calls that began.
        late_s: The longest time by which the generator was behind with an arrival.
        successes, failures: The seconds that each call took, from its arrival.
        attempts: By outcome.
    """

    since: float = field(default_factory=time.monotonic)
    begun: int = 0
    late_s: float = 0.0
    connects: int = 0
    successes: list[float] = field(default_factory=list)
    failures: list[float] = field(default_factory=list)
    attempts: Counter[str] = field(default_factory=Counter)


class Clients:
    """Any number of callers with one pool of connections, which grows whenever none is free.

    Attributes:
        prompt: The arrival times of the prompt calls of this period.
        acknowledged: Table and key of writes that succeeded.
        refused: Those of writes whose call has ended, and whose every attempt was refused.
    """

    def __init__(
        self, endpoint: Endpoint, patience: Patience, calls_max: int = 2000, address: str = ""
    ) -> None:
        self.patience = patience
        self.tally = Tally()
        self.prompt: list[float] = []
        self.acknowledged: deque[tuple[str, str]] = deque(maxlen=KEPT_WRITES_MAX)
        self.refused: deque[tuple[str, str]] = deque(maxlen=KEPT_WRITES_MAX)
        self.calls: set[asyncio.Task[None]] = set()
        self._endpoint = endpoint
        self._calls_max = calls_max
        self._local = (address, 0) if address else None
        self._trust = ssl.create_default_context(cafile=endpoint.authority_file)
        # Some builds of OpenSSL prefer P-384, which costs both sides several times what the usual curves do.
        self._trust.set_ecdh_curve("prime256v1")
        self._free: list[_Connection] = []

    def next_period(self) -> Tally:
        """Begin a new tally, and return the last."""
        last, self.tally, self.prompt = self.tally, Tally(), []
        return last

    async def arrive(self, requests: Iterator[Request], rate: float) -> None:
        """Begin calls at a fixed rate, until cancelled. A call that finds `calls_max` under way is not made."""
        due = time.monotonic()
        while True:
            now = time.monotonic()
            self.tally.late_s = max(self.tally.late_s, now - due)
            due = max(due, now - CATCH_UP_S_MAX)
            while due <= now:
                if len(self.calls) < self._calls_max:
                    self._start(self.call(next(requests), due))
                due += 1 / rate
            await asyncio.sleep(max(TICK_S, due - now))

    def add_workers(self, requests: Iterator[Request], count: int) -> None:
        """Start workers that each make one call after the other, until the requests run out."""

        async def work() -> None:
            for request in requests:
                await self.call(request, time.monotonic())

        for _ in range(count):
            self._start(work())

    async def finish(self) -> None:
        """Wait for the calls under way."""
        await asyncio.gather(*self.calls)

    async def leave(self) -> None:
        """Abandon the calls under way, and close all connections."""
        for task in self.calls:
            task.cancel()
        await asyncio.gather(*self.calls, return_exceptions=True)
        while self._free:
            self._free.pop().transport.abort()

    def _start(self, work: Any) -> None:
        task = asyncio.create_task(work)
        self.calls.add(task)
        task.add_done_callback(self.calls.discard)

    async def call(self, request: Request, arrival: float) -> None:
        """Make one call, with its retries. A batch succeeds once none of its items is unprocessed."""
        self.tally.begun += 1
        doubtful = 0  # attempts that may have written what `request` holds
        try:
            for attempt in range(self.patience.attempts):
                if attempt:
                    longest = min(BACKOFF_S_MAX, BACKOFF_BASE_S * 2 ** (attempt - 1))
                    await asyncio.sleep(random.random() * longest)
                doubtful += 1
                outcome, body = await self.attempt(request, attempt + 1)
                if outcome == "ok" and (rest := unprocessed(request, body)):
                    outcome, request = "unprocessed", rest
                self.tally.attempts[outcome] += 1
                if outcome == "ok":
                    self.tally.successes.append(took := time.monotonic() - arrival)
                    if took <= PROMPT_S:
                        self.prompt.append(arrival)
                    self.acknowledged.extend((request.table, key) for key in request.writes)
                    return
                doubtful -= outcome in ("refused", "limit", "unprocessed")
            self.tally.failures.append(time.monotonic() - arrival)
        finally:
            if not doubtful:
                self.refused.extend((request.table, key) for key in request.writes)

    async def attempt(self, request: Request, number: int) -> tuple[str, bytes]:
        """Send a request once, as the attempt of this number, and return its outcome and the answer's body."""
        connection = None
        try:
            async with asyncio.timeout(self.patience.timeout_s):
                connection = await self._connection()
                status, body = await connection.ask(
                    partial(signed, self._endpoint, request, number)
                )
            self._free.append(connection)
            connection = None
            return outcome_of(status, body), body
        except TimeoutError:
            return "timeout" if connection and connection.is_established else "connect timeout", b""
        except OSError as error:
            return type(error).__name__, b""
        finally:
            if connection is not None:
                connection.transport.abort()

    async def _connection(self) -> _Connection:
        while self._free:
            if (connection := self._free.pop()).is_open:
                return connection
        self.tally.connects += 1
        url = urlsplit(self._endpoint.url)
        _, connection = await asyncio.get_running_loop().create_connection(
            partial(_Connection, self._trust, url.hostname),
            url.hostname,
            url.port,
            local_addr=self._local,
        )
        return connection
