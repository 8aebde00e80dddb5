"""Signed calls to one endpoint of DynamoDB's API, retried while it is busy or down. Threads can share one."""

import copy
import random
import re
import ssl
import threading
import time
import zlib
from collections.abc import Callable, Container, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any, Final, NamedTuple, Protocol
from urllib.parse import urlsplit

import msgspec

from cli.copying.aws_hosts import aws_region_of, aws_url, streams_url_of
from cli.copying.credentials import Credentials, Profiles, flag_of, variables_of
from cli.copying.credentials import region_of as region_of
from datamodel.signatures.signing import AccessKey, sign_post
from runtime.objects.store import StoreRefused
from runtime.process.key_files import KeyPair
from runtime.trust import https_context

AWS: Final = "aws"
HELLO_BYTES_MAX: Final = 4096
"""A router's answer to `Hello` has a few short members. What is longer comes from something else."""
_REGION: Final = re.compile(r"[\w-]+", re.ASCII)
TIMEOUT_S: Final = 60.0
FIRST_PAUSE_S: Final = 0.05
PAUSE_S_MAX: Final = 5.0
RETRY_TIMEOUT_S: Final = 600.0
"""Maximum total of the pauses between one request's attempts. After that the copy fails."""
FIRST_RETRY_TIMEOUT_S: Final = 3.0
"""The retry timeout for an endpoint that has never answered: its address is probably wrong."""
ANSWER_BYTES_MAX: Final = 64 << 20
_EXPIRED: Final = ("ExpiredTokenException", "ExpiredToken")
_UNKNOWN_KEY: Final = "UnrecognizedClientException"
_PASSING: Final = frozenset(
    (
        "LimitExceededException",
        "ProvisionedThroughputExceededException",
        "ReplicatedWriteConflictException",
        "RequestLimitExceeded",
        "ThrottlingException",
        "TransactionConflictException",
    )
)


class CopyFailed(Exception):
    """The command cannot go on; the message is for the user."""


class Stopped(Exception):
    """Another thread has failed, or the user has interrupted."""


class Refused(CopyFailed):
    """An endpoint answered with a permanent error.

    Attributes:
        code: Such as ValidationException.
        reason: Its message.
        body: The whole answer, in which some errors have further members.
    """

    def __init__(self, url: str, operation: str, code: str, reason: str, body: bytes = b"") -> None:
        super().__init__(f"{url} refuses {operation}: {code}: {reason}")
        self.code = code
        self.reason = reason
        self.body = body


@dataclass(frozen=True, slots=True)
class Timing:
    """The clocks, the sleep and the chance that a client uses. The defaults are the real ones.

    Attributes:
        now_s: Returns Unix seconds.
        monotonic_s: Returns seconds that never go back.
        wait: Sleeps for some seconds or until the event is set, and returns whether it is set.
        uniform: Returns a random number between two bounds.
    """

    now_s: Callable[[], float] = time.time  # noqa: TID251 - the root of these commands
    monotonic_s: Callable[[], float] = time.monotonic  # noqa: TID251
    wait: Callable[[threading.Event, float], bool] = lambda stop, seconds: stop.wait(seconds)
    uniform: Callable[[float, float], float] = random.uniform


REAL_TIME: Final = Timing()

OnWait = Callable[[str, float], None]
"""Is called before each pause of a request, with the reason and the seconds that it has paused so far."""


class Pauses:
    """The growing pauses between the attempts of one request."""

    def __init__(
        self,
        stop: threading.Event,
        retry_timeout_s: float,
        timing: Timing = REAL_TIME,
        on_wait: OnWait | None = None,
    ) -> None:
        self._stop = stop
        self._retry_timeout_s = retry_timeout_s
        self._timing = timing
        self._on_wait = on_wait
        self._paused_s = 0.0
        self._next_s = FIRST_PAUSE_S

    def wait(self, reason: str) -> None:
        """Pause. Raises `CopyFailed` with the reason when the retry timeout is over, or `Stopped`."""
        if self._paused_s >= self._retry_timeout_s:
            raise CopyFailed(reason)
        if self._on_wait is not None:
            self._on_wait(reason, self._paused_s)
        pause_s = self._next_s * self._timing.uniform(0.5, 1.0)
        self._paused_s += pause_s
        self._next_s = min(2 * self._next_s, PAUSE_S_MAX)
        if self._timing.wait(self._stop, pause_s):
            raise Stopped


class Transport(Protocol):
    """Carries requests to an endpoint. Threads share one."""

    def post(self, headers: Mapping[str, str], body: bytes) -> tuple[int, bytes]:
        """Return the status and the body of the answer. Raises `OSError` or `HTTPException` without one."""

    def close(self) -> None:
        """Close what is open. No request may be in progress."""


