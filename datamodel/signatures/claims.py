"""Reads what a request says about its own signature, from the Authorization header or from the query.

Refusals have DynamoDB's texts and order, as the authors of ExtendDB and dynalite observed them. No text repeats a
signature or a token.
"""

import re
from base64 import b64encode
from collections.abc import Iterable, Mapping
from functools import lru_cache
from hashlib import sha256
from operator import itemgetter
from typing import Final
from urllib.parse import unquote_to_bytes

from msgspec import Struct

from datamodel.errors import (
    DynamoDBError,
    IncompleteSignatureError,
    InvalidSignatureError,
    MissingAuthenticationTokenError,
)

ALGORITHM: Final = b"AWS4-HMAC-SHA256"
KEY_ID_LENGTH_MAX: Final = 128
"""Maximum length of an access key's id."""
EXPIRES_S_MAX: Final = 7 * 86_400
"""The longest life of a presigned request."""
SIGNERS_MAX: Final = 4096
"""Maximum cached parsed Authorization headers. The least recently used one is evicted."""
CACHED_HEADER_BYTES_MAX: Final = 640
"""Maximum size of a cached Authorization header. A longer one is parsed each time."""
KEPT_NAMES_BYTES_MAX: Final = 4096
"""Maximum memory of a request's header names that a cached signer keeps."""

_NAME_OVERHEAD_BYTES: Final = 100
_PLAUSIBLE_KEY_ID: Final = re.compile(r"[A-Z0-9]{16,32}|[\w-]{1,15}", re.ASCII)
_SIGNATURE_LENGTH: Final = 64
_HEADER_PARTS: Final = (b"Credential", b"Signature", b"SignedHeaders")
_QUERY_PARTS: Final = (b"Algorithm", *_HEADER_PARTS, b"Date")
_SPACE, _TAB = b" \t"
_BLANKS: Final = re.compile(rb"[ \t]+")
_SEPARATORS: Final = re.compile(rb"[, \t]+")
_SIGNATURE: Final = re.compile(rb"[0-9a-fA-F]{64}")
_USUAL_HEADER: Final = re.compile(
    ALGORITHM + rb" Credential=([^, \t]+), ?SignedHeaders=([^, \t]+), ?Signature="
)


class SignedRequest(Struct, gc=False):
    """The parts of a request that a signature covers. The request need not have a signature.

    Attributes:
        method: The HTTP method.
        path: The path, without the query.
        query: The query as it was sent, without the question mark.
        headers: Each header once, without leading blanks. The values of a repeated header are joined by commas.
        names: For each lower-case name, its key in `headers`. Requests that spell alike should share this object.
        payload_hash: `hash_payload` of the body as it arrived, before decompression.
        received_at: Unix seconds on the machine's clock.
        is_grpc: gRPC hides the host from the server, so it is not signed. The region may be `*`.
        life_s: For how long a bearer token counts; 0 in any other request.
        cluster_id: The cluster that a bearer token is for; None in any other request.
    """

    method: bytes
    path: bytes
    query: bytes
    headers: Mapping[bytes, bytes]
    names: Mapping[bytes, bytes]
    payload_hash: bytes
    received_at: float
    is_grpc: bool = False
    life_s: int = 0
    cluster_id: str | None = None


