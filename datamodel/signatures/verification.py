"""Checks a claim: first its date and scope, which need no key, then its signature.

The payload's hash is always that of the body. No service of this endpoint takes `UNSIGNED-PAYLOAD`, so a request
that was signed with it fails as any other mismatch does.
"""

import hmac
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from hashlib import sha256
from typing import Any, Final
from urllib.parse import quote_from_bytes

from datamodel.errors import IncompleteSignatureError, InvalidSignatureError
from datamodel.signatures.claims import ALGORITHM, Claim, SignedRequest, query_pairs, shown
from datamodel.signatures.regions import WRONG_REGION, is_global

SKEW_S_MAX: Final = 300
"""How far the date of a signature may be from the server's clock."""
SIGNING_KEYS_MAX: Final = 4096
"""Maximum cached derived keys. The least recently used one is evicted."""
DATES_MAX: Final = 1024
"""Maximum cached parsed dates. The least recently used one is evicted."""
BASIC_FORMAT: Final = "%Y%m%dT%H%M%SZ"
"""The format of a signature's date."""

_BLOCK_BYTES: Final = 64
_INNER_PAD: Final = bytes(byte ^ 0x36 for byte in range(256))
_OUTER_PAD: Final = bytes(byte ^ 0x5C for byte in range(256))
_TERMINATOR: Final = b"aws4_request"
_BASIC_DATE: Final = re.compile(rb"\d{8}T\d{6}Z")
_HTTP_FORMAT: Final = "%a, %d %b %Y %H:%M:%S"
_HTTP_DATE: Final = re.compile(rb"(\w{3}, \d\d \w{3} \d{4} [\d:]{8}) (?:GMT|[+-]0000)")


class SignatureExpired(InvalidSignatureError):
    """A signature or a bearer token is past its life."""


def check_claim(claim: Claim, request: SignedRequest, service: str, region: str) -> None:
    """Check all that can be checked without the key.

    Args:
        claim: What the request claims.
        request: The request.
        service: The signing name of the service that it calls, such as `dynamodb`.
        region: The cluster's region. IAM and STS also take us-east-1.

    Raises:
        IncompleteSignatureError: The date is malformed.
        InvalidSignatureError: The date or the scope is not accepted, or a header that must be signed is not.
    """
    signer = claim.signer
    signed_at, date = _read_date(claim.date)
    life_s = claim.expires_s or request.life_s or SKEW_S_MAX
    now = int(request.received_at)
    if not -SKEW_S_MAX <= now - signed_at <= life_s:
        raise _untimely(date.decode(), signed_at > now, now, life_s)
    if not request.is_grpc:
        if b"host" not in signer.names:
            raise _unsigned("Host")
        # Otherwise a signed GetItem could be sent again as a DeleteItem.
        if b"x-amz-target" not in signer.names and b"x-amz-target" in request.names:
            raise _unsigned("X-Amz-Target")
    complaints = ""
    if signer.region != region and not (
        (request.is_grpc and signer.region == "*") or is_global(signer.region, service)
    ):
        complaints += WRONG_REGION
    if signer.service != service:
        complaints += f"Credential should be scoped to correct service: '{service}'. "
    if signer.terminator != _TERMINATOR:
        complaints += (
            "Credential should be scoped with a valid terminator: 'aws4_request', "
            f"not '{shown(signer.terminator)}'. "
        )
    if signer.day != date[:8]:
        complaints += (
            "Date in Credential scope does not match YYYYMMDD "
            "from ISO-8601 version of date from HTTP. "
        )
    if complaints:
        raise InvalidSignatureError(complaints)


def check_signature(claim: Claim, request: SignedRequest, secret: str) -> None:
    """Raise `InvalidSignatureError` unless the request was signed with this secret. Compares in constant time."""
    signer = claim.signer
    try:
        headers = signer.canonical_headers(request)
    except KeyError:
        raise InvalidSignatureError from None
    query = request.query and _canonical_query(request.query)
    # Every service but S3 signs the path encoded once more.
    path = request.path if request.path == b"/" else quote_from_bytes(request.path).encode()
    canonical = b"\n".join((request.method, path, query, headers, request.payload_hash))
    copy_inner, copy_outer = _begun_hmac(secret, signer.scope)
    inner, outer = copy_inner(), copy_outer()
    digest = sha256(canonical).hexdigest().encode()
    inner.update(b"\n".join((ALGORITHM, _read_date(claim.date)[1], signer.scope, digest)))
    outer.update(inner.digest())
    if not hmac.compare_digest(outer.hexdigest().encode(), claim.signature):
        raise InvalidSignatureError


@lru_cache(maxsize=SIGNING_KEYS_MAX)
def _begun_hmac(secret: str, scope: bytes) -> tuple[Callable[[], Any], Callable[[], Any]]:
    """Return makers of HMAC's two hashes (RFC 2104), fed with the signing key.

    Copying these takes about half the time of `hmac.HMAC.copy` or `hmac.digest`. They are not fed with the
    request's time, because a cache that gains a small allocation every second fragments the heap.
    """
    key = signing_key(secret, scope).ljust(_BLOCK_BYTES, b"\0")
    return sha256(key.translate(_INNER_PAD)).copy, sha256(key.translate(_OUTER_PAD)).copy


@lru_cache(maxsize=SIGNING_KEYS_MAX)
def signing_key(secret: str, scope: bytes) -> bytes:
    """Derive the key that signs within one scope: a day, a region and a service."""
    key = b"AWS4" + secret.encode()
    for part in scope.split(b"/"):
        key = hmac.digest(key, part, "sha256")
    return key


def _canonical_query(query: bytes) -> bytes:
    pairs = sorted(
        (quote_from_bytes(name, safe=""), quote_from_bytes(value, safe=""))
        for name, value in query_pairs(query)
        if name != b"X-Amz-Signature"
    )
    return "&".join(map("=".join, pairs)).encode()


@lru_cache(maxsize=DATES_MAX)
def _read_date(text: bytes) -> tuple[int, bytes]:
    """Unix seconds and the basic format. botocore writes HTTP's format if a request has a `Date` header."""
    with suppress(ValueError):
        if _BASIC_DATE.fullmatch(text):
            return int(datetime.fromisoformat(text.decode()).timestamp()), text
        if found := _HTTP_DATE.fullmatch(text):
            moment = datetime.strptime(found[1].decode(), _HTTP_FORMAT).replace(tzinfo=UTC)
            return int(moment.timestamp()), moment.strftime(BASIC_FORMAT).encode()
    raise IncompleteSignatureError(
        f"Date must be in ISO-8601 'basic format'. Got '{shown(text)}'. "
        "See http://en.wikipedia.org/wiki/ISO_8601"
    )


def _untimely(date: str, is_early: bool, now: int, life_s: int) -> InvalidSignatureError:
    def after(seconds: int) -> str:
        return datetime.fromtimestamp(now + seconds, UTC).strftime(BASIC_FORMAT)

    if is_early:
        return InvalidSignatureError(
            f"Signature not yet current: {date} is still later than {after(SKEW_S_MAX)} "
            f"({after(0)} + {SKEW_S_MAX // 60} min.)"
        )
    life = f"{life_s} sec." if life_s % 60 else f"{life_s // 60} min."
    return SignatureExpired(
        f"Signature expired: {date} is now earlier than {after(-life_s)} ({after(0)} - {life})"
    )


def _unsigned(header: str) -> InvalidSignatureError:
    return InvalidSignatureError(f"'{header}' must be a 'SignedHeader' in the AWS Authorization.")
