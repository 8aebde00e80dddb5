"""Signed calls of other AWS services, at the endpoints that the operator has named and at no others."""

import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote, urlsplit

import msgspec

from admin.control.triggers.context import Obstacle, TriggerContext
from datamodel.catalog.triggers.requests import PAYLOAD_BYTES_MAX
from datamodel.signatures.signing import sign_post
from runtime.objects.s3_service import S3Key, key_of_profile
from runtime.objects.store import StoreRefused
from runtime.process.http_client import BadAnswer, HttpRequest, HttpResponse

TIMEOUT_S: Final = 10.0
ANSWER_BYTES_MAX: Final = PAYLOAD_BYTES_MAX + (64 << 10)
NO_KEY: Final = "quorate"
"""Stands for both parts of a key where there is none. Emulators take any."""

_JSON: Final = {"sqs": ("AmazonSQS", "1.0"), "kinesis": ("Kinesis_20131202", "1.1")}


def endpoint_of(context: TriggerContext, service: str) -> str:
    """Return a service's URL. Raises `Obstacle` if it has none."""
    if not (url := context.options.endpoint(service)):
        raise Obstacle(
            f"The cluster cannot reach {service}: start its admins with --trigger-endpoints {service}=URL"
        )
    return url


class AwsClient:
    """One trigger's or function's client, with connections of its own. Every failure is an `Obstacle`."""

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
            raise Obstacle(f"{arn}: the answer to {operation} is not JSON") from None

    async def post(
        self,
        arn: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes,
        timeout_s: float = TIMEOUT_S,
    ) -> HttpResponse:
        """Send a request to the service and region of an ARN, and return its success."""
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
                    answer_bytes_max=ANSWER_BYTES_MAX,
                )
            )
        except (OSError, BadAnswer, ValueError) as error:
            raise Obstacle(f"{arn}: no answer ({type(error).__name__})") from None
        if not answer.is_success:
            # Not its message: that of a wrong signature repeats the session token.
            found = re.search(
                rb'(?:<Code>|"__type": ?"(?:[\w.]*#)?)([\w.]{1,80})', answer.body[:4096]
            )
            code = found[1].decode() if found else answer.headers.get("x-amzn-errortype", "")
            raise Obstacle(f"{arn}: status {answer.status} {code}")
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
            return key_of_profile(str(options.credentials_file), "default")
        except StoreRefused:
            raise Obstacle("The file of --trigger-credentials-file cannot be used") from None

    def close(self) -> None:
        """Close its connections."""
        self._http.close()