class Signer:
    """The part of a claim that one client repeats all day: its key, the scope, and which headers it signs.

    Attributes:
        scope: `day/region/service/terminator`; each part is an attribute too.
        names: The signed headers, in lower case and sorted.
    """

    __slots__ = (
        "_pick",
        "_spelling",
        "_template",
        "access_key_id",
        "day",
        "names",
        "region",
        "scope",
        "service",
        "terminator",
    )

    def __init__(self, algorithm: bytes, credential: bytes, signed_headers: bytes) -> None:
        """Raises `IncompleteSignatureError` for another algorithm or a malformed credential."""
        if algorithm != ALGORITHM:
            raise IncompleteSignatureError(f"Unsupported AWS 'algorithm': '{shown(algorithm)}'. ")
        key, *scope = credential.rstrip(b"/").split(b"/")
        if len(scope) != 4:
            raise IncompleteSignatureError(
                "Credential must have exactly 5 slash-delimited elements, "
                f"e.g. keyid/date/region/service/term, got '{shown(credential)}'"
            )
        self.access_key_id = key.decode("latin-1")
        self.scope = b"/".join(scope)
        self.day, region, service, self.terminator = scope
        self.region, self.service = region.decode("latin-1"), service.decode("latin-1")
        self.names = tuple(sorted(set(signed_headers.lower().split(b";"))))
        escaped = [name.replace(b"%", b"%%") for name in self.names]
        self._template = b":%b\n".join(escaped) + b":%b\n\n" + b";".join(escaped)
        self._spelling: Mapping[bytes, bytes] | None = None

    def canonical_headers(self, request: SignedRequest) -> bytes:
        """The signed headers and their list, as the canonical request has them. `KeyError`: one is missing."""
        if request.names is not self._spelling:
            self._pick = itemgetter(*map(request.names.__getitem__, self.names))
            size = sum(map(len, request.names)) + _NAME_OVERHEAD_BYTES * len(request.names)
            self._spelling = request.names if size <= KEPT_NAMES_BYTES_MAX else None
        text: bytes = self._template % self._pick(request.headers)
        if _SPACE not in text and _TAB not in text:
            return text
        if _TAB in text or text.find(b"  ") >= 0 or text.find(b" \n") >= 0:
            return _BLANKS.sub(b" ", text).replace(b" \n", b"\n")
        return text


class Claim(Struct, gc=False):
    """A request's claim of who has signed it, and when. Nothing of it is proven yet.

    Attributes:
        signer: Key, scope and signed headers.
        date: As sent.
        signature: In hexadecimal.
        session_token: None if the request has none; an empty token counts as one.
        expires_s: The life of a presigned request; 0 if it states none.
    """

    signer: Signer
    date: bytes
    signature: bytes
    session_token: bytes | None
    expires_s: int = 0

    def __repr__(self) -> str:
        return f"Claim({self.signer.access_key_id!r})"


def hash_payload(payload: bytes) -> bytes:
    """The SHA-256 of a body, in hexadecimal."""
    return sha256(payload).hexdigest().encode()


