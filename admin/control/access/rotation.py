"""Rotates the master key, and with it the data key, while requests go on.

1. `Rotation.begin` encrypts the keyring under the new master key and adds a data key, in one write.
2. When no process has objected for `ANNOUNCE_S` (`runtime.access.keyring_watch`), the material of KMS keys is
   encrypted under the new master key. Then the new data key becomes active.
3. Every access key's secret is re-encrypted.
4. When the longest session has ended, the older data keys are dropped.

The keyring's row says which step is next, so any admin can take over at any point:

    idle        oldest = active = newest    `begin` leads to announced, from any state
    announced   active < newest             step 2 is next
    retiring    oldest < active = newest    steps 3 and 4 are next, and lead to idle

Invariants:

- oldest <= active <= newest, and none of them decreases.
- A data key is dropped only after the secrets of access keys have been re-encrypted with a newer one.
- Each write to the keyring is conditional on its version, so an objection or a second rotation cancels it.

The disks and the backup store follow the keyring's master key separately (`admin.control.encryption.reconciler`).
"""

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, TypeAlias

from admin.control.access.kms_reconciler import KmsReconciler
from admin.control.encryption.account.history import retiring
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.identities.directory import Draft
from catalog.identities.rows import AccessKey
from runtime.access.identities import Identities
from runtime.access.keyring_watch import ANNOUNCE_S
from runtime.access.secret_cipher import (
    DecryptionError,
    KeyringLocked,
    MasterKey,
    SecretCipher,
    data_key_of,
    own_keys,
)
from runtime.cluster.catalog import CatalogClient, WritePlan, update
from runtime.encryption.needs import key_history

log = logging.getLogger(__name__)

RETIRE_AFTER_S: Final = 37 * 3600
"""How long old data keys are kept: the longest session (36 hours), and an hour for clock skew and late routers."""
DATA_KEYS_MAX: Final = 32
"""Maximum number of data keys in the keyring, at which a further rotation is refused. Each stays for
`RETIRE_AFTER_S`, so this keeps a script that rotates in a loop from growing the row without bound."""
REENCRYPTIONS_MAX: Final = 20
"""Maximum number of secrets that one write re-encrypts. A conflict repeats the whole write, so it is kept small."""
INTERVAL_S: Final = 2.0
"""Seconds between runs. The wait for objections is counted in runs, so this is a fraction of `ANNOUNCE_S`."""
ATTEMPTS_MAX: Final = 5
"""Attempts to begin a rotation. The write conflicts only with an objection or a step of an earlier rotation."""


Objection: TypeAlias = Callable[[str], Awaitable[str]]
"""Gets the id of a master key, and returns why it may be another cluster's; empty if it is not."""


class RotationRefused(Exception):
    """The rotation cannot begin. The message says what to do."""


