"""Admins and routers around one real catalog replica, in virtual time, under seeded faults.

Any request can be delayed, dropped, applied late or left unanswered, and its process can crash just before or after
it. The invariants are checked after every committed write, with only what a process that starts then would have.

    python -m tests.unit.admin.access.world 0:500
"""

import asyncio
import logging
import selectors
import sys
from collections import Counter
from contextlib import suppress
from functools import partial
from random import Random
from types import SimpleNamespace

from admin.control.access.keeper import AccessKeeper
from admin.control.access.kms_reconciler import KmsReconciler
from admin.control.access.root_key import RootKeys
from admin.control.access.rotation import INTERVAL_S, RETIRE_AFTER_S, Rotation
from catalog.access_rows import AuthMode
from catalog.identities.rows import ROOT_ID, AccessKey, Founding, secret_context
from catalog.kms.rows import KmsKey
from proto.wire.messages import OutcomeUnknown, Unavailable, Write, Written
from router.services.kms.service import HANDLERS
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.identities import Identities
from runtime.access.keyring_watch import KeyringWatch
from runtime.access.kms_cipher import KmsCipher, key_id_of
from runtime.access.secret_cipher import DecryptionError, KeyringLocked, MasterKey, SecretCipher
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteConflict
from runtime.cluster.catalog_view import CatalogView
from runtime.process.key_files import new_access_key
from services.kms.errors import DependencyTimeout, KeyUnavailable
from tests.unit.catalog_fakes import FakeCluster

TIMEOUT_S = 2000
FAULTS = ("crash before", "crash after", "dropped", "unanswered", "late")


class Violation(AssertionError):
    pass


class _Skipping(selectors.SelectSelector):
    now = 0.0

    def select(self, timeout=None):
        self.now += timeout
        return []


def in_virtual_time(coroutine):
    """Run a coroutine on a loop that skips all waiting."""
    selector = _Skipping()
    loop = asyncio.SelectorEventLoop(selector)
    loop.time = lambda: selector.now
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        return runner.run(coroutine)


class Process:
    """One life of an admin or a router. It is also its own link to the catalog."""

    def __init__(self, world, name, masters=None, given=None, mode=AuthMode.ENFORCE):
        self.world, self.name, self.is_dead = world, name, False
        masters, random_bytes = world.masters if masters is None else masters, world.rng.randbytes
        self.catalog = catalog = CatalogClient(self)
        self.secret_cipher = secret_cipher = SecretCipher(catalog, masters.copy, random_bytes)
        self.watch = KeyringWatch(catalog, secret_cipher, name)
        self.mode = AuthModeFollower(catalog, mode, may_be_open=True)
        self.identities = identities = Identities(catalog, secret_cipher, "0" * 12, random_bytes)
        self.root_keys = RootKeys(identities, given, self._deliver, world.wall_clock, random_bytes)
        self.kms_cipher = KmsCipher(masters.copy, random_bytes)
        self.kms = KmsReconciler(catalog, self.kms_cipher, world.wall_clock, world.wall_clock)
        self.rotation = Rotation(
            catalog, secret_cipher, identities, self.kms, world.wall_clock, world.wall_clock
        )
        # Every admin believes that it holds the lease: safety must not rest on it.
        self.keeper = AccessKeeper(
            catalog,
            secret_cipher,
            identities,
            self.mode,
            self.root_keys,
            self.rotation,
            lambda: True,
        )
        catalog.start()
        self.mode.start()
        self.tasks = []
        if name.startswith("admin"):
            self.spawn(self.keeper.run)
            self.spawn(self._make_passes)

    def __getattr__(self, name):
        return getattr(self.world.cluster, name)

    def spawn(self, work):
        async def run():
            await self.catalog.ready()
            try:
                await work()
            except CatalogUnavailable:
                pass
            except Exception as error:  # noqa: BLE001 - it fails the run
                self.world.violations.append(f"{self.name} raised {error!r}")

        self.tasks.append(asyncio.create_task(run()))

    def crash(self):
        self.is_dead = True
        self.watch.stop()
        for task in self.tasks:
            task.cancel()

    async def _make_passes(self):
        while True:
            await asyncio.sleep(INTERVAL_S)
            with suppress(CatalogUnavailable, WriteConflict):
                await self.rotation.reconcile()
                await self.kms.reconcile()

    async def call_kms(self, name, **request):
        services = SimpleNamespace(
            catalog=self.catalog, access=self, region="here", account_id="0" * 12,
            random_bytes=self.world.rng.randbytes, wall_clock=self.world.wall_clock,
            archive_store=None,
        )  # fmt: skip
        call = SimpleNamespace(
            name=name, services=services, context=SimpleNamespace(is_exempt=True)
        )
        return await HANDLERS[name](request, call)

    async def _deliver(self, key):
        if self.world.rng.random() < self.world.fault_rate:
            self.crash()
        if not self.is_dead:
            self.world.delivered.add(key)

    async def request(self, request, timeout_s, leader=True):
        world, is_write = self.world, isinstance(request, Write)
        fault = None
        if world.rng.random() < world.fault_rate / (1 if is_write else 10):
            fault = world.rng.choice(FAULTS)
            world.counts[fault] += 1
        await self._travel(crashes=fault == "crash before")
        if fault == "dropped" or (fault in ("unanswered", "late") and not is_write):
            return Unavailable(0, fault)
        if fault == "late":
            world.late.append(asyncio.create_task(world.apply_late(request)))
            return OutcomeUnknown(0, fault)
        answer = await world.apply(request)
        await self._travel(crashes=fault == "crash after")
        return OutcomeUnknown(0, fault) if fault == "unanswered" else answer

    async def _travel(self, crashes):
        await asyncio.sleep(self.world.rng.expovariate(10))
        if crashes:
            self.crash()
        if self.is_dead:
            await self.world.never.wait()


