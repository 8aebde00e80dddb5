"""Drives every change of an encryption key: on the storage nodes' disks, in the backup store, and in the catalog.

Only the admin that holds the lease (the "acting" admin) runs this. It stores no progress but in the catalog, the
cluster's replicated metadata. Each run compares what the catalog asks for with what the storage nodes report, so
another admin can take over at any point.

The keys of a table
-------------------
A table that never had a KMS key is encrypted with each disk's own *node key*. A table that gets one has *table
keys* from then on. Each is a key pair: the public half encrypts, and the *secret* half decrypts. The KMS key never
encrypts an item. It only *wraps* (encrypts) the secrets.

A KMS key belongs to an outside key service, or is *built in*: the cluster's own KMS keeps it in the catalog. What
DynamoDB calls the *AWS managed key* is here the built-in key `alias/aws/dynamodb`.

Two rows of the catalog describe a table's keys:

- `TableRow.encryption` says which KMS key the client wants, and is what DescribeTable shows.
- `TableKeysRow` has the table keys that are in use, each wrapped by a KMS key.

How a table's key changes
-------------------------
    state       how to recognise it                                  SSEDescription.Status
    requested   `is_updating`; no row under the wanted key yet       UPDATING
    converting  the row is under the wanted key; not `is_settled`    UPDATING
    settled     `is_settled`; `is_updating` is cleared               ENABLED; none for the default

1. UpdateTable, in a router, tries the new KMS key, and stores it with `is_updating` (`changing_to` in
   `catalog.tables.encryption`). That is *requested*. A further UpdateTable of the key is refused until
   the change has ended.
2. `KeyChecks` (`key_checks.py`) has the new KMS key wrap the table's secrets, or generates the table's first key
   pair, and stores the `TableKeysRow`. That is *converting*. If the new KMS key is refused at this step, the
   request is undone and the table keeps its old key. The old KMS key must still work, to unwrap the secrets. A
   change to a built-in key first waits until every replica of the catalog has that key.
3. This module sends every storage node a `KeyOrder`, which lists the keys of all tables. The node stores them,
   writes with the newest one from then on, rewrites its older records in the background
   (`storagenode.encryption.conversion`), and answers with a `KeyReport`.
4. When the nodes report that they have finished, the table's objects in the backup store are rewritten
   in one pass, a *sweep* (`store_conversion.py`). A node that does not answer holds this up if it has a replica
   of any table. Then the row gets `is_settled`, and `is_updating` is cleared. That is *settled*.

A settled table no longer uses its old KMS key, but that is no permission to delete the key. Only the package
`account` gives that, in the output of `quorate encryption`. It looks at everything that may need the key, and
unsettles the row again if it finds objects that the rewriting has missed.

The table serves throughout. How much is rewritten depends on the change:

    change                          table keys           what is rewritten
    from the default to a KMS key   a first key pair     the items on all disks, and the backups
    from one KMS key to another     the same key pairs   no item on a disk; the backups, whose headers
                                                         hold the wrapped secret
    back to the default             the same key pairs   the same; the AWS managed key wraps the secrets
    `quorate encryption rotate`     one more key pair    the items on all disks, and the backups

A rotation raises `EncryptionRow.generation` instead of step 1. It does not set `is_updating`, so clients do not
see it.

In any of these states a table can also be *locked*: its KMS key is disabled, deleted or denied, or its key
service has been unreachable for too long. Its rows then have a `refusal`, which is the error that clients get
(`runtime.cluster.key_gate`), and the nodes forget its secrets. It is unlocked when a check of the key succeeds.

Invariants
----------
- A table key is in the catalog before any node is told to use it, and is never dropped while the table exists. An
  old replica or object that needs it may still turn up.
- `is_settled` is set only from reports on an order that had exactly the row's present keys.
- The backup store is converted only when no node can still write to it with an older key.
- Clients are refused before the nodes are told to lock a table, and are admitted again only after an order with
  its secrets was sent. So clients get the KMS error, and not a failure of a partition.
- Secrets are unwrapped only in memory. No disk and no catalog row has one in plain text.

The keys of the cluster
-----------------------
The same order names the master key and the generation of the node keys. So `quorate encryption on`, and the
rotation of either, take steps 3 and 4 for whole disks and the whole backup store. `EncryptionRow` records their
progress. A disk then hides the keys of its engine under the new node key (`storagenode.encryption.key_hiding`).
The order lets one zone at a time do that.
"""

