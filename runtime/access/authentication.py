"""Finds out who has signed a request, for routers and admins.

Keys come from memory, which the catalog's feed keeps current. The feed may come from a replica that is cut off, so
the copy counts as confirmed only when it has been compared with the leader's. That happens at intervals, and for a
key that is not in memory.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from datamodel.errors import DynamoDBError, InvalidSignatureError, ServiceUnavailableError
from datamodel.policies.principals import Principal
from datamodel.signatures.claims import KEY_ID_LENGTH_MAX, Claim, SignedRequest, read_claim
from datamodel.signatures.verification import check_claim, check_signature
from runtime.access.identities import Credential, Identities, UnknownAccessKey, UnprovenSession
from runtime.access.key_usage import KeyUsage
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable

SYNC_INTERVAL_S: Final = 0.05
"""The least time between two reads of the catalog. All requests that wait share the next read."""
WAIT_S_MAX: Final = 5.0
"""A request that waits longer for the catalog gets a 503."""
OVERDUE_WAIT_S: Final = 1.0
"""A request that waits only because the copy is older than `refresh_s` goes on with that copy after this time."""
WAITING_MAX: Final = 1000
"""Maximum number of requests that wait for a read of the catalog; one more gets a 503."""
IDLE_CONFIRMATIONS: Final = 10
"""How often a process without requests confirms its copy within `stale_max_s`."""
UNKNOWN_KEYS_MAX: Final = 4096
"""Maximum number of unknown access keys that are cached to avoid another lookup. A full cache is cleared."""


class NeedsCatalog(Exception):
    """The request cannot be authenticated from memory. `error` is the answer for a caller that does not wait."""

    def __init__(self, error: DynamoDBError) -> None:
        super().__init__()
        self.error = error


class Authenticator:
    """Checks the signatures of one process. All methods run on the loop's thread."""

    def __init__(
        self,
        catalog: CatalogClient,
        identities: Identities,
        region: str,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        stale_max_s: float,
        refresh_s: float = 5.0,
        cluster_id: Callable[[], str] = str,
    ) -> None:
        """Create it before the catalog is started.

        Args:
            catalog: The process's catalog.
            identities: Its identities.
            region: The cluster's region.
            now: Monotonic seconds.
            wall_clock: Unix seconds, by which sessions expire.
            stale_max_s: How long known keys count without word from the catalog.
            refresh_s: After half of this time without word, a request starts a read of the catalog. After all of
                it, a request waits for that read, unless the last one has failed.
            cluster_id: Returns the id of the cluster, or nothing while that is not known.
        """
        self._catalog = catalog
        self._identities = identities
        self._usage = KeyUsage(identities)
        self._region = region
        self._cluster_id = cluster_id
        self._now = now
        self._wall_clock = wall_clock
        self._stale_max_s = stale_max_s
        self._refresh_s = refresh_s
        self._silence_s = min(refresh_s, stale_max_s) / 2
        self._confirmed_at = float("-inf")
        self._unknown: set[str] = set()
        self._waiting: list[asyncio.Future[bool]] = []
        self._syncing: asyncio.Task[None] | None = None
        self._is_catalog_away = False
        self._is_stopped = False
        catalog.subscribe_to_loads(self._note_confirmation)
        catalog.subscribe_to_feed_pages(self._confirm_while_idle)

    def stop(self) -> None:
        """Cancel the reads and writes of the catalog that are in progress."""
        self._is_stopped = True
        self._usage.stop()
        if self._syncing is not None:
            self._syncing.cancel()

    def authenticate_at_once(
        self, request: SignedRequest, service: str, would_wait: bool = False
    ) -> Principal:
        """Authenticate from memory, and raise `NeedsCatalog` instead of waiting.

        `would_wait` says that the caller turns to `authenticate` then. Others accept a copy older than `refresh_s`.
        """
        if self._now() - self._confirmed_at > self._silence_s:
            self._start_syncing()
            if self._is_stale() or (would_wait and self._is_overdue()):
                raise NeedsCatalog(ServiceUnavailableError())
        claim = self._claim_of(request, service)
        credential = self._find(claim)
        check_signature(claim, request, credential.secret)
        self._usage.note(claim.signer.access_key_id, service, self._wall_clock())
        return credential.principal

    async def authenticate(self, request: SignedRequest, service: str) -> Principal:
        """Return who has signed a request to a service, such as `dynamodb`.

        Raises:
            ServiceUnavailableError: The answer needs the catalog, which is away.
            DynamoDBError: AWS's refusal of the signature, the key or the token.
        """
        await self.check_catalog()
        claim = self._claim_of(request, service)
        credential = await self._look_up(claim)
        check_signature(claim, request, credential.secret)
        self._usage.note(claim.signer.access_key_id, service, self._wall_clock())
        return credential.principal

    def cluster_id(self) -> str:
        """Return the id that bearer tokens must name. Raises `ServiceUnavailableError` until it is known."""
        if not (known := self._cluster_id()):
            raise ServiceUnavailableError
        return known

    def _claim_of(self, request: SignedRequest, service: str) -> Claim:
        claim = read_claim(request)
        check_claim(claim, request, service, self._region)
        if request.cluster_id is not None and request.cluster_id != self.cluster_id():
            raise InvalidSignatureError("The bearer token is for another cluster")
        return claim

    async def believe(self, request: SignedRequest) -> Principal:
        """Return the owner of the key that a request names, without any proof. Raises as `authenticate`."""
        try:
            return (await self._look_up(read_claim(request))).principal
        except UnprovenSession as session:
            return session.principal

    async def refresh(self) -> None:
        """Bring the copy of the catalog up to date, if the catalog answers. Concurrent callers share one read."""
        with suppress(ServiceUnavailableError):
            await self._sync()

    async def check_catalog(self) -> None:
        """Raise `ServiceUnavailableError` if the identities in memory are too old and cannot be renewed."""
        if self._is_stale():
            await self._sync()
        elif self._is_overdue():
            with suppress(ServiceUnavailableError):
                await self._sync(OVERDUE_WAIT_S)
        elif self._now() - self._confirmed_at > self._silence_s:
            self._start_syncing()

    def _note_confirmation(self) -> None:
        self._confirmed_at = self._now()

    def _confirm_while_idle(self) -> None:
        is_due = self._now() - self._confirmed_at > self._stale_max_s / IDLE_CONFIRMATIONS
        if (is_due or self._is_catalog_away) and not self._is_stopped:
            self._start_syncing()

    def _is_stale(self) -> bool:
        return self._now() - self._confirmed_at > self._stale_max_s

    def _is_overdue(self) -> bool:
        return self._now() - self._confirmed_at > self._refresh_s and not self._is_catalog_away

    def _find(self, claim: Claim, may_wait: bool = True) -> Credential:
        token = claim.session_token
        try:
            return self._identities.find(
                claim.signer.access_key_id,
                None if token is None else token.decode("latin-1"),
                self._wall_clock(),
            )
        except UnknownAccessKey as error:
            key = claim.signer.access_key_id[:KEY_ID_LENGTH_MAX]
            if may_wait and key not in self._unknown:
                raise NeedsCatalog(error) from None
            if len(self._unknown) >= UNKNOWN_KEYS_MAX:
                self._unknown.clear()
            self._unknown.add(key)
            raise

    async def _look_up(self, claim: Claim) -> Credential:
        try:
            return self._find(claim)
        except NeedsCatalog:
            await self._sync()
        return self._find(claim, may_wait=False)

    async def _sync(self, timeout_s: float = WAIT_S_MAX) -> None:
        """Wait for a read of the catalog that begins after this call."""
        if len(self._waiting) >= WAITING_MAX:
            raise ServiceUnavailableError
        synced: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._waiting.append(synced)
        self._start_syncing()
        await asyncio.wait([synced], timeout=timeout_s)
        if not synced.done() or not synced.result():
            raise ServiceUnavailableError

    def _start_syncing(self) -> None:
        if self._syncing is None or self._syncing.done():
            self._syncing = asyncio.get_running_loop().create_task(self._serve_waiting())

    async def _serve_waiting(self) -> None:
        await self._catalog.ready()
        while True:
            waiting, self._waiting = self._waiting, []
            try:
                await self._identities.sync()
                # Resource policies, tags and the mode change without a new revision of the identities.
                await self._catalog.catch_up()
                self._note_confirmation()
                self._is_catalog_away = False
            except CatalogUnavailable:
                self._is_catalog_away = True
            for synced in waiting:
                synced.set_result(not self._is_catalog_away)
            await asyncio.sleep(SYNC_INTERVAL_S)
            if not self._waiting:
                return
