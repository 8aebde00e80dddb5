"""Signed calls of other AWS services, at the endpoints that the operator has named and at no others."""

import re
import socket
import ssl
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.errors import Outage, RequestTooLarge
from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.http.aws_client import ERROR_BYTES_MAX, AwsCall, AwsClient, error_code, json_call
from runtime.http.client import BadAnswer, HttpRequest, HttpResponse
from runtime.objects.credentials import parse_profile
from runtime.objects.s3_service import S3Key
from services.triggers.requests import PAYLOAD_BYTES_MAX

TIMEOUT_S: Final = 10.0
"""How long a call of SQS, SNS or Kinesis may take.

They normally answer within a second, and a call that hangs holds up its lane.
"""
ANSWER_BYTES_MAX: Final = PAYLOAD_BYTES_MAX + (64 << 10)
"""The largest answer that is read: the most that a function may return, and a margin."""
NO_KEY: Final = "quorate"
"""Used as both the access key's id and its secret if no credentials are configured. Emulators accept any key."""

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
    """Return the error for an answer that is no success. It has the service's code, but never its message."""
    code = error_code(answer) or answer.headers.get("x-amzn-errortype", "")
    text = f"{arn}: status {answer.status} {code}"
    if answer.status >= 500 or answer.status in (408, 429) or _THROTTLED.search(code):
        return Outage(text)
    is_invalid = code in ("ValidationException", "InvalidArgumentException")
    if answer.status == 413 or (is_invalid and _ABOUT_SIZE.search(answer.body[:ERROR_BYTES_MAX])):
        return RequestTooLarge(f"{text.rstrip()}: the request is too large")
    return TriggerError(text)


class AwsServices:
    """Calls other services for one trigger or function, over connections of its own.

    Every failure raises `TriggerError`.
    """

    def __init__(self, context: TriggerContext) -> None:
        self._context, self._http = context, context.platform.new_http()
        self._client = AwsClient(self._http, context.wall_clock)

    async def call(self, arn: str, operation: str, members: Mapping[str, object]) -> dict[str, Any]:
        """Call an operation of SQS or Kinesis in the region of an ARN."""
        answer = await self.send(arn, json_call(arn.split(":")[2], operation, members))
        try:
            return msgspec.json.decode(answer.body, type=dict[str, Any])
        except (ValueError, RecursionError):
            raise TriggerError(f"{arn}: the answer to {operation} is not JSON") from None

    async def send(
        self, arn: str, call: AwsCall, path: str = "/", timeout_s: float = TIMEOUT_S
    ) -> HttpResponse:
        """Send a call to the region of an ARN, and return the answer if it is a success."""
        region = arn.split(":")[3]
        try:
            request = HttpRequest(
                method="POST",
                url=endpoint_of(self._context, call.service) + path,
                timeout_s=timeout_s,
                connect_timeout_s=TIMEOUT_S,
                answer_bytes_max=ANSWER_BYTES_MAX,
            )
            answer = await self._client.send(call, request, region, await self._key())
        except ssl.SSLCertVerificationError as error:
            raise TriggerError(f"{arn}: {cause_of(error)}") from None
        except (OSError, BadAnswer, ValueError) as error:
            raise Outage(f"{arn}: no answer ({cause_of(error)})") from None
        if not answer.is_success:
            raise _refusal(arn, answer)
        return answer

    async def _key(self) -> S3Key:
        options = self._context.options
        if options.credentials_file is None:
            variable = options.environment.get
            return S3Key(
                variable("AWS_ACCESS_KEY_ID") or NO_KEY,
                variable("AWS_SECRET_ACCESS_KEY") or NO_KEY,
                variable("AWS_SESSION_TOKEN"),
            )
        try:
            content = await MOUNTED_FILES.run(options.credentials_file.read_bytes)
            return S3Key(*parse_profile(content, "default"))
        except TimeoutError as error:
            raise Outage(f"--trigger-credentials-file: {error}") from None
        except OSError as error:
            raise TriggerError(f"--trigger-credentials-file: {error.strerror}") from None
        except ValueError as error:
            raise TriggerError(f"--trigger-credentials-file: {error}") from None

    def close(self) -> None:
        """Close its connections."""
        self._http.close()
