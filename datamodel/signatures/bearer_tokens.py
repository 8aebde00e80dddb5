"""Bearer tokens for gRPC: a signed request without a body, which stands for its key until it expires.

    token = "quorate1." · base64url(JSON object with the request's headers)

The request is a POST to `PATH`, which no method has. So a token signs no call, and no call's signature
is a token. It must sign `x-amz-expires` and `x-quorate-cluster`. Nothing is stored: a token is checked like any
signature, each time that it is used, and so ends with its key.
"""

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from functools import lru_cache
from typing import Final

import msgspec
from msgspec.structs import replace

from datamodel.errors import DynamoDBError, IncompleteSignatureError
from datamodel.signatures.claims import SignedRequest, grpc_request, read_claim
from datamodel.signatures.signing import AccessKey, sign_post

PATH: Final = "/quorate.v1.DynamoDB"
PREFIX: Final = "quorate1."
LIFE_S_MAX: Final = 3600
TOKENS_CACHED: Final = 256
"""Maximum parsed tokens that are kept. gRPC limits each to 16 KB."""

_LIFE, _CLUSTER = b"x-amz-expires", b"x-quorate-cluster"
_MALFORMED: Final = "The bearer token is malformed"
_decode: Final = msgspec.json.Decoder(dict[str, str]).decode


def new_token(key: AccessKey, cluster_id: str, region: str, life_s: int, now_s: float) -> str:
    """Return a token that one cluster takes for this key, from `now_s` in Unix seconds."""
    named = {_LIFE.decode(): str(life_s), _CLUSTER.decode(): cluster_id}
    headers = sign_post(PATH, named, b"", key, region=region, service="dynamodb", now_s=now_s)
    return PREFIX + urlsafe_b64encode(msgspec.json.encode(headers)).decode().rstrip("=")


def as_request(token: str, now_s: float) -> SignedRequest:
    """Return the request in a token, as if it arrived now. Raises `IncompleteSignatureError`."""
    return replace(_parse(token), received_at=now_s)


def region_of(token: str) -> str:
    """Return the region that a token names, proven or not; empty if it is malformed."""
    try:
        return read_claim(_parse(token)).signer.region
    except DynamoDBError:
        return ""


@lru_cache(maxsize=TOKENS_CACHED)
def _parse(token: str) -> SignedRequest:
    try:
        headers = _decode(urlsafe_b64decode(token.removeprefix(PREFIX) + "=="))
        request = grpc_request(PATH, headers.items(), b"", 0.0)
        life, cluster = request.headers[_LIFE], request.headers[_CLUSTER]
        signed = read_claim(request).signer.names
    except (ValueError, KeyError, DynamoDBError):
        raise IncompleteSignatureError(_MALFORMED) from None
    if not (token.startswith(PREFIX) and _LIFE in signed and _CLUSTER in signed):
        raise IncompleteSignatureError(_MALFORMED)
    if not re.fullmatch(rb"\d{1,6}", life) or not 1 <= int(life) <= LIFE_S_MAX:
        raise IncompleteSignatureError(
            f"A bearer token must expire after 1 to {LIFE_S_MAX} seconds"
        )
    return replace(request, life_s=int(life), cluster_id=cluster.decode())
