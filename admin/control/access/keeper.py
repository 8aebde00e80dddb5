"""Ensures that a cluster which checks its callers has a root key, changes the stored mode, and reports on both."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from admin.control.access.root_key import RootKeys
from admin.control.access.rotation import RETIRE_AFTER_S, Rotation
from admin.control.encryption.states import without_master_key
from catalog.access_rows import CLUSTER, AuthMode, AuthModeRow
from catalog.identities.rows import ROOT_ID, AccessKey, OidcProvider, Role, User
from catalog.kms.rows import KmsGrant, KmsKey, master_key_ids
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.row_kinds import Row
from proto import admin_pb2
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.identities import Identities
from runtime.access.secret_cipher import DecryptionError, KeyringLocked, SecretCipher
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WritePlan, insert, update
from runtime.process.key_files import BadKey

log = logging.getLogger(__name__)

RETRY_S: Final = 0.25
ATTEMPTS_MAX: Final = 5

_GRANTS: Final[dict[str, type[Row]]] = {
    "access keys": AccessKey,
    "users": User,
    "roles": Role,
    "OIDC providers": OidcProvider,
    "KMS keys": KmsKey,
    "KMS grants": KmsGrant,
}


class AccessKeeper:
    """An admin's duties for access, and what its service offers of them."""

    def __init__(
        self,
        catalog: CatalogClient,
        secret_cipher: SecretCipher,
        identities: Identities,
        auth_mode: AuthModeFollower,
        root_keys: RootKeys,
        rotation: Rotation,
        acts: Callable[[], bool],
    ) -> None:
        """Create it. `acts` says whether this admin holds the lease; only then does it hand a key over."""
        self.rotation = rotation
        self._catalog = catalog
        self._secret_cipher = secret_cipher
        self._identities = identities
        self._auth_mode = auth_mode
        self._root_keys = root_keys
        self._acts = acts
        self._founding = asyncio.Lock()
        auth_mode.subscribe(self._notice_switch_by_flag)

    @property
    def lacks_root_key(self) -> bool:
        """Whether the cluster needs its first root key, or nobody has been given that key yet."""
        if (founding := self._root_keys.founding) is not None:
            return founding.undelivered is not None
        modes = {self._auth_mode.mode, self._auth_mode.stored or AuthMode.OPEN}
        return self._root_keys.given is not None or modes != {AuthMode.OPEN}

    async def run(self) -> None:
        """Provide the root key whenever it is lacking, until cancelled. The catalog must be loaded."""
        wakeup, told = asyncio.Event(), ""
        self._catalog.subscribe(lambda _: wakeup.set() if self.lacks_root_key else None)
        self._warn_of_unused_key()
        while True:
            while self.lacks_root_key:
                try:
                    await self.provide_root_key()
                except CatalogUnavailable:
                    pass
                except (KeyringLocked, DecryptionError, BadKey, OSError) as error:
                    if told != str(error):
                        told = str(error)
                        log.error("cannot provide a root key", extra={"reason": told})  # noqa: TRY400
                await asyncio.sleep(RETRY_S)
            wakeup.clear()
            await wakeup.wait()

    def _warn_of_unused_key(self) -> None:
        given = self._root_keys.given
        if given and self._root_keys.founding and given.key_id not in self._root_key_ids():
            log.warning(
                "the given root key is ignored: only a cluster's first one is taken from settings",
                extra={"access_key_id": given.key_id},
            )

    async def provide_root_key(self) -> None:
        """Make the first root key unless there has been one. Raises what `RootKeys` raises."""
        async with self._founding:
            earlier = self._grants() if self._root_keys.founding is None else []
            await self._root_keys.found()
            self._ask_for_review(earlier)
            if self._acts():
                await self._root_keys.deliver()

    async def store_mode(self, mode: AuthMode) -> None:
        """Change the mode of all processes that have no `--auth`. Raises `CatalogUnavailable`."""

        async def plan() -> WritePlan[None]:
            row = await self._catalog.fetch(AuthModeRow, CLUSTER)
            if row is None:
                return [insert(AuthModeRow(mode))], None
            return [update(AuthModeRow(mode, row.version + 1))], None

        closes = mode is AuthMode.ENFORCE and self._auth_mode.stored is not mode
        await self._catalog.change(plan, ATTEMPTS_MAX)
        if closes:
            self._ask_for_review(self._grants())

    def _notice_switch_by_flag(self, mode: AuthMode) -> None:
        closes = mode is AuthMode.ENFORCE and self._auth_mode.stored is not mode
        if closes and self._root_keys.founding is not None:  # otherwise founding asks
            self._ask_for_review(self._grants())

    def _grants(self) -> list[str]:
        counts = {name: len(self._catalog.view.rows(kind)) for name, kind in _GRANTS.items()}
        policies = self._catalog.view.rows(ResourcePolicyRow).values()
        counts["resource policies"] = sum(bool(row.document) for row in policies)
        return [f"{name}: {count}" for name, count in counts.items() if count]

    def _ask_for_review(self, grants: list[str]) -> None:
        if grants:
            log.warning(
                "review what anybody could create while the cluster was not enforcing",
                extra={"found": ", ".join(grants), "root_keys": ", ".join(self._root_key_ids())},
            )

    def state(self) -> admin_pb2.AccessState:
        """Return modes, key ids and the progress of a rotation. It holds no secret."""
        state = admin_pb2.AccessState(
            mode=self._auth_mode.mode.value,
            stored_mode=self._auth_mode.stored or "",
            is_set_by_flag=self._auth_mode.flag is not None,
            grants=self._grants(),
            root_key_ids=self._root_key_ids(),
            given_master_key_ids=[master.key_id for master in self._secret_cipher.master_keys()],
        )
        if (keyring := self._secret_cipher.keyring) is not None:
            state.master_key_id = keyring.master_key_id
            needed = master_key_ids(self._catalog.view.rows(KmsKey).values())
            state.needed_master_key_ids.extend(sorted(needed - {keyring.master_key_id}))
            behind = (
                without_master_key(self._catalog.view, keyring.master_key_id)
                if keyring.newest > 1
                else []
            )
            state.is_rotating = bool(behind)
            state.rotation_waits_for = keyring.waits_for or next(iter(behind), "")
            if keyring.oldest < keyring.newest:
                state.secrets_to_reseal = len(self.rotation.stale_keys(keyring.newest))
                state.is_rotating |= bool(
                    keyring.active < keyring.newest
                    or keyring.ends_sessions
                    or state.secrets_to_reseal
                )
                if not state.is_rotating:
                    state.old_keys_end_ms = keyring.activated_at_ms + RETIRE_AFTER_S * 1000
        return state

    def _root_key_ids(self) -> list[str]:
        return sorted(
            key.id for key in self._identities.directory.keys_of(ROOT_ID) if key.is_active
        )