import asyncio
import hashlib
import logging
from dataclasses import replace
from functools import partial
from typing import Final

import msgspec

from admin.control.backups.store_prefix import StorePrefix
from admin.control.encryption.catalog_copies import lagging_catalog_nodes
from admin.control.encryption.key_checks import KeyChecks, KeyedTable, is_wrapped_by
from admin.control.encryption.states import (
    encryption_row,
    encryption_state,
)
from admin.control.encryption.store_conversion import WHOLE_PREFIX, StoreConversion, Sweep
from admin.control.features import AdminContext
from admin.control.nodes import NodeRefused, NodeUnreachable
from admin.control.placing.drains import disks_of
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.access_rows import KeyringRow
from catalog.backups.rows import ArchiveRow, row_name
from catalog.job_kinds import RECOVER_TABLE
from catalog.kms.encryption_rows import SEVERAL_KEYS, EncryptionRow, TableKey, TableKeysRow
from catalog.kms.rows import KmsKey
from catalog.rows import JobRow, NodeRow, TableRow
from catalog.tables.encryption import Encryption, naming_key
from catalog.tables.key_conversions import visible_name
from proto.wire.key_messages import KeyOrder, KeyReport, TableOrder
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.cluster.catalog import insert, remove, update
from runtime.cluster.catalog_view import RowChange
from runtime.encryption.needs import is_opening_window
from runtime.encryption.store_keys import CatalogStoreKeys, is_encrypting
from runtime.encryption.table_keys import TableKeys

log = logging.getLogger(__name__)

INTERVAL_S: Final = 10.0
"""Seconds between runs while nothing is changing. A restarted storage node has no secrets, and gets them with the
next run. A run is cheap, because a node that has the current order is sent only its digest."""
RETRY_S: Final = (0.05, 0.1, 0.2, 0.5, 0.5, 1.0)
"""The pauses between runs while a change is unfinished; the last one repeats. Nodes do not announce the end of a
conversion, so they are polled: quickly at first, because a new or small table is done almost at once."""
TROUBLES_MAX: Final = 5
"""Maximum number of key services' errors that are kept in the catalog for `quorate encryption` to show. One
outage can produce an error for each table, and the row must stay small."""