class _Connections:
    """The transport over HTTP or HTTPS, which keeps connections open between requests."""

    def __init__(
        self, host: str, path: str, tls: ssl.SSLContext | None, timeout_s: float | None
    ) -> None:
        self._timeout_s = timeout_s or TIMEOUT_S
        self._host = host
        self._path = path
        self._tls = tls
        self._idle: list[HTTPConnection] = []

    def post(self, headers: Mapping[str, str], body: bytes) -> tuple[int, bytes]:
        connection = self.take()
        try:
            connection.request("POST", self._path, body, headers)
            response = connection.getresponse()
            data = response.read(ANSWER_BYTES_MAX)
            _check_whole(
                data, response.isclosed() and not response.length, response.getheader("x-amz-crc32")
            )
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        return response.status, data

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def take(self) -> HTTPConnection:
        try:
            return self._idle.pop()
        except IndexError:
            if self._tls is None:
                return HTTPConnection(self._host, timeout=self._timeout_s)
            return HTTPSConnection(self._host, timeout=self._timeout_s, context=self._tls)


class _Api(NamedTuple):
    signing_name: str
    target_prefix: str
    json_version: str


_TABLES: Final = _Api("dynamodb", "DynamoDB_20120810", "1.0")
_STREAMS: Final = _Api("dynamodb", "DynamoDBStreams_20120810", "1.0")


@dataclass(slots=True)
class _Host:
    """What all clients of one address share."""

    name: str
    path: str
    transport: Transport
    has_answered: bool = False


