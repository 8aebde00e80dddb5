"""Opens each new keyring at once, and holds a rotation up while this process lacks the new master key.

A process that has the earlier data keys in memory can go on serving until the new one is used to encrypt. It
objects by rewriting the keyring's row, and the control plane goes on only when the row has stood still for
`ANNOUNCE_S`.
"""

import asyncio
import logging
from contextlib import suppress
from dataclasses import replace
from typing import Final

from catalog.access_rows import KeyringRow
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteConflict, update

log = logging.getLogger(__name__)

ANNOUNCE_S: Final = 10.0
"""How long a new keyring must stand without an objection before its data key is used. It spans five objections
(`RETRY_S`), so one that is lost or late does not let the rotation pass."""
RETRY_S: Final = 2.0
"""How often a process without the master key reads its file again, and objects."""


class KeyringWatch:
    """Watches the keyring from its creation until `stop`. Create it before the catalog is loaded."""

    def __init__(
        self, catalog: CatalogClient, secret_cipher: SecretCipher, process_name: str
    ) -> None:
        self._catalog = catalog
        self._secret_cipher = secret_cipher
        self._name = process_name
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = False
        self._has_other_key = False
        catalog.watch(KeyringRow, lambda _old, _new: self._look())
        catalog.subscribe_to_loads(self._look)

    @property
    def is_locked(self) -> bool:
        """Whether this process lacks the cluster's present master key."""
        return self._task is not None and not self._task.done()

    @property
    def is_shut_out(self) -> bool:
        """Whether this process lacks the master key, and cannot go on with data keys from before a rotation."""
        cipher = self._secret_cipher
        return self.is_locked if cipher.keyring is None else not cipher.is_usable

    @property
    def has_other_key(self) -> bool:
        """Whether this process had any master key when it last found that it lacks the cluster's."""
        return self._has_other_key

    @property
    def are_disks_encrypted(self) -> bool:
        """Whether the storage nodes say that they encrypt their disks."""
        return bool(self._catalog.identity.master_key_id)

    def stop(self) -> None:
        """Stop objecting to a rotation."""
        self._is_stopped = True
        if self._task is not None:
            self._task.cancel()

    def _look(self) -> None:
        if not self.is_locked and not self._is_stopped and (reason := self._problem()):
            log.error("cannot open the keyring", extra={"reason": reason})
            self._task = asyncio.get_running_loop().create_task(self._wait_for_key())

    def _problem(self) -> str:
        try:
            self._secret_cipher.check()
        except KeyringLocked as error:
            self._has_other_key = bool(self._secret_cipher.master_keys())
            return str(error)
        return ""

    async def _wait_for_key(self) -> None:
        """Object to the rotation again and again, until this process is given the master key."""
        while self._problem():
            keyring = self._secret_cipher.keyring
            # Only a process that can still serve objects. Holding the rotation up would not help any other.
            if keyring is not None and self._secret_cipher.is_usable:
                objection = replace(keyring, waits_for=self._name, version=keyring.version + 1)
                with suppress(CatalogUnavailable, WriteConflict):
                    await self._catalog.write([update(objection)])
            await asyncio.sleep(RETRY_S)
        log.info("opened the keyring: this process has the master key now")
