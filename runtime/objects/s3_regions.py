"""Asks an S3 service in which region a bucket lies.

S3 names the region in a header of every answer about the bucket, even to a request without a signature. `obstore`
does not show the headers of a refusal, so the request is made here.
"""

import http.client
import urllib.request
from contextlib import closing

from runtime.objects.s3_service import S3Service
from runtime.trust import https_context


def ask_region(service: S3Service, bucket: str, timeout_s: float) -> str:
    """Return the unchecked text of `x-amz-bucket-region`, or "" without such an answer. Blocks."""
    url = service.virtual_host_url(bucket) or f"{service.endpoint}/{bucket}"
    try:
        tls = https_context()
        if service.authorities:
            tls.load_verify_locations(cadata=service.authorities.decode("ascii", "ignore"))
        # An opener with only these handlers follows no redirect, and takes any status as an answer.
        opener = urllib.request.OpenerDirector()
        opener.add_handler(urllib.request.ProxyHandler({} if service.loopback_host else None))
        opener.add_handler(urllib.request.HTTPHandler())
        opener.add_handler(urllib.request.HTTPSHandler(context=tls))
        request = urllib.request.Request(url, method="HEAD")
        with closing(opener.open(request, timeout=timeout_s)) as answer:
            return str(answer.headers.get("x-amz-bucket-region", ""))
    except (OSError, http.client.HTTPException):
        return ""