class EncryptionReconciler(Reconciler):
    """The reconciler of encryption at rest.

    Attributes:
        supplied_tables: The ids of the tables whose newest key was in the last order, with its secret.
        checks: Asks the key services about each table, and holds the unwrapped secrets.
    """

    name = "encryption"

    def __init__(
        self,
        context: AdminContext,
        secret_cipher: SecretCipher,
        table_keys: TableKeys,
        store_keys: CatalogStoreKeys,
        prefix: StorePrefix,
        *,
        check_interval_s: float,
        grace_s: float,
    ) -> None:
        self.schedule = Schedule(
            lambda: min(INTERVAL_S, self.checks.interval_s), retry_s=RETRY_S, settle_s=0.0
        )
        self.supplied_tables: set[int] = set()
        self._context, self._secret_cipher, self._prefix = context, secret_cipher, prefix
        self._catalog, self._view = context.catalog, context.catalog.view
        self.checks = KeyChecks(
            context.catalog,
            table_keys,
            context.platform.now,
            self.schedule.wake,
            partial(lagging_catalog_nodes, context),
            interval_s=check_interval_s,
            grace_s=grace_s,
        )
        # This reconciler converts the store through `store_keys`, so that cannot be given the callback earlier.
        store_keys.held_secret = self.checks.held_secret
        self._conversion = StoreConversion(store_keys.store, prefix, self._view, self.schedule.wake)
        # The sweeps of the backup store that the present run has asked for. All others are cancelled at its end.
        self._swept: list[int] = []
        # By table id, the keys with which this admin has last marked the table as settled, or found it so.
        self._settled_keys: dict[int, tuple[TableKey, ...]] = {}
        # By node id, the digest of the order that the node last said it has.
        self._order_ids: dict[str, bytes] = {}
        # Whether the nodes may hold table keys. If so, they need one more order after the last such table has gone.
        self._had_tables = False
        self._hiding_zone = ""
        context.catalog.subscribe(self._handle_changes)

    def _handle_changes(self, changes: list[RowChange]) -> None:
        """Start a run soon if one of these changes of the catalog concerns encryption."""
        for change in changes:
            row = change.new or change.old
            if isinstance(row, JobRow) and row.kind == RECOVER_TABLE.name:
                # `quorate recover` may have set the catalog back, so the disks may have keys that it has lost.
                self._had_tables = True
                self.schedule.wake()
            is_about_keys = isinstance(
                row, EncryptionRow | KeyringRow | KmsKey | NodeRow | TableKeysRow
            )
            if (isinstance(row, TableRow) and row.encryption) or (
                is_about_keys and self._is_needed()
            ):
                self.schedule.wake()
                return

    def _is_needed(self) -> bool:
        """Whether the cluster encrypts anything. If it does not, the storage nodes are not called at all."""
        return self._had_tables or bool(self._view.rows(TableKeysRow)) or is_encrypting(self._view)

    def forget(self) -> None:
        """Drop all secrets and cancel the background work, because this admin does not hold the lease."""
        self.checks.forget({})
        self._conversion.keep_only(())
        self.supplied_tables = set()

    async def reconcile(self) -> None:
        """Take every change of a key one step further. The steps are those in the module's docstring.

        A run waits neither for a slow key service nor for a conversion. Those go on in the background, and a
        later run finds their results.

        Raises:
            CatalogUnavailable, WriteConflict: The next run repeats the work.
        """
        if not (self._tables() or self._is_needed()):
            return
        try:
            await self._secret_cipher.prepare()
        except KeyringLocked:
            # `quorate encryption` reports this. Tables with keys of outside services can do without a keyring.
            log.debug("cannot create the keyring, because this admin has no master key")
        # Step 2: ask the key services, and store new or rewrapped table keys in the catalog.
        await self.checks.run_due(self._tables(), encryption_row(self._view).generation)
        # Refuse the clients of locked tables now, before the order makes the nodes forget the secrets.
        for table in self._checked_tables():
            if refusal := self.checks.refusal(table):
                await self._publish_status(table, refusal)

        # Step 3: tell the storage nodes which keys to use, and learn how far they are.
        order = self._order()
        reports = await self._send(order)
        self.supplied_tables = {
            table_id
            for table_id, each in order.tables.items()
            if each.keys[-1].public in order.secrets
        }
        self._had_tables = bool(self.checks.states)
        self._pass_turn(reports)
        await self._restore_lost_key_rows(reports)

        # Step 4: convert the backup store where the nodes are done, and record what has ended.
        self._swept = []
        self._settled_keys = {k: v for k, v in self._settled_keys.items() if k in order.tables}
        all_nodes_comply = self._do_all_nodes_comply(reports)
        for table in self._checked_tables():
            await self._advance_table(
                table, order.tables.get(table.table_id), list(reports.values()), all_nodes_comply
            )
        await self._record_progress(order, reports, all_nodes_comply)
        self._conversion.keep_only(self._swept)
        await self._remove_keys_of_deleted_tables()

        # The long interval applies only when there is nothing left to wait for.
        if (
            not all_nodes_comply
            or encryption_state(self._view).work
            or encryption_row(self._view).troubles
        ):
            self.schedule.run_again()

    def _tables(self) -> dict[int, KeyedTable]:
        """Return, by id, the tables that have table keys or shall get them.

        A deleted table is among them while it has a `TableKeysRow`, because its stream can still be read.
        """
        rows = self._view.rows(TableKeysRow).values()
        tables = {
            row.table_id: KeyedTable(row.table_id, row.keys[-1].table_name, row.table_uuid)
            for row in rows
        }
        for table_id, table in self._view.tables_by_id.items():
            if table.encryption or table_id in tables:
                # The name is a part of the encryption context, which policies of keys may test.
                tables[table_id] = KeyedTable(table_id, visible_name(table.name), table.uuid, table)
        return tables

    def _checked_tables(self) -> list[KeyedTable]:
        """Return the tables that `checks` knows. One that has appeared during this run waits for the next."""
        return [table for each, table in self._tables().items() if each in self.checks.states]

    def _row_of(self, table: KeyedTable) -> TableKeysRow | None:
        return self._view.rows(TableKeysRow).get(str(table.table_id))

    # --- the nodes ---

    def _order(self) -> KeyOrder:
        """Return the keys that every node shall use. All nodes get the same order, whichever replicas they have."""
        row, keyring = encryption_row(self._view), self._secret_cipher.keyring
        order = KeyOrder()
        if row.is_on and keyring:
            order = KeyOrder(row.generation, keyring.master_key_id, hiding_zone=self._hiding_zone)
        for table in self._checked_tables():
            if (keys := self._row_of(table)) is not None:
                order.tables[table.table_id] = TableOrder(
                    table.uuid, keys.keys, bool(self.checks.refusal(table))
                )
                order.secrets.update(self.checks.states[table.table_id].secrets)
        return order

    async def _send(self, order: KeyOrder) -> dict[str, KeyReport]:
        """Send the order to all nodes; return, by node id, the reports of those that have it now.

        A node that does not answer is left out, and is tried again in the next run.
        """
        body = msgspec.msgpack.encode(order)
        order_id, reports = hashlib.sha256(body).digest(), {}

        async def send(node: NodeRow) -> None:
            # A node that had this order gets only its digest. If the node has restarted since, it answers with
            # another digest, and the second attempt sends the whole order.
            for _ in range(2):
                has_it = self._order_ids.get(node.node_id) == order_id
                try:
                    answer = await self._context.nodes.set_keys(
                        node, order_id, b"" if has_it else body
                    )
                except (NodeUnreachable, NodeRefused):
                    return
                self._order_ids[node.node_id] = answer.order_id
                # The node id differs if another disk now answers at this node's address.
                if answer.order_id == order_id and answer.node_id == node.node_id:
                    reports[node.node_id] = msgspec.msgpack.decode(answer.report, type=KeyReport)
                    return

        await asyncio.gather(*map(send, disks_of(self._view)))
        return reports

    def _pass_turn(self, reports: dict[str, KeyReport]) -> None:
        """Choose the zone that may hide its old keys. A node that is down or short of space holds up no other."""
        zones = {
            node.az
            for node in disks_of(self._view)
            if node.node_id in reports and reports[node.node_id].wants_turn
        }
        if self._hiding_zone not in zones:
            self._hiding_zone = min(zones, default="")

    def _do_all_nodes_comply(self, reports: dict[str, KeyReport]) -> bool:
        """Whether every node that has a replica now writes only with the keys of the order.

        That is not so while a node is still uploading an object that it encrypted before the order. Nor is it
        known of a node that has not answered, so a node that is down holds every change up until it is back or
        has no replica left.
        """
        if any(report.has_old_uploads for report in reports.values()):
            return False
        silent = {node.node_id for node in disks_of(self._view)} - reports.keys()
        return not silent or silent.isdisjoint(
            each.node_id for row in self._view.groups() for each in row.replicas
        )

    # --- the tables ---

    async def _restore_lost_key_rows(self, reports: dict[str, KeyReport]) -> None:
        """Give a `TableKeysRow` back to each table that has keys on the disks but none in the catalog.

        That happens when `quorate recover` sets the catalog back to before the table got its KMS key. The disks
        have converted its items since, and their copy of the wrapped keys is the only one left.
        """
        found = {
            table_id: keys
            for report in reports.values()
            for table_id, keys in report.unknown_keys.items()
        }
        for table_id, keys in found.items():
            table = self._view.tables_by_id.get(table_id)
            is_known = str(table_id) in self._view.rows(TableKeysRow)
            if (
                table is not None
                and visible_name(table.name) == keys[-1].table_name
                and not is_known
            ):
                row = TableKeysRow(
                    table_id, table.uuid, keys, encryption_row(self._view).generation
                )
                await self._catalog.write([insert(row)])

    async def _advance_table(
        self,
        table: KeyedTable,
        order: TableOrder | None,
        reports: list[KeyReport],
        all_nodes_comply: bool,
    ) -> None:
        """Mark a table as settled if the disks and the backup store are converted, and update what clients see.

        Args:
            table: The table.
            order: Its part of the order that was just sent, if it had one.
            reports: The nodes' answers to that order.
            all_nodes_comply: The result of `_do_all_nodes_comply` for these answers.
        """
        row = self._row_of(table)
        # A check may have stored other keys while the order was under way. The reports say nothing about those.
        if row is None or order is None or row.keys != order.keys:
            return
        for report in reports:
            # Secrets also travel from the nodes to a new admin, which may be unable to reach the key service.
            self.checks.adopt(table, row, report.secrets)
            if unknown := report.unknown_keys.get(table.table_id):
                # `quorate recover` has set the catalog back to before a rotation, and this disk still has the
                # lost keys. They go in front: they must decrypt, but the catalog's last key goes on encrypting.
                found = replace(
                    row, keys=(*unknown, *row.keys), is_settled=False, version=row.version + 1
                )
                await self._catalog.write([update(found)])
                return
        is_converted = all_nodes_comply and all(
            table.table_id not in report.converting for report in reports
        )
        # The order of these conditions matters, because the last one starts the sweep of the backup store.
        if is_converted and not row.is_settled and self._has_converted_archive(row):
            row = replace(row, is_settled=True, version=row.version + 1)
            await self._catalog.write([update(row)])
        if row.is_settled:
            self._settled_keys[row.table_id] = row.keys
        # The nodes were sent the secret, so this may unlock the table. It also ends UPDATING if the row is settled.
        if table.table_id in self.supplied_tables and not self.checks.refusal(table):
            await self._publish_status(table, "")

    def _has_converted_archive(self, row: TableKeysRow) -> bool:
        """Whether all the table's objects in the backup store are under its newest key. If not, have them swept."""
        # A table without an archive need not wait for the store, unless the package `account` has unsettled it.
        # That finds objects which the catalog does not list, such as backups that `quorate recover` has lost.
        is_refuted = self._settled_keys.get(row.table_id) == row.keys
        if not is_refuted and row_name(row.table_id) not in self._view.rows(ArchiveRow):
            return True
        # Point-in-time recovery was just switched on, and the catalog lists none of its objects yet. A sweep
        # could not tell whether it has seen them (`landmarks.py`), so it waits.
        if is_opening_window(self._view, row.table_id):
            return False
        return self._sweep(row.keys[-1], row).is_done

    def _sweep(self, target: object, table: TableKeysRow | None = None) -> Sweep:
        """Start or continue the sweep of a table's objects, or without a table of all the cluster's objects."""
        assert table is None or not table.is_settled, "a settled table's objects are converted"
        self._swept.append(WHOLE_PREFIX if table is None else table.table_id)
        return self._conversion.sweep(target, table)

    async def _publish_status(self, table: KeyedTable, refusal: str) -> None:
        """Store what clients see of a table's key: whether the table is locked, and whether it is still UPDATING.

        `refusal` is the error with which requests are to be refused; empty to admit them.
        """
        row = self._row_of(table)
        wanted = table.encryption.key if table.encryption else None
        refusal = naming_key(refusal, row.keys[-1].kms_key if row else wanted)
        if row is not None and row.refusal != refusal:
            # Once a table's own row is deleted, `key_gate` reads the refusal from this row. So it is written
            # first: otherwise deleting a locked table could open its stream to readers.
            row = replace(row, refusal=refusal, version=row.version + 1)
            await self._catalog.write([update(row)])
        if table.description is None:
            return
        # The table's row may lack `encryption`, as when `quorate recover` has set it back. The table keys then say
        # which KMS key it has.
        before = table.encryption or Encryption(row.keys[-1].kms_key if row else None)
        # `is_settled` alone may be left from the previous key, if step 2 has not happened yet.
        is_done = row is not None and row.is_settled and is_wrapped_by(row, before.key)
        since_ms = before.inaccessible_ms or int(self._context.platform.wall_clock() * 1000)
        after = Encryption(
            before.key, before.is_updating and not is_done, refusal, since_ms if refusal else 0
        )
        await table.store_encryption(after, self._catalog)
        if refusal and not before.refusal:
            log.warning(
                "a table is locked because its KMS key cannot be used",
                extra={"table": table.name, "reason": refusal},
            )
        elif before.refusal and not refusal:
            log.info(
                "a table is unlocked because its KMS key can be used again",
                extra={"table": table.name},
            )

    async def _remove_keys_of_deleted_tables(self) -> None:
        """Delete the keys of tables that are gone and have no partition left, not even for their streams.

        Their backups stay readable, because each object has its wrapped table key in its header.
        """
        for row in list(self._view.rows(TableKeysRow).values()):
            if (
                row.table_id not in self._view.tables_by_id
                and not self._view.partitions(row.table_id).rows
            ):
                # Deleting keys cannot be undone, so ask the catalog's leader instead of trusting the local copy.
                table = await self._catalog.fetch_table(row.keys[-1].table_name)
                if table is None or row.table_id not in (table.table_id, table.converts_to):
                    await self._catalog.write([remove(row)])

    # --- the cluster ---

    async def _record_progress(
        self, order: KeyOrder, reports: dict[str, KeyReport], all_nodes_comply: bool
    ) -> None:
        """Store the progress of the disks and of the backup store in the `EncryptionRow`, if it has changed."""
        row = encryption_row(self._view)
        # A silent node keeps its last state, and one that has left the cluster is dropped.
        known = row.disks | {node_id: report.disk for node_id, report in reports.items()}
        disks = {
            node.node_id: known[node.node_id]
            for node in disks_of(self._view)
            if node.node_id in known
        }
        following = replace(row, disks=disks)
        if order.generation:
            is_ready = all_nodes_comply and all(
                each.disk.master_key_id == order.master_key_id for each in reports.values()
            )
            following = self._with_store_progress(following, order.master_key_id, is_ready)
        troubles = {state.problem for state in self.checks.states.values()} - {""}
        following = replace(
            following,
            troubles=tuple(sorted(troubles))[:TROUBLES_MAX],
            store_note=self._conversion.note,
        )
        if following != row:
            following = replace(following, version=row.version + 1)
            await self._catalog.write([update(following) if row.version else insert(following)])

    def _with_store_progress(
        self, row: EncryptionRow, master_key_id: str, is_ready: bool
    ) -> EncryptionRow:
        """Return the row with the present state of the backup store, and have the store swept if that is due.

        `store_key_id` goes from empty (some objects may be plain) to the id of the master key when a sweep ends.
        When the master key changes, it is `SEVERAL_KEYS` until the next sweep ends.

        Args:
            row: The cluster's row, with the latest states of the disks.
            master_key_id: The master key that all objects shall be under.
            is_ready: Whether all nodes write with that key, so that no older object can appear behind a sweep.
        """
        if not all(disk.master_key_id for disk in row.disks.values()):
            # A node without a master key still writes plain objects to the store.
            return replace(row, store_key_id="", refuses_plain=False, refuses_unsigned=False)
        all_sign = all(disk.signs for disk in row.disks.values())
        row = replace(row, refuses_unsigned=row.refuses_unsigned and all_sign)
        given = {each.key_id for each in self._secret_cipher.master_keys()}
        has_store = self._prefix.given is not None
        # The last sweep had to skip objects under master keys that the admin lacked. If it has been given one of
        # those since, another sweep is due.
        is_swept = row.store_key_id == master_key_id and given.isdisjoint(row.lacking_key_ids)
        # Without `refuses_plain`, `store_key_id` proves nothing, so one more sweep checks it. Another one signs
        # what lies unsigned under table keys, as releases up to 1.0.0rc1 wrote it.
        is_guarded = row.refuses_plain and row.refuses_unsigned == all_sign
        if is_swept and (is_guarded or not has_store):
            return row
        if not has_store or (is_ready and master_key_id in given):
            sweep = self._sweep((master_key_id, given, all_sign))
            if sweep.is_done:
                return replace(
                    row,
                    store_key_id=master_key_id,
                    lacking_key_ids=tuple(sorted(sweep.lacking_key_ids)),
                    refuses_plain=row.refuses_plain or has_store,
                    refuses_unsigned=row.refuses_unsigned or (has_store and all_sign),
                )
        # No sweep has ended. An empty `store_key_id` stays empty, since plain objects may be left.
        return row if is_swept else replace(row, store_key_id=row.store_key_id and SEVERAL_KEYS)
