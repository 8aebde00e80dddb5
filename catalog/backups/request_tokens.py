"""Client tokens of exports and bulk puts: a request that comes again gets what the first one started."""

from dataclasses import dataclass
from hashlib import sha256
from typing import Final

import msgspec

from catalog.json_rows import json_row_kind

TOKEN_LIFE_MS: Final = 8 * 3_600_000
"""The lifetime of a client token. After it, the same token starts a new operation."""
TOKEN_LENGTH_MAX: Final = 1024
"""Maximum length of a client token. The service names no limit, but rows keep the token."""


@dataclass(frozen=True, slots=True)
class TokenRow:
    """A token that has been used.

    Attributes:
        name: From `token_name`.
        fingerprint: The digest of the request that came with it.
        started_id: The id of the export or bulk operation.
        expires_ms: When it no longer counts.
    """

    name: str
    fingerprint: str
    started_id: str
    expires_ms: int
    version: int = 1


def token_name(operation: str, token: str) -> str:
    """The sort key of a token's row."""
    return sha256(f"{operation}/{token}".encode()).hexdigest()


def fingerprint(request: object) -> str:
    """A digest that is equal for equal requests, whatever the order of their members."""
    return sha256(msgspec.json.encode(request, order="sorted")).hexdigest()


REQUEST_TOKEN_ROWS: Final = json_row_kind("request_token", TokenRow, lambda row: row.name)
