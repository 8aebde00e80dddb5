"""Signed calls to one endpoint of DynamoDB's API, retried while it is busy or down. Threads can share one."""

import copy
import math
import random
import re
import ssl
import threading
import time
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec

from cli.base.failures import CommandFailed, Stopped
from cli.base.progress import QUIET_WAIT_S
from cli.client.passing_errors import RETRIED, Cause, cause_of, is_failure, status_passes
from cli.client.pipelining import Answer
from cli.client.transport import HttpTransport, NotSent, Transport, tls_context
from cli.connecting.aws_hosts import aws_region_of, proxy_for, streams_url_of
from cli.connecting.credentials import Credentials
from datamodel.signatures.signing import AccessKey, signer_of_posts
from runtime.aws_domains import aws_url
from runtime.objects.s3_service import S3Key
from runtime.objects.store import StoreRefused

AWS: Final = "aws"
REGION_NAME: Final = re.compile(r"[\w-]+", re.ASCII)
FIRST_PAUSE_S: Final = 0.05
PAUSE_S_MAX: Final = 5.0
RETRY_TIMEOUT_S: Final = 600.0
"""Maximum total of the pauses between one request's attempts. After that the command fails."""
FIRST_RETRY_TIMEOUT_S: Final = 3.0
"""The retry timeout for an endpoint that has never answered: its address is probably wrong."""
_EXPIRED: Final = ("ExpiredTokenException", "ExpiredToken")
_UNKNOWN_KEY: Final = "UnrecognizedClientException"
_DENIALS: Final = (301, 302, 303, 307, 308, 401, 403, 407)
"""The statuses with which a proxy refuses a caller, or sends it to a page for signing in."""
_WRONG_SIGNATURE: Final = "InvalidSignatureException"
_NO_SECRET: Final = "asks whether signatures are checked"


class Refused(CommandFailed):
    """An endpoint answered with an error that was not waited out.

    Attributes:
        code: Such as ValidationException.
        reason: Its message.
        body: The whole answer, in which some errors have further members.
        cause: Whether and when it passes.
    """

    def __init__(
        self, url: str, operation: str, code: str, reason: str, body: bytes = b"", status: int = 400
    ) -> None:
        super().__init__(f"{url} refuses {operation}: {code}: {reason}")
        self.code = code
        self.reason = reason
        self.body = body
        self.cause = cause_of(operation, code, reason, status)


class RetryTimeout(CommandFailed):
    """What a request has waited for has not come in time."""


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
        self._began_at = timing.monotonic_s()

    def count_attempts(self) -> None:
        """Let the time that the attempts have taken so far count towards the retry timeout too."""
        self._paused_s = max(self._paused_s, self._timing.monotonic_s() - self._began_at)

    def wait(self, reason: str) -> None:
        """Pause. Raises `RetryTimeout` with the reason, or `Stopped`."""
        if self._paused_s >= self._retry_timeout_s:
            raise RetryTimeout(reason)
        if self._on_wait is not None:
            self._on_wait(reason, self._paused_s)
        pause_s = self._next_s * self._timing.uniform(0.5, 1.0)
        self._paused_s += pause_s
        self._next_s = min(2 * self._next_s, PAUSE_S_MAX)
        if self._timing.wait(self._stop, pause_s):
            raise Stopped


class Sent(NamedTuple):
    """A request's first attempt, which `Endpoint.pipeline` has made. Without an answer, its outcome is unknown."""

    key: AccessKey
    answer: Answer | None

    @property
    def may_have_worked(self) -> bool:
        """Whether it has taken effect, or may still do so."""
        return self.answer is None or self.answer[0] == 200 or is_failure(self.answer[0])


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
    checks_signatures: bool | None = None