class Rotation(Reconciler):
    """Begins a rotation on request, and takes its later steps as a reconciler."""

    name = "key rotation"

    def __init__(
        self,
        catalog: CatalogClient,
        secret_cipher: SecretCipher,
        identities: Identities,
        kms: KmsReconciler,
        wall_clock: Callable[[], float],
        deletion_clock: Callable[[], float],
        backup_hold: Callable[[], str] = str,
    ) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._secret_cipher = secret_cipher
        self._identities = identities
        self._kms = kms
        self._wall_clock = wall_clock
        self._deletion_clock = deletion_clock
        self._backup_hold = backup_hold
        # A version of the keyring, and for how many seconds it has stood without an objection.
        self._announced = (0, 0.0)
        # The data key with which this admin has found all secrets of access keys to be encrypted.
        self._reencrypted_for = 0

    async def begin(
        self, *, ends_sessions: bool, key_id: str = "", objection: Objection | None = None
    ) -> bool:
        """Change to this process's newest master key; return False if the cluster has that one already.

        Args:
            ends_sessions: Replace every data key that has encrypted a session, even if the master key stays.
            key_id: The id of that key, if the operator has named it. `objection` is then not asked.
            objection: Knows whether the key is another cluster's.

        Raises:
            RotationRefused, KeyringLocked: Nothing was changed.
            CatalogUnavailable: The call may be repeated.
        """

        async def plan() -> WritePlan[bool]:
            keyring = await self._secret_cipher.committed_keyring()
            present = self._secret_cipher.master_of(keyring)
            newest = own_keys(self._secret_cipher.master_keys())[-1]
            if key_id not in ("", newest.key_id):
                raise RotationRefused(f"its newest master key is {newest.key_id}, not {key_id}")
            if present == newest:
                if not ends_sessions:
                    return [], False
                if keyring.active < keyring.newest:  # the newest data key has encrypted nothing yet
                    following = replace(keyring, version=keyring.version + 1)
                else:
                    following = self._secret_cipher.rotated(keyring, newest)
                return [update(replace(following, ends_sessions=True))], False
            if not key_id and (reason := await self._why_unfit(present, newest, objection)):
                raise RotationRefused(
                    f"its newest master key, {newest.key_id}, {reason}. Add one with `quorate auth new-master-key`,"
                    f" or give --to-key {newest.key_id} if this cluster is to use it"
                )
            # The backups that exist would be encrypted again, under a key that nobody has saved.
            if reason := self._backup_hold():
                raise RotationRefused(reason)
            if keyring.newest - keyring.oldest + 1 >= DATA_KEYS_MAX and not ends_sessions:
                raise RotationRefused("too many rotations in a row: wait, or pass --end-sessions")
            keyring = replace(keyring, ends_sessions=keyring.ends_sessions or ends_sessions)
            retirement = await retiring(self._catalog, keyring.master_key_id)
            return [update(self._secret_cipher.rotated(keyring, newest)), retirement], True

        return await self._catalog.change(plan, ATTEMPTS_MAX)

    async def _why_unfit(
        self, present: MasterKey, newest: MasterKey, objection: Objection | None
    ) -> str:
        # Marking the cluster's key as read-only has made an older line the newest, and that key may have leaked.
        if present.is_read_only and newest.key_id in key_history(self._catalog.view).retired:
            return "is one that a rotation has replaced"
        return await objection(newest.key_id) if objection else ""

    def stale_keys(self, data_key: int) -> list[AccessKey]:
        """Return the access keys whose secrets are encrypted under a data key older than `data_key`."""
        stale = []
        for key in self._identities.directory.all(AccessKey):
            with suppress(DecryptionError):
                if data_key_of(key.sealed_secret) < data_key:
                    stale.append(key)
        return stale

    async def reconcile(self) -> None:
        """Take the next step of a rotation that is under way."""
        keyring = self._secret_cipher.keyring
        if keyring is None or keyring.oldest == keyring.newest:
            return
        assert keyring.oldest <= keyring.active <= keyring.newest, "the keyring has its active key"
        with suppress(KeyringLocked):  # the keyring's watch has logged it
            self._secret_cipher.check()
            if keyring.active < keyring.newest:
                await self._activate(keyring)
            else:
                await self._reencrypt(keyring)
                await self._retire(keyring)

    async def _activate(self, keyring: KeyringRow) -> None:
        """Step 2: count the time without objections, and activate the new data key once that is long enough."""
        # A read proves that the catalog is there, so that other processes could have objected. Time is counted in
        # runs, so an outage of the catalog does not count.
        version, quiet_s = self._announced
        self.forget()
        if await self._catalog.fetch(KeyringRow, CLUSTER) != keyring:
            return
        quiet_s = quiet_s + INTERVAL_S if version == keyring.version else 0.0
        self._announced = (keyring.version, quiet_s)
        if quiet_s >= ANNOUNCE_S:
            # The local copy of the catalog must have every KMS key, so that none stays under the old master key.
            await self._catalog.catch_up()
            await self._kms.rewrap(keyring)
            following = replace(
                keyring,
                active=keyring.newest,
                activated_at_ms=int(self._wall_clock() * 1000),
                waits_for="",
                version=keyring.version + 1,
            )
            await self._catalog.write([update(following)])
            log.info(
                "the keyring's new data key is now used to encrypt",
                extra={"master_key_id": keyring.master_key_id},
            )

    def forget(self) -> None:
        """Restart the wait for objections."""
        self._announced = (0, 0.0)

    async def _reencrypt(self, keyring: KeyringRow) -> None:
        """Step 3: re-encrypt secrets in batches, until a batch finds none under an older data key."""
        if self.stale_keys(keyring.active):
            # `quorate recover` can undo a rotation, and the next one then has the same number for its data key.
            self._reencrypted_for = 0
        while self._reencrypted_for != keyring.active:
            if not await self._identities.change(partial(self._plan_reencryption, keyring.active)):
                self._reencrypted_for = keyring.active

    def _plan_reencryption(self, active: int, draft: Draft) -> bool:
        for key in self.stale_keys(active):
            with suppress(DecryptionError):  # a damaged secret must not keep an old data key alive
                draft.put_key(key, self._identities.secret_of(key))
            if len(draft.rows) == REENCRYPTIONS_MAX:
                break
        return bool(draft.rows)

    async def _retire(self, keyring: KeyringRow) -> None:
        """Step 4: drop the older data keys once no session can need them, or at once if sessions are to end."""
        age_s = self._deletion_clock() - keyring.activated_at_ms / 1000
        if keyring.ends_sessions or age_s >= RETIRE_AFTER_S:
            await self._catalog.write([update(self._secret_cipher.pruned(keyring))])
            log.info(
                "dropped the older data keys from the keyring",
                extra={"master_key_id": keyring.master_key_id},
            )
