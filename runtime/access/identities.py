"""A process's access to identities: credentials from memory, fresh reads, and serialisable changes.

Every change rewrites the one `Revision` row on the condition that it is still as the change found it. So rules that
span rows (unique names, quotas, "detach before you delete") hold however many processes write.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, TypeVar

from msgspec.structs import replace

from catalog.identities.console_sessions import ConsoleSession, console_session, has_ended
from catalog.identities.directory import Directory, Draft
from catalog.identities.ids import SESSION_KEY_PREFIX, RandomBytes
from catalog.identities.permissions import user_principal
from catalog.identities.rows import (
    ROOT_ID,
    AccessKey,
    IdentityRow,
    KeyUse,
    Revision,
    SignOuts,
    User,
    secret_context,
)
from catalog.identities.sessions import Session, session_principal
from datamodel.errors import ExpiredTokenError, ServiceUnavailableError, UnrecognizedClientError
from datamodel.policies.principals import Principal, root_principal
from runtime.access.secret_cipher import DecryptionError, KeyringLocked, SecretCipher
from runtime.access.session_tokens import open_session
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    RowWrite,
    WriteConflict,
    WriteContention,
    WriteOutcomeUnknown,
    insert,
    remove,
    update,
)
from runtime.cluster.catalog_view import RowChange

log = logging.getLogger(__name__)

ATTEMPTS_MAX: Final = 50
"""Maximum attempts at a change that keeps conflicting with other processes' writes."""
CHANGE_TIMEOUT_S: Final = 15.0
"""The longest that a change takes, including its wait for earlier changes of this process."""
PENDING_CHANGES_MAX: Final = 256
"""Maximum number of this process's changes that are running or waiting; one more is refused."""
CHANGES_REMEMBERED: Final = 32
"""A write whose answer was lost can be recognised until this many later changes have been made."""
SESSIONS_CACHED_MAX: Final = 4096
"""Maximum number of decrypted session tokens in the cache. The oldest is evicted first."""

_INVALID_TOKEN: Final = "The security token included in the request is invalid"
_T = TypeVar("_T")


class UnknownAccessKey(UnrecognizedClientError):
    """This process knows no such active key. `Identities.sync` helps if the key is very new."""

    default_message = f"{_INVALID_TOKEN}."


class UnprovenSession(UnrecognizedClientError):
    """The session was issued only because the mode was not `enforce`. It names a `principal` but proves nothing."""

    default_message = _INVALID_TOKEN
    principal: Principal


@dataclass(frozen=True, slots=True)
class Credential:
    """The secret that a request must be signed with, and who the caller is if it was."""

    secret: str = field(repr=False)
    principal: Principal