class Endpoint:
    """A client for one endpoint of DynamoDB's API.

    `streams`, `service` and `with_retries` return further clients, which share this one's connections and key.

    Attributes:
        url: The endpoint's address.
        region: The region for which requests are signed.
        stop: Once set, calls raise `Stopped`.
        is_aws: Whether the address is AWS's.
        ca_bundle: The file with further CAs to trust, or empty.
        timing: The clocks and the sleep, also for the client's users.
        credentials: What signs the requests.
        variables: The variables that have decided the address, the region or the key.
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
        streams_url: str = "",
        url_of_service: Callable[[str], str] = lambda _service: "",
        on_wait: OnWait | None = None,
    ) -> None:
        """Create it without connecting. Raises `CommandFailed` if the URL or the bundle cannot be used.

        A `transport` takes the place of HTTP. With `silence_s_max`, a call fails for good when the endpoint is
        silent for that long; otherwise it is sent again after `transport.TIMEOUT_S`. `url_of_service` returns
        the URL that the user's settings give another of AWS's services, or an empty text for the usual one.
        """
        found = re.fullmatch(
            r"https?://(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::(\d{1,5}))?(/[\w./~-]*)?", url, re.ASCII
        )
        if found is None or int(found[1] or 0) > 65535:
            # The text is not repeated: it may hold a password.
            raise CommandFailed(f"an endpoint is http://HOST:PORT, https://HOST:PORT or {AWS}")
        self.url = url
        self.region = region
        self.stop = stop
        self.is_aws = bool(aws_region_of(url))
        self.ca_bundle = ca_bundle
        self.timing = timing
        self._silence_s_max = silence_s_max
        self.credentials = key if isinstance(key, Credentials) else Credentials.fixed(key)
        self._tls = tls_context(ca_bundle) if url.startswith("https:") else None
        self._tables_url, self._streams_url = url, streams_url or streams_url_of(url)
        self._url_of_service = url_of_service
        self.variables: list[str] = []
        self._transport = transport
        self._hosts: dict[str, _Host] = {}
        self._host = self._host_at(url)
        self._api = _TABLES
        self._retry_timeout_s: float | None = None
        self._outlasts_outages = False
        self._on_wait = on_wait

    def streams(self) -> "Endpoint":
        """Return a client for DynamoDB Streams on the same side, which retries as this one does."""
        return self._client_of(_STREAMS, self._streams_url)

    def service(self, signing_name: str, target_prefix: str) -> "Endpoint":
        """Return a client for another service on the same side that speaks AWS's JSON 1.1, such as KMS."""
        url = self._tables_url
        if self.is_aws:
            try:
                url = self._url_of_service(signing_name) or aws_url(signing_name, self.region)
            except StoreRefused as error:
                raise CommandFailed(str(error)) from None
        return self._client_of(_Api(signing_name, target_prefix, "1.1"), url)

    def with_retries(
        self, timeout_s: float, on_wait: OnWait | None = None, stop: threading.Event | None = None
    ) -> "Endpoint":
        """Return a client whose requests pause for `timeout_s` in all, which may be 0 or `math.inf`.

        An endpoint that has never answered still gets no more than `FIRST_RETRY_TIMEOUT_S`, except after
        `outlasting_outages`. With `stop`, the new client heeds that event instead of this client's.
        """
        client = copy.copy(self)
        client._retry_timeout_s, client._on_wait = timeout_s, on_wait or self._on_wait
        client.stop = stop or self.stop
        return client

    def outlasting_outages(self) -> "Endpoint":
        """Return a client whose requests pause without end, also for an endpoint that has never answered."""
        client = self.with_retries(math.inf)
        client._outlasts_outages = True
        return client

    def close(self) -> None:
        """Close the connections, also those of the clients that this one has returned. None may be in use."""
        for host in self._hosts.values():
            host.transport.close()

    def key(self) -> AccessKey:
        """Return the key that signs now. Raises `StoreRefused` while none can be had."""
        return self.credentials.key(self.timing.monotonic_s())

    def pauses(self) -> Pauses:
        """Return a new back-off for one request."""
        timeout_s = RETRY_TIMEOUT_S if self._retry_timeout_s is None else self._retry_timeout_s
        if not (self._host.has_answered or self._outlasts_outages):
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
        awaits_table: bool = False,
        headers: Mapping[str, str] | None = None,
        on_doubt: Callable[[], None] = lambda: None,
        sent: Sent | None = None,
    ) -> Any:
        """Return the answer, decoded as `shape`. The request may arrive more than once.

        `guard` is called just before each attempt is sent. It may block, or raise to give the request up. Errors
        whose codes are in `permanent` are not retried; the code of an answer without JSON is like `HTTP 500`.
        Further `headers` have names in lower case, and are signed. `on_doubt` is called after each attempt whose
        outcome is not known, and which may thus take effect even after this call has returned. With `sent`, the
        first attempt is that one. With `awaits_table`, it also waits until another change of the table has ended.

        Raises:
            Refused: The endpoint answered with an error that is not waited out.
            CommandFailed: The command cannot go on.
            Stopped: `stop` was set.
        """
        body, pauses = msgspec.json.encode(request), self.pauses()
        if sent is not None and sent.answer is None:
            on_doubt()
        while not self.stop.is_set():
            try:
                key, answer = sent if sent and sent.answer else (self.key(), None)
            except StoreRefused as error:
                self._wait_for_key(pauses, f"no key for {self.url}: {error}")
                continue
            sent = None
            if guard is not None:
                guard()
            try:
                status, data = answer or self._send(operation, body, key, headers or {})
            except (OSError, UnicodeError) as error:
                cause = _reason_of(error)
                # While a server restarts, a proxy before it may show a certificate of its own.
                is_passing = self._outlasts_outages and self._host.has_answered
                if isinstance(cause, ssl.SSLCertVerificationError) and not is_passing:
                    raise CommandFailed(
                        f"{self.url}: {cause.verify_message}; see AWS_CA_BUNDLE, or ca_bundle in its profile"
                    ) from error
                if self._silence_s_max and isinstance(cause, TimeoutError):
                    raise CommandFailed(
                        f"no answer from {self.url} to {operation} in {self._silence_s_max:g} s"
                    ) from None
                if not isinstance(error, NotSent):
                    on_doubt()
                self._wait_for_answer(pauses, error)
                continue
            if is_failure(status):
                on_doubt()
            if not self._host.has_answered and not is_failure(status):
                self._host.has_answered = True
                pauses = self.pauses()
            try:
                if status == 200:
                    self.credentials.has_worked = True
                    return msgspec.json.decode(data or b"{}", type=shape)
                code, reason = error_of(data)
            except (msgspec.MsgspecError, UnicodeError):
                if not is_failure(status) and status != 429:
                    raise CommandFailed(
                        f"{self.url} does not answer as DynamoDB does (HTTP {status})"
                    ) from None
                code, reason = f"HTTP {status}", "no reason given"
            refusal = Refused(self.url, operation, code, reason, data, status)
            if code == _WRONG_SIGNATURE and "valid region" in reason:
                advice = "name the server's region by its flag, or in the key's profile"
                refusal.args = (f"{refusal} (signed for {self.region}: {advice})",)
            elif code in (_UNKNOWN_KEY, _WRONG_SIGNATURE):
                refusal.args = (f"{refusal} (key: {self.credentials.origin})",)
            if code in _EXPIRED or code == _UNKNOWN_KEY:
                self._replace_key(key, refusal, pauses)
                continue
            if code in permanent or not self._is_retried(refusal.cause, awaits_table=awaits_table):
                try:
                    raise refusal
                finally:
                    del refusal  # a cycle with this frame would keep both bodies until a collection
            pauses.wait(str(refusal))
        raise Stopped

    def pipeline(self, operation: str, requests: Sequence[Mapping[str, Any]]) -> list[Sent]:
        """Make the first attempts of requests with short answers at once, for `call` to go on from.

        Returns nothing if none was made. This is only for a Quorate: other endpoints do not promise to take it.
        """
        if self.stop.is_set():
            raise Stopped
        try:
            key = self.key()
        except StoreRefused:
            return []  # `call` waits for one
        sign = self._signer(self._headers(operation), key, self._api.signing_name)
        signed = [(sign(body), body) for body in map(msgspec.json.encode, requests)]
        return [Sent(key, answer) for answer in self._host.transport.pipeline(signed)]

    def own_region(self) -> str:
        """Return the region that a Quorate says it serves here; empty if something else answers, or nothing."""
        try:
            region = self.with_retries(0).hello().get("region")
        except CommandFailed:
            return ""  # the first call reports what is wrong with the endpoint
        return region if isinstance(region, str) and REGION_NAME.fullmatch(region) else ""

    def hello(self) -> dict[str, Any]:
        """Return what a Quorate here tells any caller about itself; empty if something else answers.

        Raises `CommandFailed` or `Stopped` while nothing answers.
        """
        return self.hello_unless_denied() or {}

    def hello_unless_denied(self) -> dict[str, Any] | None:
        """Return the same, but None if the question is denied, as by a proxy. An emulator only lacks it."""
        if self.is_aws or self._transport is not None:
            return {}
        url, pauses = f"{self.url.rstrip('/')}/console/api/Hello", self.pauses()
        with closing(HttpTransport(url, self._tls, self._silence_s_max, idle_max=1)) as transport:
            while True:
                try:
                    status, data = self._exchange(
                        transport, {"content-type": "application/json"}, b"{}"
                    )
                except (OSError, UnicodeError) as error:
                    self._wait_for_answer(pauses, error)
                    continue
                if status == 500 or not status_passes(status):  # emulators fail at what they lack
                    break
                pauses.wait(f"{self.url} refuses Hello: HTTP {status}")
        if status in _DENIALS:
            return None
        with suppress(UnicodeError, msgspec.MsgspecError):
            hello = msgspec.json.decode(data, type=dict[str, Any])
            if status == 200 and "region" in hello:
                return hello
        return {}

    def checks_signatures(self) -> bool | None:
        """Return whether it refuses a ListTables without a signature, and one with a wrong secret.

        None means that its answers do not show that. Raises `CommandFailed` or `Stopped` while nothing answers.
        """
        if self._host.checks_signatures is None:
            self._host.checks_signatures = self._refuses_strangers()
        return self._host.checks_signatures

    def _refuses_strangers(self) -> bool | None:
        request, headers = {"Limit": 1}, self._headers("ListTables")
        body = msgspec.json.encode(request)

        def answer_to(send: Callable[[], tuple[int, bytes]]) -> tuple[int, bytes]:
            pauses = self.pauses()
            while True:
                try:
                    status, data = send()
                except StoreRefused as error:
                    self._wait_for_key(pauses, f"no key for {self.url}: {error}")
                    continue
                except (OSError, UnicodeError) as error:
                    self._wait_for_answer(pauses, error)
                    continue
                # An emulator may fail at a request that lacks the header.
                if status == 500 or not status_passes(status):
                    return status, data
                pauses.wait(f"{self.url} refuses ListTables: HTTP {status}")

        def sign_wrongly() -> tuple[int, bytes]:
            # Some emulators refuse an id that they do not know, and never look at the signature.
            key = self.key()
            return self._send("ListTables", body, S3Key(key.key_id, _NO_SECRET, key.token), {})

        unsigned, _ = answer_to(lambda: self._exchange(self._host.transport, headers, body))
        if unsigned == 200:
            return False
        status, data = answer_to(sign_wrongly)
        if status == 200:
            return False
        if is_failure(unsigned) or is_failure(status):
            return None
        with suppress(msgspec.MsgspecError, UnicodeError):
            code, reason = error_of(data)
            if code == _WRONG_SIGNATURE:
                return True
            if cause_of("ListTables", code, reason, status) in RETRIED:
                return None
        try:
            # Any other refusal is one of the signature only if the right signature is served.
            self.call("ListTables", request)
        except Stopped:
            raise
        except CommandFailed:
            return None
        return True

    def account_id(self) -> str:
        """Return the key's account, as STS at this address says; empty if it refuses. Raises `CommandFailed`."""
        body, pauses = b"Action=GetCallerIdentity&Version=2011-06-15", self.pauses()
        headers = {"content-type": "application/x-www-form-urlencoded", "host": self._host.name}
        while True:
            try:
                key = self.key()
                status, data = self._post(headers, body, key, "sts")
            except StoreRefused:
                return ""  # the first call reports what is wrong
            except (OSError, UnicodeError) as error:
                if isinstance(_reason_of(error), ssl.SSLCertVerificationError):
                    return ""  # likewise
                self._wait_for_answer(pauses, error)
                continue
            if not status_passes(status):
                found = re.search(rb"<Account>([0-9]{12})</Account>", data)
                return found[1].decode() if found else ""
            pauses.wait(f"{self.url} refuses GetCallerIdentity: HTTP {status}")

    def _client_of(self, api: _Api, url: str) -> "Endpoint":
        client = copy.copy(self)
        client._api, client._host, client.url = api, self._host_at(url), url
        return client

    def _host_at(self, url: str) -> _Host:
        if url not in self._hosts:
            proxy = proxy_for(url) if self.is_aws else ""
            transport = self._transport or HttpTransport(url, self._tls, self._silence_s_max, proxy)
            self._hosts.setdefault(
                url, _Host(urlsplit(url).netloc, urlsplit(url).path or "/", transport)
            )
        return self._hosts[url]

    def _replace_key(self, refused_key: AccessKey, refusal: Refused, pauses: Pauses) -> None:
        """Return when another attempt may have a better key. Raises the refusal if none can come."""
        credentials, is_expired = self.credentials, refusal.code in _EXPIRED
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

    def _wait_for_answer(self, pauses: Pauses, error: Exception) -> None:
        if isinstance(_reason_of(error), TimeoutError) and not self._host.has_answered:
            pauses.count_attempts()
        pauses.wait(f"no answer from {self.url}: {error}")

    def _wait_for_key(self, pauses: Pauses, reason: str) -> None:
        if not self.credentials.has_worked:
            raise CommandFailed(reason)
        pauses.wait(reason)

    def _send(
        self, operation: str, body: bytes, key: AccessKey, further: Mapping[str, str]
    ) -> tuple[int, bytes]:
        headers = {**further, **self._headers(operation)}
        return self._post(headers, body, key, self._api.signing_name)

    def _headers(self, operation: str) -> dict[str, str]:
        return {
            "content-type": f"application/x-amz-json-{self._api.json_version}",
            "host": self._host.name,
            "x-amz-target": f"{self._api.target_prefix}.{operation}",
        }

    def _post(
        self, headers: dict[str, str], body: bytes, key: AccessKey, service: str
    ) -> tuple[int, bytes]:
        return self._exchange(self._host.transport, self._signer(headers, key, service)(body), body)

    def _signer(
        self, headers: dict[str, str], key: AccessKey, service: str
    ) -> Callable[[bytes], dict[str, str]]:
        path, now_s = self._host.path, self.timing.now_s()
        return signer_of_posts(path, headers, key, region=self.region, service=service, now_s=now_s)

    def _exchange(
        self, transport: Transport, headers: Mapping[str, str], body: bytes
    ) -> tuple[int, bytes]:
        """Send a request. An address that has never answered may be wrong, so its silence is told early."""
        if self._host.has_answered or self._on_wait is None:
            return transport.post(headers, body)
        timer = threading.Timer(
            QUIET_WAIT_S, self._on_wait, (f"no answer from {self.url} yet", QUIET_WAIT_S)
        )
        timer.start()
        try:
            return transport.post(headers, body)
        finally:
            timer.cancel()

    def _is_retried(self, cause: Cause, *, awaits_table: bool) -> bool:
        if cause is Cause.OLD_SIGNATURE:
            # The machine has slept between signing and sending. If its clock were wrong, no call would have worked.
            return self.credentials.has_worked
        return cause in RETRIED or (awaits_table and cause is Cause.TABLE_BUSY)


def _reason_of(error: Exception) -> Exception:
    return error.reason if isinstance(error, NotSent) else error


def error_of(data: bytes) -> tuple[str, str]:
    """Return the code and the message in the body of an error. Raises `msgspec.MsgspecError` or `UnicodeError`."""
    members = msgspec.json.decode(data, type=dict[str, Any])
    code = str(members.get("__type", "an error")).rpartition("#")[2]
    return code, str(members.get("message") or members.get("Message") or "no reason given")
