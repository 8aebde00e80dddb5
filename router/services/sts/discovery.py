"""Fetches an OIDC issuer's public keys: from a file, or by discovery over HTTPS.

Redirects are not followed. Files are read for every fetch, since Kubernetes replaces them.
"""

import asyncio
import re
import ssl
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import urlsplit

import msgspec

from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.http.client import AnswerTooLarge, BadAnswer, HttpClient, HttpRequest
from runtime.settings.oidc_issuers import KeySource
from runtime.trust import https_context

FETCH_TIMEOUT_S: Final = 5.0
"""The timeout for fetching the discovery document and the key set together."""
DOCUMENT_BYTES_MAX: Final = 512 << 10
"""Maximum size of an answer or a file. A larger one fails the fetch."""

Jwk: TypeAlias = dict[str, Any]

_VISIBLE_ASCII: Final = re.compile(r"[!-~]+")


class FetchFailed(Exception):
    """The keys could not be fetched. The message is for the operator and holds no secret."""


class _Configuration(msgspec.Struct):
    issuer: str
    jwks_uri: str


class _KeySet(msgspec.Struct):
    keys: list[Jwk]


async def fetch_keys(issuer: str, source: KeySource, http: HttpClient) -> list[Jwk]:
    """Return the keys of the issuer with this URL, which has no final slash. Raises `FetchFailed`."""
    try:
        async with asyncio.timeout(FETCH_TIMEOUT_S):
            if source.keys is None:
                document = await _discover(http, issuer, source)
            else:
                document = await MOUNTED_FILES.run(_read, source.keys)
        return msgspec.json.decode(document, type=_KeySet).keys
    except (OSError, ValueError, RecursionError, msgspec.DecodeError, BadAnswer) as error:
        raise FetchFailed(str(error) or type(error).__name__) from None


async def _discover(http: HttpClient, issuer: str, source: KeySource) -> bytes:
    tls, headers = await MOUNTED_FILES.run(_load_credentials, source)
    document = await _get(http, f"{issuer}/.well-known/openid-configuration", tls, headers)
    configuration = msgspec.json.decode(document, type=_Configuration)
    if configuration.issuer.rstrip("/") != issuer:
        raise FetchFailed(f"the discovery document is that of {configuration.issuer[:255]!r}")
    return await _get(http, configuration.jwks_uri, tls, headers)


def _read(file: Path) -> bytes:
    with file.open("rb") as stream:
        content = stream.read(DOCUMENT_BYTES_MAX + 1)
    if len(content) > DOCUMENT_BYTES_MAX:
        raise FetchFailed(f"{file} is too large")
    return content


def _load_credentials(source: KeySource) -> tuple[ssl.SSLContext, dict[str, str]]:
    tls = https_context(source.ca)
    if source.token is None:
        return tls, {}
    token = _read(source.token).decode("latin-1").strip()
    if not _VISIBLE_ASCII.fullmatch(token):
        raise FetchFailed(f"{source.token} holds no bearer token")
    return tls, {"authorization": f"Bearer {token}"}


async def _get(http: HttpClient, url: str, tls: ssl.SSLContext, headers: dict[str, str]) -> bytes:
    parts = urlsplit(url)
    if parts.scheme != "https" or not parts.hostname or not _VISIBLE_ASCII.fullmatch(url):
        raise FetchFailed(f"{url[:255]!r} is not an https:// URL")
    request = HttpRequest(
        method="GET",
        url=url,
        # The next fetch has a TLS context of its own, so it could not use this connection.
        headers={"user-agent": "quorate", "accept": "*/*", "connection": "close", **headers},
        timeout_s=FETCH_TIMEOUT_S,
        answer_bytes_max=DOCUMENT_BYTES_MAX,
        tls=tls,
    )
    try:
        answer = await http.send(request)
    except AnswerTooLarge:
        raise FetchFailed(f"the answer of {url[:255]} is too large") from None
    if answer.status != 200:
        raise FetchFailed(f"{url[:255]} answered with status {answer.status}")
    return answer.body
