"""Signed calls of other AWS services, at the endpoints that the operator has named and at no others."""

import re
import socket
import ssl
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote, urlsplit

import msgspec

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.errors import Outage, RequestTooLarge
from datamodel.services.triggers.requests import PAYLOAD_BYTES_MAX
from datamodel.signatures.signing import sign_post
from runtime.objects.credentials import parse_profile
from runtime.objects.s3_service import S3Key
from runtime.process.http_client import BadAnswer, HttpRequest, HttpResponse

TIMEOUT_S: Final = 10.0
"""How long a call of SQS, SNS or Kinesis may take.

They normally answer within a second, and a call that hangs holds up its lane.
"""
ANSWER_BYTES_MAX: Final = PAYLOAD_BYTES_MAX + (64 << 10)
"""The largest answer that is read: the most that a function may return, and a margin."""
NO_KEY: Final = "quorate"
"""Used as both the access key's id and its secret if no credentials are configured. Emulators accept any key."""

_JSON: Final = {"sqs": ("AmazonSQS", "1.0"), "kinesis": ("Kinesis_20131202", "1.1")}
_THROTTLED: Final = re.compile("Throttl|LimitExceeded|ThroughputExceeded")
_ABOUT_SIZE: Final = re.compile(
    rb"\.data' failed to satisfy constraint: Member must have length less|size [^.]*exceed",
    re.IGNORECASE,
)
"""How Kinesis words the refusal of a record, or of a request, above its limit."""


def endpoint_of(context: TriggerContext, service: str) -> str:
    """Return a service's URL. Raises `TriggerError` if it has none."""
    if not (url := context.options.endpoint(service)):
        raise TriggerError(
            f"The cluster cannot reach {service}: start its admins with --trigger-endpoints {service}=URL"
        )
    return url


def cause_of(error: Exception) -> str:
    """Return why an HTTP call has failed, without the addresses that the error's own text may have."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, socket.gaierror):
        return "its host name cannot be resolved"
    return type(error).__name__


def _refusal(arn: str, answer: HttpResponse) -> TriggerError:
    """Return the error for an answer that is no success.

    The service's message is left out, because the one for a wrong signature repeats the session token.
    """
    body = answer.body[:4096]
    found = re.search(rb'(?:<Code>|"__type": ?"(?:[\w.]*#)?)([\w.]{1,80})', body)
    code = found[1].decode() if found else answer.headers.get("x-amzn-errortype", "")
    text = f"{arn}: status {answer.status} {code}"
    if answer.status >= 500 or answer.status == 429 or _THROTTLED.search(code):
        return Outage(text)
    is_invalid = code in ("ValidationException", "InvalidArgumentException")
    if answer.status == 413 or (is_invalid and _ABOUT_SIZE.search(body)):
        return RequestTooLarge(f"{text.rstrip()}: the request is too large")
    return TriggerError(text)


class AwsServices:
    """Calls other services for one trigger or function, over connections of its own.

    Every failure raises `TriggerError`.
    """

    def __init__(self, context: TriggerContext) -> None:
        self._context, self._http = context, context.platform.new_http()

    async def call(self, arn: str, operation: str, members: Mapping[str, object]) -> dict[str, Any]:
        """Call an operation of SQS or Kinesis in the region of an ARN."""
        target, version = _JSON[arn.split(":")[2]]
        headers = {
            "content-type": f"application/x-amz-json-{version}",
            "x-amz-target": f"{target}.{operation}",
        }
        answer = await self.post(arn, "/", headers, msgspec.json.encode(members))
        try:
            return msgspec.json.decode(answer.body, type=dict[str, Any])
        except (ValueError, RecursionError):
            raise TriggerError(f"{arn}: the answer to {operation} is not JSON") from None

    async def post(
        self,
        arn: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes,
        timeout_s: float = TIMEOUT_S,
    ) -> HttpResponse:
        """Send a signed request to the service and region of an ARN, and return the answer if it is a success."""
        _, _, service, region, *_ = arn.split(":")
        try:
            url = urlsplit(endpoint_of(self._context, service) + path)
            signed = sign_post(
                quote(url.path),
                {"host": url.netloc, **headers},
                body,
                self._key(),
                region=region,
                service=service,
                now_s=self._context.wall_clock(),
            )
            answer = await self._http.send(
                HttpRequest(
                    method="POST",
                    url=url.geturl(),
                    headers=signed,
                    body=body,
                    timeout_s=timeout_s,
                    connect_timeout_s=TIMEOUT_S,
                    answer_bytes_max=ANSWER_BYTES_MAX,
                )
            )
        except ssl.SSLCertVerificationError as error:
            raise TriggerError(f"{arn}: {cause_of(error)}") from None
        except (OSError, BadAnswer, ValueError) as error:
            raise Outage(f"{arn}: no answer ({cause_of(error)})") from None
        if not answer.is_success:
            raise _refusal(arn, answer)
        return answer

    def _key(self) -> S3Key:
        options = self._context.options
        if options.credentials_file is None:
            variable = options.environment.get
            return S3Key(
                variable("AWS_ACCESS_KEY_ID") or NO_KEY,
                variable("AWS_SECRET_ACCESS_KEY") or NO_KEY,
                variable("AWS_SESSION_TOKEN"),
            )
        try:
            return S3Key(*parse_profile(options.credentials_file.read_bytes(), "default"))
        except OSError as error:
            raise TriggerError(f"--trigger-credentials-file: {error.strerror}") from None
        except ValueError as error:
            raise TriggerError(f"--trigger-credentials-file: {error}") from None

    def close(self) -> None:
        """Close its connections."""
        self._http.close()
