"""What the operator does. Each step is something that the manual allows, and uses only commands and AWS's APIs."""

import json
import re
from functools import partial

from runtime.access.secret_cipher import MasterKey
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.processes import REGION
from tests.simulation.groups.recovery.losses import Losses
from tests.simulation.groups.recovery.operator import Operator as RecoverCommand
from tests.simulation.operator import drills
from tests.simulation.operator.application import ACCOUNT, SECRET, STREAM, Application
from tests.simulation.operator.drills import Backup
from tests.simulation.operator.volume import UNMOUNTED

TABLES_MAX = 3
CLUSTER_BACKUPS_MAX = 3
"""Each of them needs a cluster of its own in the end, which takes most of a seed's time."""
IN_FLIGHT_S = 1.0
"""A node that fails may lack what was acknowledged so long before."""
LOCKED = "INACCESSIBLE_ENCRYPTION_CREDENTIALS"


class Operator:
    """The operator of `site`. `found(key_file)` founds a new cluster on the same store.

    Attributes:
        backups: All that were begun and not deleted, of all clusters.
        down: The storage node that is switched off, and since when; None if all run.
        ended_streams: The tables whose stream was switched off under their mapping.
        was_warned: Whether a backup was said to lack something, or the store was unmounted.
        has_recovered: Whether `quorate recover` has run.
        undeleted: The tables whose deletion a recovery has undone. The store may lack their older windows.
    """

    def __init__(self, world, found):
        self.world, self.rng, self.store, self._found = world, world.rng, world.archive_store, found
        self._master_keys_made = 0
        self.key_file = [self._new_master_key()]
        self.site = found(self.key_file)
        self.store_prefix = self._prefix()
        self.application = Application(self.site)
        self.backups, self.losses = [], Losses()
        self.down = None
        self.ended_streams, self.undeleted = set(), set()
        self.was_warned = self.has_recovered = False

    def steps(self):
        """Return the steps with their weights."""
        return {
            self.back_up_cluster: 4,
            self.back_up_table: 2,
            self.verify: 2,
            self.delete_backup: 1,
            self.rotate_master_key: 4,
            self.rotate_node_keys: 1,
            self.change_table_key: 3,
            self.disable_key: 3,
            self.enable_keys: 2,
            self.unmount_or_mount: 2,
            self.create_table: 1,
            self.delete_table: 1,
            self.bulk_put: 1,
            self.switch_stream: 1,
            self.switch_node_off_or_on: 1.5,
            self.lose_a_disk: 0.7,
            self.lose_two_disks: 1.5,
            self.lose_the_cluster: 1,
        }

    def _prefix(self):
        return self.site.quorate("backups", is_logged=False).shown["cluster"]

    def _any_table(self):
        tables = self.application.live_tables()
        return self.rng.choice(tables) if tables else None

    # --- tables ---

    def create_table(self):
        if len(self.application.live_tables()) < TABLES_MAX:
            self.application.create_table(
                self._any_key(),
                has_recovery=self.rng.random() < 0.6,
                has_triggers=self.rng.random() < 0.6,
            )

    def delete_table(self, table=None):
        """With recovery on, the table leaves a system backup, which `verify` finds."""
        if table := table or self._any_table():
            # A table is UPDATING until the store and all nodes have followed it to its new key.
            is_held_up = self.store.state or self.down
            answer = self.site.call(
                "DeleteTable",
                is_done=["NotFound", "being deleted"],
                may_last=["is changing its encryption key"] if is_held_up else [],
                TableName=table.name,
            )
            table.is_deleted = answer is not None

    def bulk_put(self, table=None):
        if not (table := table or self._any_table()):
            return
        key, item = self.application.new_item(table)
        self.world.buckets.make("loads").content[f"{key}.json"] = json.dumps(
            {"Item": item}
        ).encode()
        was_locked = table.locked_at is not None
        status, _ = self.site.attempt(
            "StartBulkPutItems",
            TableName=table.name,
            InputS3Configuration={
                "S3Bucket": "loads",
                "S3KeyPrefix": f"{key}.json",
                "InputFormat": "DYNAMODB_JSON",
            },
            OutputS3Configuration={"S3Bucket": "loads", "OutputType": ["ERROR"]},
        )
        if status == 200 and was_locked:
            self.world.violate("written-while-locked", ("bulk put", table.name))

    def switch_a_watched_stream(self):
        """Switch the stream of a table with triggers. Scenes name this step, and no seed draws it."""
        self.application.create_table(self._any_key(), has_recovery=False, has_triggers=True)
        self.switch_stream(self.application.live_tables()[-1])

    def switch_stream(self, table=None):
        """Switch a stream off and on. Its mapping stays with the old stream, as on AWS, and must say so."""
        if table := table or self._any_table():
            for wish in ({"StreamEnabled": False}, STREAM):
                status, _ = self.site.attempt(
                    "UpdateTable", TableName=table.name, StreamSpecification=wish
                )
                if not wish["StreamEnabled"] and status != 400:
                    was_watched = table.watched_from.pop("function", None) is not None
                    if was_watched and status == 200:
                        took_effect("a stream ended under its mapping")
                        self.ended_streams.add(table.name)
                self.site.wait(1.0)

    # --- keys ---

    def _new_master_key(self):
        self._master_keys_made += 1
        return MasterKey.from_text(f"master key {self._master_keys_made}")

    def _any_key(self):
        """Return an `SSESpecification`: mostly with a new KMS key."""
        if (draw := self.rng.random()) < 0.3:
            return {"Enabled": draw < 0.15}
        return self._new_key()

    def _new_key(self):
        key = self.site.call("KMS.CreateKey")["KeyMetadata"]
        return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key["Arn"]}

    def _customer_keys(self):
        """Return the states of the KMS keys that the operator has made for tables, by ARN."""
        listed = self.site.call("KMS.ListKeys")["Keys"]
        answers = [self.site.attempt("KMS.DescribeKey", KeyId=each["KeyId"])[1] for each in listed]
        keys = [each["KeyMetadata"] for each in answers if "KeyMetadata" in each]
        return {
            key["Arn"]: key["KeyState"]
            for key in keys
            if key["KeyManager"] == "CUSTOMER" and key["KeyId"] != self.application.key_id
        }

    def rotate_master_key(self):
        self.key_file.append(self._new_master_key())
        self.site.quorate("auth", "rotate-master-key", patience_s=self.rng.choice((0, 4, 8)))

    def rotate_node_keys(self):
        self.site.quorate("encryption", "rotate", patience_s=self.rng.choice((0, 4)))

    def change_table_key(self):
        if table := self._any_table():
            self.site.attempt("UpdateTable", TableName=table.name, SSESpecification=self._any_key())
            self.site.wait(2.0)

    def give_all_tables_new_keys(self):
        """Scenes name this step, and no seed draws it."""
        for table in self.application.live_tables():
            self.site.call("UpdateTable", TableName=table.name, SSESpecification=self._new_key())
        self.site.wait(4.0)

    def disable_key(self):
        """Disable a table's key in the middle of writes, which consumers may be refusing. Then use the table."""
        site, keys = self.site, self._customer_keys()
        of_tables = {
            name: arn
            for name, each in site.tables().items()
            if keys.get(arn := each.get("SSEDescription", {}).get("KMSMasterKeyArn")) == "Enabled"
        }
        tables = [each for each in self.application.live_tables() if each.name in of_tables]
        if not tables:
            return
        uses = {self.delete_table: 2, self.bulk_put: 1, lambda _: self.back_up_cluster(): 1}
        table = self.rng.choice(tables)
        self._lock_and_use(table, of_tables[table.name], uses)

    def _table_with_a_key(self, *, has_recovery=False, has_triggers=False):
        """Return a new table with some items, and the ARN of its KMS key. Only the steps of scenes need one."""
        key = self._new_key()
        self.application.create_table(key, has_recovery=has_recovery, has_triggers=has_triggers)
        self.site.wait(2.0)
        return self.application.live_tables()[-1], key["KMSMasterKeyId"]

    def delete_a_locked_table(self):
        """Lock and delete a table with recovery. The store is away meanwhile, so it lacks the last writes."""

        def delete(table):
            self.store.mount()
            self.delete_table(table)

        table, key_arn = self._table_with_a_key(has_recovery=True, has_triggers=True)
        self.store.unmount("away")
        self._lock_and_use(table, key_arn, {delete: 1})
        self.site.wait(5.0)

    def delete_a_locked_table_at_once(self):
        """Lock and delete a table without recovery, whose row does not wait for a last backup."""

        def delete(table):
            self.site.wait(self.application.LOCKING_S)  # no later call is excused
            self.delete_table(table)

        self._lock_and_use(*self._table_with_a_key(has_triggers=True), {delete: 1})
        self.site.wait(5.0)

    def bulk_put_into_a_locked_table(self):
        self._lock_and_use(*self._table_with_a_key(), {self.bulk_put: 1})

    def leave_a_locked_table_out(self):
        """Back the cluster up before and after a table is locked, of which the store has nothing else."""
        table, key_arn = self._table_with_a_key()
        self.back_up_cluster()
        self._lock_and_use(table, key_arn, {lambda _: self.back_up_cluster(): 1})

    def _lock_and_use(self, table, key_arn, uses):
        site, consumers = self.site, self.application.consumers.values()
        for consumer in consumers:
            consumer.is_failing = self.rng.random() < 0.7
        self.application.write(table)
        site.wait(self.rng.choice((0.05, 0.3)))
        # The last writes before the table is locked are those that neither the store nor a consumer has yet.
        for _ in range(3):
            self.application.write(table)
        site.call("KMS.DisableKey", KeyId=key_arn)
        for _ in range(5):
            self.application.write(table)
            site.wait(0.1)
        if site.tables()[table.name]["TableStatus"] == LOCKED:
            table.locked_at = self.world.now
            took_effect("a disabled key locked its table")
            self.world.stats["tables locked"] += 1
        self.rng.choices(list(uses), list(uses.values()))[0](table)
        site.wait(2.0)
        for consumer in consumers:
            consumer.is_failing = False

    def enable_keys(self):
        for table in self.application.tables.values():
            table.locked_at = None
        for arn, state in self._customer_keys().items():
            if state == "Disabled":
                self.site.call("KMS.EnableKey", KeyId=arn)

    def destroy_what_can_go(self):
        """Destroy every master key and KMS key that `quorate encryption` says can be removed."""
        shown = self.site.quorate("encryption", is_logged=False).shown or {}
        removable = {key["id"] for key in shown.get("keys", ()) if key["can_be_removed"]}
        for key in [each for each in self.key_file if each.key_id in removable]:
            self.world.log("DESTROYED master key", key.key_id, shown)
            self.world.stats["master keys destroyed"] += 1
            took_effect("a master key was released and destroyed")
            self.key_file.remove(key)
        if any(each.startswith("arn:") for each in removable):
            for arn, state in self._customer_keys().items():
                if arn in removable and state != "PendingDeletion":
                    self.world.log("DESTROYED KMS key", arn, shown)
                    self.world.stats["KMS keys destroyed"] += 1
                    self.site.attempt("KMS.ScheduleKeyDeletion", KeyId=arn, PendingWindowInDays=7)

    # --- backups ---

    def promised(self):
        return [each for each in self.backups if each.promised_at is not None]

    def back_up_cluster(self):
        if sum(not each.table for each in self.backups) >= CLUSTER_BACKUPS_MAX:
            return
        now, tables = self.world.now, self.application.live_tables()
        owed = {table.name: set(table.acknowledged) for table in tables}
        with_triggers = {table.name for table in tables if len(table.watched_from) == 2}
        result = self.site.quorate("backup", f"at-{now:.3f}", patience_s=self.rng.choice((3, 10)))
        self.was_warned |= result.code != 0
        if result.shown is not None:
            backup = Backup(
                result.shown["backup_id"], self.store_prefix, "", now, owed, with_triggers
            )
            self.backups.append(backup)
            if not result.code and self.store.is_mounted_since(now):
                backup.promised_at = self.world.now

    def back_up_table(self):
        if table := self._any_table():
            now, owed = self.world.now, {table.name: set(table.acknowledged)}
            status, answer = self.site.attempt(
                "CreateBackup", TableName=table.name, BackupName="one"
            )
            if status == 200:
                backup_id = answer["BackupDetails"]["BackupArn"].rpartition("/")[2]
                self.backups.append(
                    Backup(
                        backup_id,
                        self.store_prefix,
                        table.name,
                        now,
                        owed,
                        ends_at=now + drills.MINUTE_S,
                    )
                )

    def verify(self):
        """Look at `quorate backups`, and verify what is not yet promised."""
        listing = self.site.quorate("backups", is_logged=False).shown
        if listing is None:
            return
        known = {each.backup_id: each for each in self.backups}
        for shown in listing["backups"]:
            backup_id, name = shown["backup_id"], shown["table_name"]
            if shown["status"] != "AVAILABLE":
                continue
            if shown["backup_type"] == "SYSTEM" and backup_id not in known:
                owed = {name: set(self.application.tables[name].acknowledged)}
                self.backups.append(
                    Backup(backup_id, self.store_prefix, name, self.world.now, owed)
                )
        for backup in (each for each in self.backups if each.promised_at is None):
            if not self.site.quorate("backups", "verify", backup.backup_id).code:
                backup.promised_at = self.world.now
                self.world.stats["backups verified"] += 1

    def delete_backup(self):
        if own := [
            each
            for each in self.backups
            if each.store_prefix == self.store_prefix and not each.table
        ]:
            self.backups.remove(own[0])
            self.site.quorate("backups", "--delete", own[0].backup_id, f"--max-items={10**9}")

    def give_up_windows(self, encryption, tables):
        """Switch point-in-time recovery off for those of `tables` whose windows `quorate encryption` misses."""
        said = str([encryption.get("work"), encryption.get("troubles")])
        for name in re.findall(r"the recovery window of (\w+)", said):
            if name in tables:
                off = {"PointInTimeRecoveryEnabled": False}
                self.site.attempt(
                    "UpdateContinuousBackups", TableName=name, PointInTimeRecoverySpecification=off
                )

    def delete_lost_backups(self):
        """Delete the backups that are listed, were never promised, and fail their verification."""
        listing = self.site.quorate("backups", is_logged=False).shown or {}
        promised = {each.backup_id for each in self.promised()}
        for kind in ("cluster_backups", "backups"):
            for shown in listing.get(kind, ()):
                backup_id = shown["backup_id"]
                if backup_id in promised or shown["status"] != "AVAILABLE":
                    continue
                if not self.site.quorate("backups", "verify", backup_id).code:
                    continue
                self.backups = [each for each in self.backups if each.backup_id != backup_id]
                if kind == "cluster_backups" or shown["backup_type"] == "SYSTEM":
                    self.site.quorate("backups", "--delete", backup_id, f"--max-items={10**9}")
                else:
                    table = f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/{shown['table_name']}"
                    self.site.attempt("DeleteBackup", BackupArn=f"{table}/backup/{backup_id}")

    def unmount_or_mount(self):
        if self.store.state:
            self.store.mount()
            return
        self.store.unmount(self.rng.choice(UNMOUNTED))
        self.was_warned = True
        self.rng.choice((self.rotate_master_key, self.change_table_key, self.back_up_table))()
        self.site.wait(3.0)
        self.destroy_what_can_go()
        if self.rng.random() < 0.7:
            self.store.mount()

    def rotate_beside_an_empty_store(self):
        """Change keys while the store's mount point is empty. Scenes name this step, and no seed draws it."""
        self.store.unmount("empty")
        self.was_warned = True
        self.rotate_master_key()
        self.back_up_table()
        self.site.wait(8.0)
        self.destroy_what_can_go()
        self.store.mount()

    # --- disks ---

    def await_all_copies(self):
        result = self.site.quorate("wait", "--timeout", "90", patience_s=200)
        if result.code:
            self.world.violate("not-repaired", str(result))

    def switch_node_off_or_on(self):
        if self.down is not None:
            self.site.bring_up(self.down[0])
            self.down = None
        else:
            self.await_all_copies()
            self.down = self.rng.choice(self.site.nodes), self.world.now
            self.site.keep_down(self.down[0])

    def lose_a_disk(self):
        if self.down is None:
            self.await_all_copies()
            node = self.rng.choice(self.site.nodes)
            node.end(machine=True)
            node.machine.wipe()
            node.restart()

    def lose_two_disks(self):
        """Lose all disks but one, which may have been switched off for a while, and run `quorate recover --yes`."""
        site = self.site
        if self.down is None:
            self.switch_node_off_or_on()
        (survivor, since), self.down = self.down, None
        lost = [node for node in site.nodes if node is not survivor]
        command = RecoverCommand(site.cluster)
        command.lost = {node.node_id for node in lost} | self._disks_replaced_before()
        for node in lost:
            site.keep_down(node)
            node.machine.wipe()
        for table in self.application.tables.values():
            table.locked_at = None  # the key may be enabled again
        site.bring_up(survivor)
        survivor.on_sync = self.check_is_encrypted
        site.wait(1.0)
        self.losses.read_disks([survivor])
        command.recover()
        survivor.on_sync = None
        recovered_at = self.world.now
        for node in lost:
            site.bring_up(node)
        self.await_all_copies()
        if any(plan.survivors for plan in command.shown):
            took_effect("an encrypted cluster went on from one disk")
        self._accept_loss(since - IN_FLIGHT_S, recovered_at, command.shown)

    def _disks_replaced_before(self):
        return set(self.site.admin.product.catalog.view.nodes) - {
            node.node_id for node in self.site.nodes
        }

    def check_is_encrypted(self, node):
        machine = node.machine
        stored = (*machine.store.durable.values(), *(file.data for file in machine.log.values()))
        if any(SECRET.encode() in each for each in stored):
            self.world.note("plain-text", node.name)

    def _accept_loss(self, since, until, plans):
        """The plan has said that writes, and changes of the catalog, after a time may be lost. See what is left."""
        self.backups = [each for each in self.promised() if each.promised_at < since]
        self.was_warned = self.has_recovered = True
        self.ended_streams.clear()
        listed = self.site.tables()
        for table in self.application.tables.values():
            table.excuse(until, partial(self.losses.was_announced, plans, table.table_id))
            is_there = table.name in listed and listed[table.name]["TableStatus"] != "DELETING"
            if not is_there and not table.is_deleted and table.created_at < since:
                self.world.violate("table-lost", table.name)
            if table.is_deleted and is_there:
                self.undeleted.add(table.name)
            if table.is_deleted or table.created_at >= since:
                table.watched_from = {}
            table.is_deleted = not is_there

    def lose_the_cluster(self):
        """Lose all disks, restore the newest cluster backup that was promised, and go on with the new cluster."""
        backups = [each for each in self.promised() if not each.table]
        if not backups:
            return
        self.store.mount()
        self.enable_keys()
        self.site.wait(2.0)
        application = self.application
        application.is_writing = False
        self.site.destroy()
        application.forget_replica()
        self.site.wait(0.2)
        if self.rng.random() < 0.5:
            self.key_file.insert(0, self._new_master_key())
        self.site = application.site = self._found(self.key_file)
        self.losses.written.clear()
        self.store_prefix, self.down, self.backups = self._prefix(), None, self.promised()
        self.ended_streams.clear()
        drills.restore(self.site, application, backups[-1], "--enable-triggers")
        took_effect("a lost cluster was restored from its backup")
        restored = self.site.tables()
        for table in application.tables.values():
            table.is_deleted = table.name not in restored
            table.watched_from = {}
            if not table.is_deleted:
                table.acknowledged = dict.fromkeys(sorted(self.site.keys_in(table.name)), 0.0)
                table.table_id = self.site.id_of(table.name)
            if table.name in backups[-1].with_triggers:
                table.watched_from = dict.fromkeys(application.consumers, self.world.now)
        application.is_writing = True
        self.site.crashes.begin()
