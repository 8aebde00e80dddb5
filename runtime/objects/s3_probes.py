"""Asks an S3 service what `obstore` does not show: the headers of a refusal, and the body of a listing."""

import http.client
import urllib.request
from contextlib import closing
from typing import Final

from runtime.objects.s3_service import S3Service
from runtime.trust import https_context

_START_BYTES: Final = 256
"""Enough of a body for the XML declaration and the name of the root element."""


def ask_region(service: S3Service, bucket: str, timeout_s: float) -> str:
    """Return the unchecked text of `x-amz-bucket-region`, or "" without such an answer. Blocks.

    S3 names the region in every answer about the bucket, even to a request without a signature.
    """
    url = service.virtual_host_url(bucket) or f"{service.endpoint}/{bucket}"
    try:
        with closing(_open(service, "HEAD", url, timeout_s)) as answer:
            return str(answer.headers.get("x-amz-bucket-region", ""))
    except (OSError, http.client.HTTPException):
        return ""


def hides_error(service: S3Service, signed_url: str, timeout_s: float) -> bool:
    """Whether a GET is answered with an error under status 200. Any other outcome proves nothing. Blocks."""
    try:
        with closing(_open(service, "GET", signed_url, timeout_s)) as answer:
            return answer.status == http.client.OK and b"<Error" in answer.read(_START_BYTES)
    except (OSError, http.client.HTTPException):
        return False


def _open(service: S3Service, method: str, url: str, timeout_s: float) -> http.client.HTTPResponse:
    tls = https_context()
    if service.authorities:
        tls.load_verify_locations(cadata=service.authorities.decode("ascii", "ignore"))
    # An opener with only these handlers follows no redirect, and takes any status as an answer.
    opener = urllib.request.OpenerDirector()
    opener.add_handler(urllib.request.ProxyHandler({} if service.loopback_host else None))
    opener.add_handler(urllib.request.HTTPHandler())
    opener.add_handler(urllib.request.HTTPSHandler(context=tls))
    request = urllib.request.Request(url, method=method)
    answer: http.client.HTTPResponse = opener.open(request, timeout=timeout_s)
    return answer
