"""Assembles an admin's keys and the checks of its callers."""

from collections.abc import Awaitable, Callable

from admin.control.access.audit import Recorder
from admin.control.access.gate import Gate, running_call
from admin.control.access.keeper import AccessKeeper
from admin.control.access.kms_reconciler import KmsReconciler
from admin.control.access.root_key import RootKeys
from admin.control.access.rotation import Rotation
from admin.control.features import AdminContext, Feature
from proto import admin_pb2
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.authentication import Authenticator
from runtime.access.identities import Identities
from runtime.access.keyring_watch import KeyringWatch
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import SecretCipher
from runtime.audit.setup import AuditOptions
from runtime.audit.source import TrailSource
from runtime.audit.trail import Trail
from runtime.process.access import AccessOptions
from runtime.process.key_files import KeyPair


class AccessFeature(Feature):
    """Provides the root key, rotates the master key, and checks and audits the admin's callers.

    Attributes:
        secret_cipher: Encrypts and decrypts secrets.
        keyring_watch: Opens each new keyring.
        auth_mode: Whether callers are checked.
        identities: Users, roles and their keys.
        root_keys: Creates and replaces the root key.
        keeper: Provides the root key when one is needed, and changes the mode.
        gate: Checks the callers of the gRPC service.
        trail_source: Lets this admin's audit trail be searched.
    """

    def __init__(
        self,
        context: AdminContext,
        options: AccessOptions,
        audit: AuditOptions,
        root_key: KeyPair | None,
        deliver_root_key: Callable[[KeyPair], Awaitable[None]],
    ) -> None:
        catalog, platform = context.catalog, context.platform
        region, account_id, clock = context.region, context.account_id, platform.wall_clock
        self.secret_cipher = secret_cipher = SecretCipher(
            catalog, options.master_keys, platform.random_bytes
        )
        self.keyring_watch = KeyringWatch(catalog, secret_cipher, context.name)
        self.auth_mode = mode = AuthModeFollower(catalog, options.mode, options.may_be_open)
        self.identities = identities = Identities(
            catalog, secret_cipher, account_id, platform.random_bytes
        )
        self.root_keys = RootKeys(
            identities, root_key, deliver_root_key, clock, platform.random_bytes
        )
        cipher = KmsCipher(options.master_keys, platform.random_bytes)
        kms = KmsReconciler(catalog, cipher, clock, platform.deletion_clock)
        rotation = Rotation(
            catalog,
            secret_cipher,
            identities,
            kms,
            clock,
            platform.deletion_clock,
            platform.backup_hold,
        )
        self.reconcilers = (rotation, kms)
        self.keeper = AccessKeeper(
            catalog, secret_cipher, identities, mode, self.root_keys, rotation, context.acts
        )
        self._authenticator = Authenticator(
            catalog, identities, region, platform.now, clock, options.stale_max_s
        )
        self.gate = Gate(mode, self._authenticator, region, account_id, clock, platform.registry)
        self._trail = self._recorder = None
        if (sink := audit.sink(catalog, context.client)) is not None:
            self._trail = Trail(sink, platform, context.name, region, account_id)
            self._recorder = Recorder(self._trail, audit.records_while_open, platform.now)
            self.gate.observers.append(self._recorder.observe)
        self.trail_source = TrailSource(audit, self._trail, clock)

    def record_verification(self, record: admin_pb2.Verification) -> None:
        """Write the record of a verification into the audit trail, if there is one."""
        if self._recorder is not None:
            call = None if record.is_scheduled else running_call()
            self._recorder.record_verification(record, self.auth_mode.mode, call)

    async def stop(self) -> None:
        """Write the rest of the audit trail, and stop following the catalog."""
        if self._trail is not None:
            await self._trail.stop()
        self._authenticator.stop()
        self.auth_mode.stop()
        self.keyring_watch.stop()
