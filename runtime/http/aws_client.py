"""The client with which the cluster's processes call AWS's services, or servers that speak their protocols.

It encodes, signs and sends a call. Alarms (SNS), triggers (SQS, SNS, Kinesis, Lambda) and encryption (KMS) use
it. Each supplies its own endpoint, key and limits, and decides what a failure means. So nothing here retries, or
looks for credentials. S3 has a client of its own in `runtime/objects/`, because it signs other methods than POST.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from datamodel.signatures.signing import AccessKey, sign_post
from runtime.http.client import HttpClient, HttpRequest, HttpResponse

ERROR_BYTES_MAX: Final = 4096
"""How much of a refusal's body is searched. Services name the error first, and a hostile body may be large."""

_JSON_PROTOCOLS: Final = {
    "kinesis": ("Kinesis_20131202", "1.1"),
    "kms": ("TrentService", "1.1"),
    "sqs": ("AmazonSQS", "1.0"),
}
"""By service: the prefix of its operations, and its version of AWS's JSON protocol."""
_ERROR_CODE: Final = re.compile(rb'(?:<Code>|"__type": ?"(?:[\w.]*#)?)([\w.]{1,80})')


@dataclass(frozen=True, slots=True)
class AwsCall:
    """An encoded call that is not signed yet. The body may hold secrets, so `repr` omits it.

    Attributes:
        service: The service's signing name, such as `sns`.
        headers: With names in lower case. All of them get signed.
        body: Sent as it is.
    """

    service: str
    headers: Mapping[str, str]
    body: bytes = field(repr=False)


def json_call(service: str, operation: str, members: Mapping[str, object]) -> AwsCall:
    """Encode an operation of Kinesis, KMS or SQS."""
    prefix, version = _JSON_PROTOCOLS[service]
    headers = {
        "content-type": f"application/x-amz-json-{version}",
        "x-amz-target": f"{prefix}.{operation}",
    }
    return AwsCall(service, headers, msgspec.json.encode(members))


def sns_publish(
    topic_arn: str,
    message: str,
    subject: str | None = None,
    attributes: Mapping[str, tuple[str, str]] | None = None,
) -> AwsCall:
    """Encode SNS's Publish. `attributes` has the type and the value of each message attribute, by its name."""
    form = {"Action": "Publish", "Version": "2010-03-31", "TopicArn": topic_arn}
    if subject is not None:
        form["Subject"] = subject
    form["Message"] = message
    for number, (name, (kind, value)) in enumerate((attributes or {}).items(), 1):
        entry = f"MessageAttributes.entry.{number}"
        form[f"{entry}.Name"] = name
        form[f"{entry}.Value.DataType"] = kind
        form[f"{entry}.Value.StringValue"] = value
    headers = {"content-type": "application/x-www-form-urlencoded; charset=utf-8"}
    return AwsCall("sns", headers, urlencode(form).encode())


def error_code(answer: HttpResponse) -> str:
    """Return the error's code in the XML or JSON of a refusal; empty if it has none.

    The code is safe to show. The service's message is not: the one for a wrong signature repeats the session token.
    """
    found = _ERROR_CODE.search(answer.body[:ERROR_BYTES_MAX])
    return found[1].decode() if found else ""


class AwsClient:
    """Signs calls with Signature Version 4, and sends them."""

    def __init__(self, http: HttpClient, wall_clock: Callable[[], float]) -> None:
        self._http, self._wall_clock = http, wall_clock

    async def send(
        self, call: AwsCall, request: HttpRequest, region: str, key: AccessKey
    ) -> HttpResponse:
        """Make one attempt, and return the answer whatever its status. Raises what `HttpClient.send` raises.

        Args:
            call: What to send.
            request: Where to send it, and within which limits. Its own headers are sent unsigned.
            region: The region of the signature's scope.
            key: Signs the call.
        """
        url = urlsplit(request.url)
        signed = sign_post(
            quote(url.path or "/"),  # a signature covers the path encoded a second time
            {"host": url.netloc, **call.headers},
            call.body,
            key,
            region=region,
            service=call.service,
            now_s=self._wall_clock(),
        )
        headers = {**signed, **request.headers}
        return await self._http.send(
            replace(request, method="POST", headers=headers, body=call.body)
        )
