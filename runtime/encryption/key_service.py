"""The interface of a service that keeps KMS keys, and its two ways to fail.

A refusal stops a table, and an outage must not. So whatever is not clearly a refusal counts as an outage.
"""

from collections.abc import Mapping
from typing import Final, Protocol, TypeAlias

from datamodel.errors import AccessDeniedError, DynamoDBError, ValidationError

Context: TypeAlias = Mapping[str, str]
"""An encryption context."""

DENIED: Final = "AccessDeniedException"
_HEADLINES: Final = {
    "DisabledException": "KMS key disabled error",
    DENIED: "KMS key access denied error",
}


class KeyServiceError(Exception):
    """A key cannot be used now. The message holds no secret."""


class KeyServiceAway(KeyServiceError):
    """The service has not answered, or not about the key."""


class KeyRefused(KeyServiceError):
    """The key is disabled, gone or denied. The message has the form in which DynamoDB reports an error of KMS."""

    def __init__(self, code: str, message: str) -> None:
        self.code = code
        super().__init__(
            f"{_HEADLINES.get(code, 'KMS validation error')}: "
            f"com.amazonaws.services.kms.model.{'AWSKMSException' if code == DENIED else code}: "
            f"{message} (Service: AWSKMS; Status Code: 400; Error Code: {code}; Proxy: null)"
        )

    def for_client(self) -> DynamoDBError:
        """Return the error for a request that names the key."""
        return (AccessDeniedError if self.code == DENIED else ValidationError)(str(self))


class KeyService(Protocol):
    """Wraps secrets under the keys that it keeps. Every call may raise a `KeyServiceError`."""

    async def generate(self, key: str, context: Context) -> tuple[str, bytes, bytes]:
        """Return the ARN of the key with this id, ARN or alias, a new secret of 32 bytes, and that one wrapped."""

    async def unwrap(self, arn: str, wrapped: bytes, context: Context) -> bytes:
        """Return the secret that the key has wrapped with this context."""

    async def wrap(self, arn: str, secret: bytes, context: Context) -> bytes:
        """Wrap a secret that another key, perhaps of another service, had wrapped before."""