def join_headers(headers: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
    """`SignedRequest.headers` from names and values in the order of their arrival."""
    values: dict[bytes, list[bytes]] = {}
    for name, value in headers:
        values.setdefault(name.lower(), []).append(value.strip())
    return {name: b",".join(each) for name, each in values.items()}


def grpc_request(
    method: str, metadata: Iterable[tuple[str, str | bytes]], message: bytes, received_at: float
) -> SignedRequest:
    """A gRPC call as a signed request. `method` is `/package.Service/Method`; `message` is as it arrived."""
    headers = join_headers(
        (name.encode(), value.encode(errors="replace"))
        for name, value in metadata
        if isinstance(value, str)
    )
    return SignedRequest(
        b"POST",
        method.encode(),
        b"",
        headers,
        {name: name for name in headers},
        hash_payload(message),
        received_at,
        is_grpc=True,
    )


def query_pairs(query: bytes) -> list[tuple[bytes, bytes]]:
    """The decoded names and values of a query."""
    parts = (part.partition(b"=") for part in query.replace(b"+", b" ").split(b"&") if part)
    return [(unquote_to_bytes(name), unquote_to_bytes(value)) for name, _, value in parts]


def shown(text: bytes) -> str:
    """A client's text for an error message, without anything that looks like a signature."""
    return _SIGNATURE.sub(b"...", text).decode("latin-1")


def loggable_key_id(claimed: str) -> str:
    """An unproven key id, or an empty text if it looks like a secret. Callers mix the two up."""
    return claimed if _PLAUSIBLE_KEY_ID.fullmatch(claimed) else ""


def loggable_message(error: DynamoDBError) -> str:
    """An error's message, or an empty text if it may quote the Authorization header."""
    return "" if isinstance(error, IncompleteSignatureError) else error.message


def read_claim(request: SignedRequest) -> Claim:
    """What a request claims.

    Raises:
        MissingAuthenticationTokenError: It is not signed.
        IncompleteSignatureError: A part is missing or malformed.
        InvalidSignatureError: It is signed in both ways.
    """
    headers, names = request.headers, request.names
    header = headers[names[b"authorization"]] if b"authorization" in names else b""
    token = headers[names[b"x-amz-security-token"]] if b"x-amz-security-token" in names else None
    if request.query:
        parameters = dict(query_pairs(request.query))
        if b"X-Amz-Algorithm" in parameters:
            if b"authorization" in names:
                raise InvalidSignatureError(
                    "Found both 'X-Amz-Algorithm' as a query-string param "
                    "and 'Authorization' as HTTP header."
                )
            return _read_query(parameters, token)
    date = headers.get(names.get(b"x-amz-date") or names.get(b"date", b""), b"").rstrip()
    if date and len(header) <= CACHED_HEADER_BYTES_MAX:
        signer = _usual_signer(header[:-_SIGNATURE_LENGTH])
        if signer is not None:
            return Claim(signer, date, header[-_SIGNATURE_LENGTH:], token)
    return _read_header(header.strip(), date, token)


@lru_cache(maxsize=SIGNERS_MAX)
def _usual_signer(before_signature: bytes) -> Signer | None:
    found = _USUAL_HEADER.fullmatch(before_signature)
    return None if found is None else Signer(ALGORITHM, found[1], found[2])


def _read_header(header: bytes, date: bytes, token: bytes | None) -> Claim:
    _check_scheme(header)
    algorithm, *parts = filter(None, _SEPARATORS.split(header))
    hashed = b64encode(sha256(header.decode("latin-1").encode()).digest()).decode()
    values = {}
    for part in parts:
        name, equals, value = part.partition(b"=")
        if not equals or not name:
            raise IncompleteSignatureError(
                f"Invalid key=value pair (missing {'key' if equals else 'equal-sign'}) in "
                f"Authorization header (hashed with SHA-256 and encoded with Base64): '{hashed}'."
            )
        values[name] = value
    missing = [f"'{name.decode()}' parameter" for name in _HEADER_PARTS if name not in values]
    if not date:
        missing.append("existence of either a 'X-Amz-Date' or a 'Date' header")
    if missing:
        raise IncompleteSignatureError(
            "".join(f"Authorization header requires {each}. " for each in missing)
            + f"(Hashed with SHA-256 and encoded with Base64) Authorization={hashed}"
        )
    signer = Signer(algorithm, values[b"Credential"], values[b"SignedHeaders"])
    return Claim(signer, date, values[b"Signature"], token)


def _check_scheme(header: bytes) -> None:
    if header.startswith(b"AWS4-"):
        return
    lower = header.lower()
    if lower.startswith(b"aws4-"):
        raise IncompleteSignatureError(f"Algorithm must start with 'AWS4-'; got '{shown(header)}'")
    if lower.startswith(b"bearer "):
        raise MissingAuthenticationTokenError("Missing Authentication Token")
    raise MissingAuthenticationTokenError


def _read_query(parameters: Mapping[bytes, bytes], token: bytes | None) -> Claim:
    values = {name: parameters.get(b"X-Amz-" + name, b"") for name in _QUERY_PARTS}
    missing = "".join(
        f"AWS query-string parameters must include 'X-Amz-{name.decode()}'. "
        for name, value in values.items()
        if not value
    )
    if missing:
        raise IncompleteSignatureError(missing + "Re-examine the query-string parameters.")
    return Claim(
        Signer(values[b"Algorithm"], values[b"Credential"], values[b"SignedHeaders"]),
        values[b"Date"],
        values[b"Signature"],
        parameters.get(b"X-Amz-Security-Token", token),
        _read_expires(parameters.get(b"X-Amz-Expires")),
    )


def _read_expires(text: bytes | None) -> int:
    if text is None:
        return 0
    if not re.fullmatch(rb"\d{1,6}", text) or not 1 <= int(text) <= EXPIRES_S_MAX:
        raise IncompleteSignatureError(
            f"X-Amz-Expires must be a number of seconds from 1 to {EXPIRES_S_MAX}."
        )
    return int(text)