class World:
    """The catalog, what the operator and the users know, and the invariants."""

    def __init__(self, seed=0, fault_rate=0.0):
        self.rng, self.fault_rate = Random(seed), fault_rate
        self.now = asyncio.get_running_loop().time
        self.cluster, self.committed = FakeCluster(), CatalogView()
        self.masters = [self.new_master()]
        self.skipped_s = 0
        self.ciphertexts = []
        self.secrets, self.sessions, self.delivered, self.root_ids = {}, [], set(), set()
        self.processes, self.late, self.violations = {}, [], []
        self.counts, self.never = Counter(), asyncio.Event()

    def new_master(self):
        return MasterKey.from_text(self.rng.randbytes(32).hex())

    def wall_clock(self):
        return 1_800_000_000 + self.skipped_s + self.now()

    def cold_secret_cipher(self):
        return SecretCipher(
            SimpleNamespace(view=self.committed), self.masters.copy, self.rng.randbytes
        )

    @property
    def keyring(self):
        return self.cold_secret_cipher().keyring

    async def apply_late(self, request):
        await asyncio.sleep(self.rng.uniform(0, 30))
        await self.apply(request)

    async def apply(self, request):
        answer = await self.cluster.request(request, 0)
        if isinstance(answer, Written):
            self.counts["writes"] += 1
            for action in request.actions:
                self.committed.apply(action.key, None)
                self.committed.apply(action.key, self.cluster.row(action.key))
            self._check()
        return answer

    def _check(self):
        secret_cipher = self.cold_secret_cipher()
        for key in self.committed.rows(AccessKey).values():
            secret = _opened(secret_cipher, key.sealed_secret, secret_context(key))
            if secret is None or self.secrets.setdefault(key.id, secret) != secret:
                self.violations.append("a secret is lost")
            if key.user_id == ROOT_ID:
                self.root_ids.add(key.id)
        if len(self.root_ids) > 1:
            self.violations.append("two root keys")
        if any(_opened(secret_cipher, token, b"session") is None for token in self.sessions):
            self.violations.append("a session is lost")
        cipher, keys = KmsCipher(self.masters.copy, self.rng.randbytes), self.committed.rows(KmsKey)
        try:
            for key in keys.values():
                cipher.encrypt(key, b"new", {})
            for ciphertext in self.ciphertexts:
                cipher.decrypt(keys[key_id_of(ciphertext)], ciphertext, {})
        except (DecryptionError, KeyringLocked):
            self.violations.append("a KMS key is lost")

    def process(self, name):
        if name not in self.processes or self.processes[name].is_dead:
            self.processes[name] = Process(self, name)
        return self.processes[name]

    async def until(self, what, holds, act=lambda: None):
        """Restart the dead and call `act`, once a second, until `holds`."""
        for _ in range(TIMEOUT_S):
            if self.violations:
                raise Violation(self.violations[0])
            if holds():
                return
            for name in ("admin-0", "admin-1", "router-0"):
                self.process(name)
            act()
            await asyncio.sleep(1)
        raise Violation(f"never: {what}")

    async def add_key(self, process):
        pair = new_access_key(self.rng.randbytes)
        self.secrets[pair.key_id] = pair.secret
        key = AccessKey(id=pair.key_id, user_id="AIDAUSER")
        await process.identities.change(lambda draft: draft.put_key(key, pair.secret))

    async def use_kms(self, router):
        """Create a key or rotate one, and encrypt with it."""
        key_id = self.rng.choice([None, *self.committed.rows(KmsKey)])
        with suppress(DependencyTimeout, KeyUnavailable):
            if key_id is None:
                key_id = (await router.call_kms("CreateKey"))["KeyMetadata"]["KeyId"]
            else:
                await router.call_kms("RotateKeyOnDemand", KeyId=key_id)
            answer = await router.call_kms("Encrypt", KeyId=key_id, Plaintext=b"x")
            self.ciphertexts.append(answer["CiphertextBlob"])
            self.counts["ciphertexts"] += 1

    def use(self):
        if self.rng.random() < 0.1:
            router = self.process("router-1")
            router.spawn(partial(self.use_kms, router))
        if self.rng.random() < 0.1:
            router = self.process("router-0")
            router.spawn(partial(self.add_key, router))

    async def found(self):
        marks = self.committed.rows(Founding).values()
        await self.until("founded", lambda: any(not row.undelivered for row in marks), self.use)
        told = {key.key_id: key.secret for key in self.delivered}
        if told != {key_id: self.secrets[key_id] for key_id in self.root_ids}:
            raise Violation("the operator has not got exactly the root key")

    async def rotate(self, ends_sessions):
        self.masters.append(new := self.new_master())
        token = self.cold_secret_cipher().encrypt(b"token", b"session")
        self.sessions = [] if ends_sessions else [token]

        def ask():
            router = self.process("router-1")
            router.spawn(partial(self.use_kms, router))
            admin = self.process(self.rng.choice(("admin-0", "admin-1")))
            admin.spawn(partial(admin.rotation.begin, ends_sessions=ends_sessions))

        await self.until("begun", lambda: self.keyring.master_key_id == new.key_id, ask)
        await self.until("active", lambda: self.keyring.active == self.keyring.newest, self.use)
        del self.masters[:-1]
        self._check()
        if not ends_sessions:
            self.skipped_s += 36 * 3600 - 60
            end = self.now() + 15
            await self.until("later", lambda: self.now() > end, self.use)
            self.sessions = []
            self.skipped_s += RETIRE_AFTER_S
        await self.until("retired", lambda: self.keyring.oldest == self.keyring.newest, self.use)
        if _opened(self.cold_secret_cipher(), token, b"session") is not None:
            raise Violation("a retired data key opens")


def _opened(secret_cipher, ciphertext, context):
    try:
        return secret_cipher.open(ciphertext, context).decode()
    except (DecryptionError, KeyringLocked):
        return None


def run_seed(seed):
    """Found a cluster and rotate twice; return counts of writes and faults. Raises `Violation`."""

    async def life():
        world = World(seed, fault_rate=0.4)
        await world.found()
        for ends_sessions in world.rng.sample((True, False), 2):
            await world.rotate(ends_sessions)
        await world.until("quiet", lambda: all(task.done() for task in world.late))
        return world.counts

    return in_virtual_time(life())


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)
    total = Counter()
    for each in range(*map(int, sys.argv[1].split(":"))):
        try:
            total += run_seed(each)
        except Violation as violation:
            sys.exit(f"seed {each}: {violation}")
    print(dict(total))
