"""Gives a cluster its first root key, exactly once, and replaces a lost one.

The key and the `Founding` row are written together. The row stays when the key is deleted, so a restart never
brings a revoked key back. A generated key is handed over after the write and marked as delivered after that.
A crash between the steps therefore repeats the delivery, and never loses the key.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import Final

from catalog.identities.directory import Draft
from catalog.identities.rows import ROOT_ID, AccessKey, Founding
from runtime.access.identities import Identities
from runtime.process.key_files import BadKey, KeyPair, new_access_key

log = logging.getLogger(__name__)

DELETIONS_MAX: Final = 40
"""Maximum number of keys that one write deletes."""


class RootKeys:
    """Makes root keys. Its coroutines raise what `Identities.change` and `deliver` raise, and may be repeated."""

    def __init__(
        self,
        identities: Identities,
        given: KeyPair | None,
        deliver: Callable[[KeyPair], Awaitable[None]],
        wall_clock: Callable[[], float],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        """Create it. `given` is the operator's choice of the first key; `deliver` hands over a generated one."""
        self.given = given
        self._identities = identities
        self._deliver = deliver
        self._wall_clock = wall_clock
        self._random_bytes = random_bytes

    @property
    def founding(self) -> Founding | None:
        """The `Founding` row; None until the cluster has had a root key."""
        return self._identities.directory.row(Founding, Founding().id)

    async def found(self) -> None:
        """Store the first root key unless there has been one. Raises `BadKey` if a user has the given id."""
        await self._identities.change(self._plan_founding)

    def _plan_founding(self, draft: Draft) -> None:
        if self.founding is not None:
            return
        if self.given is not None:
            self._put(draft, self.given)
            draft.put(Founding())
        else:  # also if root has keys: anybody could have made them while the cluster was open
            generated = new_access_key(self._random_bytes)
            self._put(draft, generated)
            draft.put(Founding(undelivered=generated.key_id))

    async def deliver(self) -> None:
        """Hand over the generated key, unless that has been done."""
        await self._identities.sync()
        founding = self.founding
        if founding is None or founding.undelivered is None:
            return
        if (key := self._identities.directory.row(AccessKey, founding.undelivered)) is not None:
            await self._deliver(KeyPair(key.id, self._identities.secret_of(key)))
            log.info("root key generated", extra={"access_key_id": key.id})
        await self._identities.change(lambda draft: draft.put(Founding()))

    async def reset(self) -> None:
        """Replace all root keys by a generated one, and hand it over."""
        generated = new_access_key(self._random_bytes)

        def plan(draft: Draft) -> None:
            for key in draft.directory.keys_of(ROOT_ID):
                draft.delete(key)
            self._put(draft, generated)
            draft.put(Founding())

        await self._identities.change(plan)
        await self._deliver(generated)

    async def delete_all(self) -> None:
        """Delete the access keys of root and of all users."""

        def plan(draft: Draft) -> bool:
            keys = list(draft.directory.all(AccessKey))
            for key in keys[:DELETIONS_MAX]:
                draft.delete(key)
            return bool(keys)

        while await self._identities.change(plan):
            pass

    def _put(self, draft: Draft, pair: KeyPair) -> None:
        taken = draft.directory.row(AccessKey, pair.key_id)
        if taken is not None and taken.user_id != ROOT_ID:
            raise BadKey(f"the root access key id {pair.key_id} belongs to a user")
        key = AccessKey(id=pair.key_id, user_id=ROOT_ID, created_s=int(self._wall_clock()))
        draft.put_key(key, pair.secret)
