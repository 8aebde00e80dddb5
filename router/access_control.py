"""The mode of access in one router, and what follows from a refusal in each mode."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from copy import copy
from typing import Any, Generic, Protocol, TypeVar

from catalog.access_rows import AuthMode
from datamodel.errors import (
    DynamoDBError,
)
from datamodel.signatures.claims import (
    loggable_key_id,
    loggable_message,
)
from router.request_context import RequestContext
from runtime.access.authentication import Authenticator
from runtime.access.identities import Identities
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import SecretCipher
from runtime.encryption.key_permissions import KeyPermissions
from runtime.encryption.table_keys import TableKeys

log = logging.getLogger(__name__)

# Under `report`, each caller's refusal is logged once in this interval, and their total number is limited too.
REPORT_INTERVAL_S = 60.0
REPORTS_MAX = 100


class _Named(Protocol):
    @property
    def operation(self) -> str: ...


_Caller = TypeVar("_Caller", bound=_Named)
"""What observers are given: `context.Caller`, whose module imports this one."""


class AccessControl(Generic[_Caller]):
    """The state that authentication, authorisation, IAM, STS and the audit trail of one router share.

    Attributes:
        mode: The mode that holds now.
        is_open: Whether that is `open`.
        mode_known: Set once the catalog has been loaded, and its stored mode taken into account.
        identities: Users, roles and keys.
        secret_cipher: Encrypts and decrypts secrets.
        kms_cipher: Encrypts and decrypts with KMS keys.
        table_keys: Finds and tries the KMS keys of tables.
        key_permissions: Says who may use the key of a table.
        authenticator: Checks signatures.
        find_issuer_keys: Takes an OIDC issuer's URL and a key id, as `sts.issuer_keys.IssuerKeys.find`.
        observed: The operations, or prefixes such as `IAM.`, whose every call is observed. Of others only refusals
            are.
        observers: Each is called once when such a call ends, with the body of its success or with its error. A
            `LongCall` also calls them while it runs.
        refusals: Refused calls by mode and error code. The router's metrics show them.
        other_regions: The other regions that the cluster knows, each with its URL for clients, or an empty text.
    """

    def __init__(
        self,
        now: Callable[[], float],
        *,
        identities: Identities,
        secret_cipher: SecretCipher,
        kms_cipher: KmsCipher,
        table_keys: TableKeys,
        key_permissions: KeyPermissions,
        authenticator: Authenticator,
        find_issuer_keys: Callable[[str, str | None], Awaitable[list[dict[str, Any]]]],
        refusals: Counter[tuple[str, str]],
    ) -> None:
        """Create the access control in mode `open`. `now` gives monotonic seconds."""
        self.identities = identities
        self.secret_cipher = secret_cipher
        self.kms_cipher = kms_cipher
        self.table_keys = table_keys
        self.key_permissions = key_permissions
        self.authenticator = authenticator
        self.find_issuer_keys = find_issuer_keys
        self.mode = AuthMode.OPEN
        self.is_open = True
        self.mode_known = asyncio.Event()
        self.observed: set[str] = set()
        self.observers: list[Callable[[_Caller, bytes, DynamoDBError | None], None]] = []
        self.refusals = refusals
        self.other_regions: dict[str, str] = {}
        self._now = now
        self._reported: set[tuple[str, str, str]] = set()
        self._reported_since = 0.0

    def set_mode(self, mode: AuthMode) -> None:
        """Change the mode."""
        self.mode = mode
        self.is_open = mode is AuthMode.OPEN

    def refuse(self, context: RequestContext, operation: str, error: DynamoDBError) -> None:
        """Raise the error under `enforce`; log it and return under `report`. Each call is counted once."""
        if self.is_open:
            return
        if context.refusal is None:
            # A copy has no traceback, which would keep the request's body alive in a cycle.
            context.refusal = copy(error)
            context.is_observed = True
            self.refusals[self.mode.value, error.code] += 1
            if self.mode is AuthMode.REPORT:
                self._report(context, operation, error)
        if self.mode is AuthMode.ENFORCE:
            raise error

    def _report(self, context: RequestContext, operation: str, error: DynamoDBError) -> None:
        if self._now() - self._reported_since >= REPORT_INTERVAL_S:
            self._reported_since = self._now()
            self._reported.clear()
        source_ip = context.source_ip()
        report = (source_ip, operation, error.code)
        if report in self._reported or len(self._reported) >= REPORTS_MAX:
            return
        self._reported.add(report)
        log.warning(
            "request would be refused",
            extra={
                "operation": operation,
                "code": error.code,
                "reason": loggable_message(error),
                "source_ip": source_ip,
                "access_key_id": loggable_key_id(context.claimed_key_id()),
                "user_agent": context.user_agent(),
            },
        )

    def finished(self, caller: _Caller, answer: bytes, error: DynamoDBError | None) -> None:
        """Notify the observers that a call has ended. What one of them raises is logged."""
        for observer in self.observers:
            try:
                observer(caller, answer, error)
            except Exception:
                log.exception("observer failed", extra={"operation": caller.operation})