class Endpoint:
    """A client for the source or the target of a copy.

    `streams`, `service` and `with_retries` return further clients, which share this one's connections and key.

    Attributes:
        url: The endpoint's address.
        region: The region for which requests are signed.
        stop: Once set, calls raise `Stopped`.
        is_aws: Whether the address is AWS's.
        ca_bundle: The file with further CAs to trust, or empty.
        timing: The clocks and the sleep, also for the client's users.
    """

    def __init__(
        self,
        url: str,
        region: str,
        key: AccessKey | Credentials,
        stop: threading.Event,
        ca_bundle: str = "",
        *,
        timing: Timing = REAL_TIME,
        transport: Transport | None = None,
        silence_s_max: float | None = None,
    ) -> None:
        """Create it without connecting. Raises `CopyFailed` if the URL or the bundle cannot be used.

        A `transport` takes the place of HTTP. With `silence_s_max`, a call fails for good when the endpoint is
        silent for that long; otherwise it is sent again after `TIMEOUT_S`.
        """
        found = re.fullmatch(
            r"https?://(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::(\d{1,5}))?(/[\w./~-]*)?", url, re.ASCII
        )
        if found is None or int(found[1] or 0) > 65535:
            # The text is not repeated: it may hold a password.
            raise CopyFailed(f"an endpoint is http://HOST:PORT, https://HOST:PORT or {AWS}")
        self.url = url
        self.region = region
        self.stop = stop
        self.is_aws = bool(aws_region_of(url))
        self.ca_bundle = ca_bundle
        self.timing = timing
        self._silence_s_max = silence_s_max
        self._credentials = key if isinstance(key, Credentials) else Credentials.fixed(key)
        self._tls = tls_context(ca_bundle) if url.startswith("https:") else None
        self._tables_url = url
        self._transport = transport
        self._hosts: dict[str, _Host] = {}
        self._host = self._host_at(url)
        self._api = _TABLES
        self._retry_timeout_s: float | None = None
        self._on_wait: OnWait | None = None

    def streams(self) -> "Endpoint":
        """Return a client for DynamoDB Streams on the same side, which retries as this one does."""
        return self._client_of(_STREAMS, streams_url_of(self._tables_url))

    def service(self, signing_name: str, target_prefix: str) -> "Endpoint":
        """Return a client for another service on the same side that speaks AWS's JSON 1.1, such as KMS."""
        url = aws_url(signing_name, self.region) if self.is_aws else self._tables_url
        return self._client_of(_Api(signing_name, target_prefix, "1.1"), url)

    def with_retries(
        self, timeout_s: float, on_wait: OnWait | None = None, stop: threading.Event | None = None
    ) -> "Endpoint":
        """Return a client whose requests pause for `timeout_s` in all, which may be 0 or `math.inf`.

        An endpoint that has never answered still gets no more than `FIRST_RETRY_TIMEOUT_S`. With `stop`, the new
        client heeds that event instead of this client's.
        """
        client = copy.copy(self)
        client._retry_timeout_s, client._on_wait = timeout_s, on_wait
        client.stop = stop or self.stop
        return client

    def close(self) -> None:
        """Close the connections, also those of the clients that this one has returned. None may be in use."""
        for host in self._hosts.values():
            host.transport.close()

    def key(self) -> AccessKey:
        """Return the key that signs now. Raises `StoreRefused` while none can be had."""
        return self._credentials.key(self.timing.monotonic_s())

    def pauses(self) -> Pauses:
        """Return a new back-off for one request."""
        timeout_s = RETRY_TIMEOUT_S if self._retry_timeout_s is None else self._retry_timeout_s
        if not self._host.has_answered:
            timeout_s = min(timeout_s, FIRST_RETRY_TIMEOUT_S)
        return Pauses(self.stop, timeout_s, self.timing, self._on_wait)

    def call(
        self,
        operation: str,
        request: Mapping[str, Any],
        shape: Any = dict[str, Any],
        guard: Callable[[], None] | None = None,
        *,
        permanent: Container[str] = (),
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Return the answer, decoded as `shape`. The request may arrive more than once.

        `guard` is called just before each attempt is sent. It may block, or raise to give the request up. Errors
        whose codes are in `permanent` are not retried; the code of an answer without JSON is like `HTTP 500`.
        Further `headers` have names in lower case, and are signed.

        Raises:
            Refused: The endpoint answered with a permanent error.
            CopyFailed: The command cannot go on.
            Stopped: The copy was stopped.
        """
        body, pauses = msgspec.json.encode(request), self.pauses()
        while not self.stop.is_set():
            try:
                key = self.key()
            except StoreRefused as error:
                self._wait_for_key(pauses, f"no key for {self.url}: {error}")
                continue
            if guard is not None:
                guard()
            try:
                status, data = self._send(operation, body, key, headers or {})
            except ssl.SSLCertVerificationError as error:
                raise CopyFailed(
                    f"{self.url}: {error.verify_message}; see AWS_CA_BUNDLE"
                ) from error
            except (OSError, HTTPException, UnicodeError) as error:
                if self._silence_s_max and isinstance(error, TimeoutError):
                    raise CopyFailed(
                        f"no answer from {self.url} to {operation} in {self._silence_s_max:g} s"
                    ) from None
                pauses.wait(f"no answer from {self.url}: {error}")
                continue
            if not self._host.has_answered and status < 500:
                self._host.has_answered = True
                pauses = self.pauses()
            try:
                if status == 200:
                    self._credentials.has_worked = True
                    return msgspec.json.decode(data or b"{}", type=shape)
                code, reason = error_of(data)
            except (msgspec.MsgspecError, UnicodeError):
                if status < 500 and status != 429:
                    raise CopyFailed(
                        f"{self.url} does not answer as DynamoDB does (HTTP {status})"
                    ) from None
                code, reason = f"HTTP {status}", "no reason given"
            refusal = Refused(self.url, operation, code, reason, data)
            if code in _EXPIRED or code == _UNKNOWN_KEY:
                self._replace_key(key, refusal, pauses)
                continue
            is_passing = code in _PASSING or status == 429 or status >= 500
            if not is_passing or status == 501 or code in permanent:
                raise refusal
            pauses.wait(str(refusal))
        raise Stopped

    def own_region(self) -> str:
        """Return the region that a Quorate says it serves here; empty if something else answers, or nothing."""
        with closing(
            _Connections(self._host.name, self._host.path, self._tls, self._silence_s_max).take()
        ) as connection:
            try:
                path = f"{self._host.path.rstrip('/')}/console/api/Hello"
                connection.request("POST", path, b"{}", {"content-type": "application/json"})
                hello = msgspec.json.decode(connection.getresponse().read(HELLO_BYTES_MAX))
            except (OSError, HTTPException, UnicodeError, msgspec.MsgspecError):
                return ""  # the first call reports what is wrong with the endpoint
        region = hello.get("region") if isinstance(hello, dict) else None
        return region if isinstance(region, str) and _REGION.fullmatch(region) else ""

    def account_id(self) -> str:
        """Return the key's account, as STS at this address says; empty if it refuses. Raises `CopyFailed`."""
        body, pauses = b"Action=GetCallerIdentity&Version=2011-06-15", self.pauses()
        headers = {"content-type": "application/x-www-form-urlencoded", "host": self._host.name}
        while True:
            try:
                key = self.key()
                status, data = self._post(headers, body, key, "sts")
            except (StoreRefused, ssl.SSLCertVerificationError):
                return ""  # the first call reports what is wrong
            except (OSError, HTTPException, UnicodeError) as error:
                pauses.wait(f"no answer from {self.url}: {error}")
                continue
            if status < 500 or status == 501:
                found = re.search(rb"<Account>([0-9]{12})</Account>", data)
                return found[1].decode() if found else ""
            pauses.wait(f"{self.url} refuses GetCallerIdentity: HTTP {status}")

    def _client_of(self, api: _Api, url: str) -> "Endpoint":
        client = copy.copy(self)
        client._api, client._host, client.url = api, self._host_at(url), url
        return client

    def _host_at(self, url: str) -> _Host:
        name, path = urlsplit(url).netloc, urlsplit(url).path or "/"
        transport = self._transport or _Connections(name, path, self._tls, self._silence_s_max)
        return self._hosts.setdefault(url, _Host(name, path, transport))

    def _replace_key(self, refused_key: AccessKey, refusal: Refused, pauses: Pauses) -> None:
        """Return when another attempt may have a better key. Raises the refusal if none can come."""
        credentials, is_expired = self._credentials, refusal.code in _EXPIRED
        if not (credentials.is_renewable and credentials.has_worked):
            if is_expired:
                refusal.args = (f"{refusal}. Renew {credentials.origin} and run the command again",)
            raise refusal
        credentials.renew(self.timing.monotonic_s())
        if not is_expired:
            # A key that was rotated has a successor by now. One that was revoked is not waited for.
            with suppress(StoreRefused):
                if credentials.key(self.timing.monotonic_s()) == refused_key:
                    raise refusal
        pauses.wait(f"{refusal}. Renew {credentials.origin}")

    def _wait_for_key(self, pauses: Pauses, reason: str) -> None:
        if not self._credentials.has_worked:
            raise CopyFailed(reason)
        pauses.wait(reason)

    def _send(
        self, operation: str, body: bytes, key: AccessKey, further: Mapping[str, str]
    ) -> tuple[int, bytes]:
        headers = {
            **further,
            "content-type": f"application/x-amz-json-{self._api.json_version}",
            "host": self._host.name,
            "x-amz-target": f"{self._api.target_prefix}.{operation}",
        }
        return self._post(headers, body, key, self._api.signing_name)

    def _post(
        self, headers: dict[str, str], body: bytes, key: AccessKey, service: str
    ) -> tuple[int, bytes]:
        signed = sign_post(
            self._host.path,
            headers,
            body,
            key,
            region=self.region,
            service=service,
            now_s=self.timing.now_s(),
        )
        return self._host.transport.post(signed, body)


def tls_context(ca_bundle: str) -> ssl.SSLContext:
    """Return a context that trusts the system's CAs and those in a file, if one is named. Raises `CopyFailed`."""
    context = https_context()
    try:
        if ca_bundle:
            context.load_verify_locations(ca_bundle)
    except OSError as error:
        raise CopyFailed(f"AWS_CA_BUNDLE: {ca_bundle}: {error}") from error
    return context


def _check_whole(data: bytes, has_ended: bool, checksum: str | None) -> None:
    if not has_ended or checksum not in (None, str(zlib.crc32(data))):
        raise HTTPException("its answer is cut off, too long or damaged")


def error_of(data: bytes) -> tuple[str, str]:
    """Return the code and the message in the body of an error. Raises `msgspec.MsgspecError` or `UnicodeError`."""
    members = msgspec.json.decode(data, type=dict[str, Any])
    code = str(members.get("__type", "an error")).rpartition("#")[2]
    return code, str(members.get("message") or members.get("Message") or "no reason given")


def endpoint_of(
    side: str,
    place: str,
    region: str | None,
    profile: str | None,
    environment: Mapping[str, str],
    stop: threading.Event,
    silence_s_max: float | None = None,
) -> Endpoint:
    """The endpoint that flags and variables name for the side `from` or `to`. Raises `CopyFailed`.

    The side is empty for a command with one endpoint, whose flags are `--region` and `--profile`.

    A URL on the command line counts for more than `AWS_REGION`, which is the same for both sides. So without a flag
    for the region, requests to a Quorate are signed for the region that it serves at that URL.
    """
    given = variables_of(environment)
    profiles, bundle = Profiles(given), given.get("AWS_CA_BUNDLE", "")
    is_aws = place == AWS or bool(aws_region_of(place))
    may_ask = not (region or is_aws)
    region = region or aws_region_of(place) or region_of(environment)
    if is_aws and not (region := region or profiles.region(profile)):
        raise CopyFailed(f"say which region of AWS: {flag_of(side, 'region')}")
    region = region or "us-east-1"
    if not _REGION.fullmatch(region):
        raise CopyFailed(f"{region!r} is no name of a region")
    url = aws_url("dynamodb", region) if place == AWS else place
    if may_ask:
        unsigned = Endpoint(url, region, KeyPair("", ""), stop, bundle, silence_s_max=silence_s_max)
        region = unsigned.own_region() or region
    try:
        credentials = profiles.of_side(side, profile, region, is_aws=is_aws)
    except StoreRefused as error:
        raise CopyFailed(str(error)) from None
    return Endpoint(url, region, credentials, stop, bundle, silence_s_max=silence_s_max)
