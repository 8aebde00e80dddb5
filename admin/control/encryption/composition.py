"""Assembles an admin's part in encryption at rest, and serves `quorate encryption`."""

from dataclasses import replace
from typing import Any, Final

import grpc
from prometheus_client import Gauge

from admin.control.backups.store_prefix import StorePrefix
from admin.control.encryption.account.accountant import Accountant
from admin.control.encryption.account.history import KeyHistoryReconciler
from admin.control.encryption.kms_copies import KmsCopies
from admin.control.encryption.new_materials import renew_materials
from admin.control.encryption.node_keys import why_key_is_lacking
from admin.control.encryption.reconciler import EncryptionReconciler
from admin.control.encryption.states import encryption_row, encryption_state
from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler, Waits
from admin.control.placing.drains import disks_of
from catalog.access_rows import CLUSTER
from catalog.kms.encryption_rows import EncryptionRow
from catalog.rows import JobRow
from proto import admin_pb2
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.cluster.catalog import CatalogUnavailable, WritePlan, insert, update
from runtime.encryption.forgeries import ForgeryCheck
from runtime.encryption.store_keys import CatalogStoreKeys
from runtime.encryption.table_keys import KeyServiceOptions, TableKeys

ATTEMPTS_MAX: Final = 10
"""Attempts to write the `EncryptionRow`. It conflicts with the reconciler, which stores its progress there."""
GENERATIONS_MAX: Final = 500
"""Maximum generation of keys, which limits the number of rotations. No table key is ever dropped, so a table has
a key of each generation in one row of the catalog, and that row must fit into an item."""


class _Refused(Exception):
    pass


class EncryptionFeature(Feature):
    """The admin's feature for encryption at rest: its reconcilers, its metrics and its gRPC calls.

    Attributes:
        table_keys: Generates, wraps and unwraps table keys through the key services.
        accountant: Finds out what needs a key.
        store: The backup store, wrapped so that it encrypts; None if there is none. Other features must use this.
    """

    def __init__(
        self,
        context: AdminContext,
        secret_cipher: SecretCipher,
        options: KeyServiceOptions,
        *,
        master_key_place: str,
        check_interval_s: float,
        grace_s: float,
        trusted_prefixes: str,
    ) -> None:
        catalog, platform = context.catalog, context.platform
        self._catalog, self._secret_cipher, self._master_key_place = (
            catalog,
            secret_cipher,
            master_key_place,
        )
        self._nodes, self._wall_clock = context.nodes, platform.wall_clock
        self._cipher = KmsCipher(secret_cipher.master_keys, platform.random_bytes)
        self.table_keys = TableKeys(
            catalog, secret_cipher, platform, options, context.region, context.account_id
        )
        suspicion = ForgeryCheck(
            catalog.view, lambda: context.client.cluster_id, platform.now, trusted_prefixes
        )
        store_keys = CatalogStoreKeys(
            catalog.view, secret_cipher, self.table_keys, platform, suspicion
        )
        self.store = store_keys.store
        prefix = StorePrefix(self.store, context.region, lambda: context.client.cluster_id)
        self._reconciler = reconciler = EncryptionReconciler(
            context,
            secret_cipher,
            self.table_keys,
            store_keys,
            prefix,
            check_interval_s=check_interval_s,
            grace_s=grace_s,
        )
        self.accountant = Accountant(context, secret_cipher, self.store, trusted_prefixes)
        self.reconcilers = (
            reconciler,
            KmsCopies(catalog, prefix, platform.deletion_clock),
            KeyHistoryReconciler(catalog, secret_cipher, prefix),
        )
        states = reconciler.checks.states.values()
        Gauge(
            "quorate_admin_table_keys_refused",
            "Tables whose KMS key cannot be used.",
            registry=platform.registry,
        ).set_function(lambda: sum(bool(each.refusal) for each in list(states)))
        Gauge(
            "quorate_admin_table_keys_unchecked",
            "Tables whose key service does not answer.",
            registry=platform.registry,
        ).set_function(lambda: sum(each.away_since is not None for each in list(states)))

    def after_keys(self, build_table: Handler) -> Handler:
        """Wrap the handler that builds a new table, so that it waits until the nodes have the table's key.

        Otherwise the first items would be written under the node keys, outside the control of the KMS key.
        """

        async def handle(job: JobRow) -> JobRow | None:
            table = self._catalog.view.tables_by_id.get(
                job.table_id
            ) or await self._catalog.fetch_table(job.table_name)
            if table is not None and table.encryption is not None and table.status == "CREATING":
                # If the KMS key is refused, waiting would leave the table CREATING for good. It is locked and
                # takes no writes, so it can be built without a key, and then be deleted.
                stays_empty = table.encryption.refusal and not table.is_loading
                if table.table_id not in self._reconciler.supplied_tables and not stays_empty:
                    raise Waits("the storage nodes get the table's key")
            return await build_table(job)

        return handle

    def state(self) -> admin_pb2.EncryptionState:
        """Return the progress of encryption as the catalog has it."""
        state = encryption_state(self._catalog.view)
        state.master_key_place = self._master_key_place
        return state

    async def describe(
        self, request: admin_pb2.DescribeEncryptionRequest
    ) -> admin_pb2.EncryptionState:
        """Return the state. With `lists_keys`, add what needs each key, for which the whole cluster is asked."""
        if not request.lists_keys:
            return self.state()
        keys, troubles = await self.accountant.account(request.wait_s)
        state = self.state()
        state.keys.extend(keys)
        state.troubles.extend(troubles)
        return state

    async def change(
        self, request: admin_pb2.ChangeEncryptionRequest, context: Any
    ) -> admin_pb2.EncryptionState:
        """Switch encryption on, or begin a rotation of node keys and table keys. A failure aborts the gRPC call.

        This only stores the request in the `EncryptionRow`. The reconciler in `reconciler.py` carries it out.
        """
        view = self._catalog.view

        async def plan() -> WritePlan[None]:
            await self._catalog.fetch(EncryptionRow, CLUSTER)
            row = encryption_row(view)
            if request.switches_on:
                key_id = self._secret_cipher.master_of(
                    await self._secret_cipher.committed_keyring()
                ).key_id
                if reason := await why_key_is_lacking(self._nodes, disks_of(view), key_id):
                    raise _Refused(reason)
            # After `quorate recover` the disks may be at a later generation than the row. A rotation must exceed
            # theirs, or they would make no new key.
            generation = (
                max([row.generation, *(disk.generation for disk in row.disks.values())])
                + request.rotates
            )
            if generation > GENERATIONS_MAX:
                raise _Refused(f"a cluster can have {GENERATIONS_MAX} generations of keys")
            following = replace(
                row,
                is_on=row.is_on or request.switches_on,
                generation=generation,
                version=row.version + 1,
            )
            return [update(following) if row.version else insert(following)], None

        try:
            if request.rotates:
                # Run the checks alone first, so that a refused rotation leaves the KMS keys as they are.
                await plan()
                now_ms = int(self._wall_clock() * 1000)
                await renew_materials(self._catalog, self._secret_cipher, self._cipher, now_ms)
            await self._catalog.change(plan, ATTEMPTS_MAX)
        except (_Refused, KeyringLocked) as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"the admin says: {error}")
        except CatalogUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        return self.state()

    async def stop_acting(self) -> None:
        """Cancel the checks and sweeps and drop all secrets, because this admin has lost the lease."""
        self._reconciler.forget()