class Identities:
    """The identities for one process. All methods run on the loop's thread.

    Attributes:
        directory: The identities in memory. It follows the catalog's feed.
        root: The account's root user, without an access key.
        generation: Grows with every change of an entity or a key. A cache of principals must be emptied then.
    """

    def __init__(
        self,
        catalog: CatalogClient,
        secret_cipher: SecretCipher,
        account_id: str,
        random_bytes: RandomBytes,
    ) -> None:
        self.directory = Directory(catalog.view, account_id)
        self.root = root_principal(account_id)
        self.generation = 0
        self._catalog = catalog
        self._secret_cipher = secret_cipher
        self._random_bytes = random_bytes
        self._credentials: dict[str, Credential] = {}  # at most one for each stored key
        self._damaged: set[str] = set()  # at most one for each stored key
        self._sessions: dict[tuple[str, str, int], tuple[Session, Credential]] = {}
        self._synced_version = 0
        self._changing = asyncio.Lock()
        self._pending_changes = 0
        catalog.subscribe(self._invalidate)

    def _invalidate(self, changes: list[RowChange]) -> None:
        for change in changes:
            row = change.old if change.new is None else change.new
            if isinstance(row, IdentityRow) and not isinstance(row, Revision | KeyUse | SignOuts):
                self.generation += 1
                self.directory.invalidate(type(row))
                self._credentials.clear()
                self._sessions.clear()
                self._damaged.clear()

    @property
    def revision(self) -> int:
        """The number of the last change that `directory` has."""
        return max((row.version for row in self.directory.all(Revision)), default=0)

    # --- credentials ---

    def find(self, access_key_id: str, session_token: str | None, now: float) -> Credential:
        """Return the credential of a key from memory. `now` is in Unix seconds.

        Raises:
            UnknownAccessKey: The key is unknown or inactive, or the owner of its session is unknown.
            UnrecognizedClientError: The token does not belong to the key.
            ExpiredTokenError: The session has expired, or was signed out of the console.
            ServiceUnavailableError: This process lacks the master key.
        """
        if session_token is not None and (session := console_session(session_token)):
            return self._find_console_session(access_key_id, session, now)
        return self._find_key(access_key_id, session_token, now)

    def _find_console_session(self, key_id: str, session: ConsoleSession, now: float) -> Credential:
        if session.is_too_long(now):
            raise UnrecognizedClientError(_INVALID_TOKEN)
        users = self._find_key(key_id, session.inner_token, now)
        if has_ended(self.directory, session, users.principal, now):
            raise ExpiredTokenError
        return Credential(session.secret(users.secret), users.principal)

    def _find_key(self, access_key_id: str, session_token: str | None, now: float) -> Credential:
        if session_token is not None and access_key_id.startswith(SESSION_KEY_PREFIX):
            return self._find_session(access_key_id, session_token, now)
        credential = self._credentials.get(access_key_id)
        if credential is None:
            credential = self._credentials[access_key_id] = self._load(access_key_id)
        if session_token is not None:
            raise UnrecognizedClientError(_INVALID_TOKEN)
        return credential

    def _find_session(self, key_id: str, token: str, now: float) -> Credential:
        cache_key = (key_id, token, self._secret_cipher.generation)
        found = self._sessions.get(cache_key)
        if found is None:
            found = self._load_session(key_id, token)
            if len(self._sessions) >= SESSIONS_CACHED_MAX:
                del self._sessions[next(iter(self._sessions))]
            self._sessions[cache_key] = found
        session, credential = found
        if now >= session.expires_s:
            raise ExpiredTokenError
        if not session.is_proven:
            unproven = UnprovenSession()
            unproven.principal = credential.principal
            raise unproven
        return credential

    def _load_session(self, key_id: str, token: str) -> tuple[Session, Credential]:
        try:
            secret, session = open_session(self._secret_cipher, key_id, token)
        except KeyringLocked as error:
            raise ServiceUnavailableError(str(error)) from None
        except DecryptionError:
            raise UnknownAccessKey(_INVALID_TOKEN) from None  # the keyring may be very new
        principal = session_principal(self.directory, session, key_id)
        # A session is never judged by older policies than those under which it was issued.
        if principal is None or self.revision < session.revision:
            raise UnknownAccessKey
        return session, Credential(secret, principal)

    def _load(self, key_id: str) -> Credential:
        key = self.directory.row(AccessKey, key_id)
        if key is None or not key.is_active:
            raise UnknownAccessKey
        if key.user_id == ROOT_ID:
            principal = root_principal(self.directory.account_id, key_id)
        elif (user := self.directory.row(User, key.user_id)) is not None:
            principal = user_principal(self.directory, user, key_id)
        else:
            raise UnknownAccessKey
        try:
            return Credential(self.secret_of(key), principal)
        except KeyringLocked as error:
            raise ServiceUnavailableError(str(error)) from None
        except DecryptionError:
            if key_id not in self._damaged:
                self._damaged.add(key_id)
                log.warning("an access key cannot be decrypted", extra={"access_key_id": key_id})
            raise UnknownAccessKey from None

    def secret_of(self, key: AccessKey) -> str:
        """Decrypt a key's secret. Raises `DecryptionError` or `KeyringLocked`."""
        return self._secret_cipher.open(key.sealed_secret, secret_context(key)).decode()

    # --- reading and writing the catalog ---

    async def sync(self) -> Revision:
        """Wait until `directory` has every change that was committed before this call; return the last of them.

        This costs one read of the catalog if nothing has changed since the previous call.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        found = await self._catalog.fetch_all(Revision)
        revision = found[0] if found else Revision()
        if revision.version > self._synced_version:
            await self._catalog.catch_up()
            known = self.directory.row(Revision, revision.id)
            if known is None or known.version < revision.version:
                raise CatalogUnavailable("the catalog's feed is behind")
            self._synced_version = max(self._synced_version, revision.version)
        return revision

    async def change(self, plan: Callable[[Draft], _T]) -> _T:
        """Apply a change at most once, as if no other change ran at the same time, and return the plan's result.

        Args:
            plan: Reads the draft's directory, and puts or deletes up to 50 rows. It runs again if another process
                writes first. An exception from it ends the change with nothing written.

        Raises:
            WriteContention: Other processes won every attempt, or too many changes wait; nothing was written.
            WriteOutcomeUnknown: The change may have been applied.
            CatalogUnavailable: Nothing was written.
            KeyringLocked: The change has a secret, and this process lacks the master key.
        """
        if self._pending_changes >= PENDING_CHANGES_MAX:
            raise WriteContention("too many changes of identities are waiting")
        self._pending_changes += 1
        unanswered: dict[str, _T] = {}
        try:
            async with asyncio.timeout(CHANGE_TIMEOUT_S), self._changing:
                result = await self._commit(plan, unanswered)
        except (CatalogUnavailable, TimeoutError) as error:
            if unanswered:
                raise WriteOutcomeUnknown("a change of identities was not answered") from error
            if isinstance(error, TimeoutError):
                raise CatalogUnavailable("a change of identities took too long") from error
            raise
        finally:
            self._pending_changes -= 1
        # Until the feed has passed the change, an earlier record could bring back a row that it deleted.
        with suppress(CatalogUnavailable):
            await self.sync()
        return result

    async def _commit(self, plan: Callable[[Draft], _T], unanswered: dict[str, _T]) -> _T:
        """Make the attempts. `unanswered` holds the results of those that may have been written, by change id."""
        based_on = 0
        for _ in range(ATTEMPTS_MAX):
            revision = await self.sync()
            for change_id in unanswered.keys() & revision.changes:
                return unanswered[change_id]
            if unanswered and revision.version - based_on > CHANGES_REMEMBERED:
                break
            if revision.version != based_on:
                unanswered.clear()  # their condition can no longer hold
            based_on = revision.version
            draft = Draft(self.directory)
            try:
                result = plan(draft)
            except Exception:
                # The directory may be ahead of `revision`, and the plan may have met its own late write there.
                if unanswered:
                    continue
                raise
            if not draft.rows and not unanswered:
                return result
            change_id = self._random_bytes(8).hex()
            writes = await self._writes(draft, revision, change_id)
            unanswered[change_id] = result
            try:
                await self._catalog.write(writes)
            except WriteOutcomeUnknown:
                continue
            except WriteConflict:
                del unanswered[change_id]
            except CatalogUnavailable:
                del unanswered[change_id]
                raise
            else:
                return result
        raise WriteContention("others are changing identities")

    async def _writes(self, draft: Draft, revision: Revision, change_id: str) -> list[RowWrite]:
        writes: list[RowWrite] = []
        keyring_check: list[RowWrite] = []
        version = revision.version + 1
        for (kind, row_id), row in draft.rows.items():
            if isinstance(row, AccessKey) and (secret := draft.secrets.get(row_id)) is not None:
                ciphertext, check = await self._secret_cipher.encrypt_for_row(
                    secret.encode(), secret_context(row)
                )
                row = replace(row, sealed_secret=ciphertext)
                # If the keyring is still as it was for the first secret, it was so for all.
                keyring_check = keyring_check or [check]
            old = self.directory.row(kind, row_id)
            if row is None:
                writes += [] if old is None else [remove(old)]
            elif old is None:
                # No earlier row with this id can have reached the revision's version.
                writes.append(insert(replace(row, version=version)))
            else:
                writes.append(update(replace(row, version=old.version + 1)))
        changes = (*revision.changes, change_id)[-CHANGES_REMEMBERED:]
        write = update if revision.version else insert
        return [*keyring_check, *writes, write(Revision(changes=changes, version=version))]
