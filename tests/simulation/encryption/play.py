"""The run of `clusters.workload` with all its faults and checks, and an operator who works on the keys meanwhile.

Half of the clusters begin plain, and half have blob files. Half of the latter have the hidden store too. A disk
that calls itself encrypted is searched for plain text all along, and for keys if it says that they are hidden.

In the end the disks must be encrypted as the operator has asked, whatever they and the admin say,
and none may need a master key from before the last rotation that was acknowledged. Likewise, no node key from
before the last rotation of those keys may open a record.
"""

import asyncio
import math
import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from uuid import UUID

from admin.control.access import rotation
from admin.control.encryption import key_checks, reconciler
from catalog.cluster_version import SETTING
from catalog.kms.rows import KmsKey
from catalog.tables import encryption
from datamodel.errors import ServiceUnavailableError
from datamodel.items.key_encoding import table_id_of
from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import MasterKey
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, insert, unchanged, update
from storagenode.encryption import conversion, key_hiding
from storagenode.encryption.cipher import TABLE_MARK, WRAPPED_MARK, DiskCipher
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.encryption.key_file import decode_key_file
from storagenode.engines.engine import DATA
from storagenode.engines.hidden import batches, drafts
from storagenode.engines.hidden import conversion as hidden_conversion
from storagenode.snapshots import snapshot_sending
from tests.simulation.blobs.files import SMALL as SMALL_BLOBS
from tests.simulation.clusters import workload
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.disk import Machine
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.workload import Run
from tests.simulation.history.tables import KMS_KEY
from tests.simulation.history.writes import latest
from tests.simulation.parts import finish, spawn
from tests.simulation.patching import nothing
from tests.simulation.strong.installation import RELAXED
from tests.support.hidden_keys import PAGES, RECORDS

PLAIN = b'"pk":{"S":'
KEY_IDS = [str(UUID(int=number, version=4)) for number in (1, 2)]
QUIET_S = 20.0
"""Without clients and faults, each step of the operator is done within this time."""
SMALL = (
    (conversion, "STEP_RECORDS", 12),
    (reconciler, "INTERVAL_S", 2.0),
    (key_checks, "RETRY_S", 0.5),
    (rotation, "INTERVAL_S", 0.5),
    (rotation, "ANNOUNCE_S", 1.0),
    # To the clients and their checks, a request that is refused for its key is one that was not executed.
    (encryption, "ValidationError", ServiceUnavailableError),
)
BLOBS = (*SMALL_BLOBS, (Machine, "has_blobs", True))
HIDING = (
    (Machine, "hides_keys", True),
    (hidden_conversion, "STEP_RECORDS", 12),
    (hidden_conversion, "FREED_BYTES", 4_000),
    (batches, "FULL", 4),
    (batches, "FILL", 3),
    (batches, "THIN", 2),
    (batches, "INSPECTED_EVERY", 3),
    (batches, "LITTERED", 20),
    (drafts, "PAGE_ENTRIES_MAX", 4),
    (key_hiding, "TURN_S", 3.0),
)


class _Aborting:
    async def abort(self, _code, reason):
        raise CatalogUnavailable(reason)


def readable_records():
    """Return the patches with which the checks of replicas read encrypted records."""
    records, encrypt, encrypt_all = {}, DiskCipher.encrypt, DiskCipher.encrypt_all
    convert_locked = DiskCipher.convert_locked

    def remember(cipher, key, value, record):
        # A copy carries a value without its wrapping.
        records[value] = records[cipher._unwrapped(key, value)] = records.get(record, record)

    def remembering(cipher, key, record):
        remember(cipher, key, value := encrypt(cipher, key, record), record)
        return value

    def remembering_locked(cipher, key, old):
        if (value := convert_locked(cipher, key, old)) is not None:
            records[value] = records[old]
        return value

    def remembering_all(cipher, mutations):
        stored = encrypt_all(cipher, mutations := list(mutations))
        for (key, record), (_, value) in zip(mutations, stored, strict=True):
            if value != record:
                remember(cipher, key, value, record)
        return stored

    return (
        (DiskCipher, "encrypt", remembering),
        (DiskCipher, "encrypt_all", remembering_all),
        (DiskCipher, "convert_locked", remembering_locked),
        (Machine, "records", records),
    )


class EncryptedRun(Run):
    """One seed."""

    @classmethod
    def bounds_of(cls, seed):
        blobs = BLOBS if seed // 2 % 2 else ()
        return *SMALL, *blobs, *(HIDING if seed % 8 >= 6 else ()), *readable_records()

    def __init__(self, world, directory, error_log):
        super().__init__(world, directory, error_log)
        self.masters = [MasterKey.from_text("0")]
        self._begins_with_key = world.rng.random() < 0.4
        self._is_asked_for = is_on = world.rng.random() < 0.5
        self._masters_replaced = 0
        self._disabled_at = -math.inf  # when the operator last tried to disable a KMS key
        self._rotated_files = set()  # a node's name, and its key file before a rotation
        for node in self.cluster.nodes:
            node.encrypts, node.master_keys = is_on, self.masters.copy
        for each in (*self.cluster.routers, *self.cluster.admins):
            each.options = replace(
                each.options, access=replace(each.options.access, master_keys=self.masters.copy)
            )

    def play(self):
        self.world.after(1.0, self._operate)
        self.world.after(1.0, self._search_again)
        super().play()
        for node in self.cluster.nodes:
            self._search(node, is_due=self._is_asked_for)

    def _add_consumers(self, members):
        super()._add_consumers(members)
        if self._begins_with_key:
            members["SSESpecification"] = {"Enabled": True}

    # the operator

    def _operate(self):
        rng = self.world.rng
        if not self.fate.is_on:
            self._at_admin(self._enable_all)
            if not self.world.stats["disks searched"]:
                self._at_admin(self._switch_on)
        elif self._is_table_active:
            steps = (
                self._switch_on,
                self._rotate,
                self._rotate_master_key,
                *[self._change_key, self._toggle] * 2,
            )
            self._at_admin(rng.choice(steps))
        self.world.after(rng.expovariate(2.0), self._operate)

    def _at_admin(self, step):
        process = self.world.rng.choice(self.cluster.admins)

        async def run():
            with suppress(CatalogUnavailable, WriteConflict):
                await step(process.product)
                self.world.log("OPERATOR", step.__name__)
                self.world.stats[f"operator{step.__name__}"] += 1

        if process.is_running and process.product.catalog.is_ready:
            spawn(process, run)

    async def _switch_on(self, admin):
        await admin.encryption.change(ChangeEncryptionRequest(switches_on=True), _Aborting())
        self._is_asked_for = True

    async def _rotate(self, admin):
        files = {(node.name, node.machine.keys) for node in self.cluster.nodes if node.machine.keys}
        await admin.encryption.change(ChangeEncryptionRequest(rotates=True), _Aborting())
        self._rotated_files |= files

    async def _rotate_master_key(self, admin):
        self.masters.append(MasterKey.from_text(str(len(self.masters))))
        older = len(self.masters) - 1
        await admin.access.rotation.begin(ends_sessions=False)
        self._masters_replaced = max(self._masters_replaced, older)

    async def _change_key(self, admin):
        rng = self.world.rng
        key_id = rng.choice(KEY_IDS)
        if key_id not in admin.catalog.view.rows(KmsKey):
            keyring = await admin.secret_cipher.committed_keyring()
            material = KmsCipher(self.masters.copy, rng.randbytes).new_material(
                key_id, keyring.master_key_id, 0
            )
            await admin.catalog.write(
                [insert(KmsKey(key_id, 0, (material,), "")), unchanged(keyring)]
            )
        wish = (
            {"SSEType": "KMS", "KMSMasterKeyId": key_id}
            if rng.random() < 0.8
            else {"Enabled": False}
        )
        rng.choice(self.cluster.routers).call(
            "UpdateTable", {"TableName": TABLE, "SSESpecification": wish}, lambda *_: None
        )

    async def _toggle(self, admin):
        await self._set_states(admin, self.world.rng.choice(("Enabled", "Disabled")))

    async def _enable_all(self, admin):
        await self._set_states(admin, "Enabled")

    async def _set_states(self, admin, state):
        for key in list(admin.catalog.view.rows(KmsKey).values()):
            if key.state != state and not key.is_managed:
                if state == "Disabled":
                    self._disabled_at = self.world.now
                await admin.catalog.write(
                    [update(replace(key, state=state, version=key.version + 1))]
                )

    # the checks

    def _search_again(self):
        self._search(self.world.rng.choice(self.cluster.nodes))
        self.world.after(0.1, self._search_again)

    def _search(self, node, *, is_due=False):
        """Search a disk for plain text if it calls itself encrypted, or if that `is_due`."""
        machine = node.machine
        if machine.is_damaged or not (
            is_due or (machine.keys and decode_key_file(machine.keys).converted)
        ):
            return
        self.world.stats["disks searched"] += 1
        places = {
            "held log": list(machine.held.values()),
            "log": [file.data for file in machine.log.values()],
            "engine": machine.store.durable.values(),
            "blob files": machine.blobs.files.values() if machine.blobs else (),
        }
        for place, contents in places.items():
            if PLAIN in b"".join(contents):
                self.world.violate("plain-text", (node.name, place))
        if machine.hides_keys and machine.keys and decode_key_file(machine.keys).hidden:
            self.world.stats["disks searched for keys"] += 1
            # The catalog has plain keys, and this row in every cluster.
            stored = (*machine.store.durable, *places["engine"], *places["blob files"])
            if SETTING.encode() in b"".join(stored):
                self.world.violate("readable-key", node.name)

    def _opens_with_old_key(self, node):
        """Return whether a copy of a node's key file from before a rotation still opens one of its records."""
        machine = node.machine
        hidden = (key for key in machine.engine._values if key.startswith((RECORDS, PAGES)))
        generations = {int.from_bytes(key[2:4]) for key in hidden}
        for file in sorted(file for name, file in self._rotated_files if name == node.name):
            self.world.stats["old key files tried"] += 1
            cipher = DiskKeys(file, nothing, self.masters.copy, os.urandom).cipher
            if any(each < len(cipher.node_keys) for each in generations):
                return True
            for key, stored in machine.engine.true_values().items():
                value = machine.blobs.value(stored) if machine.blobs else stored
                # A record's head only claims which key it is under, so each old key is tried.
                blocks = (head + value[len(head) :] for head in cipher._node_keys if value)
                if any(cipher.decrypt_block(block, key) is not None for block in blocks):
                    return True
        return False

    def _must_have_key(self):
        """Return whether the clients' requests leave the table no choice but to have a KMS key.

        An UpdateTable is undone if its key is disabled before the table has changed to it.
        """
        requests = latest(self.history.settings()[KMS_KEY])
        return all(each.value and not 0 < each.sent <= self._disabled_at for each in requests)

    def difference(self):
        admin = self.cluster.admins[0].product
        state, access = admin.encryption.state(), admin.access.state()
        if state.work or state.troubles or state.is_on != state.is_complete or access.is_rotating:
            return f"encryption: {state.work} {state.troubles} {access.rotation_waits_for}"
        if reason := super().difference():
            return reason
        if (table := admin.catalog.view.tables.get(TABLE)) is None:
            return "the admin has not loaded the catalog"
        if self._is_asked_for and not state.is_on:
            return "encryption is off"
        if state.is_on and state.master_key_id not in (
            each.key_id for each in self.masters[self._masters_replaced :]
        ):
            return "the master key was not replaced"
        has_key = table.encryption or self._must_have_key()
        for node in self.cluster.nodes:
            machine = node.machine
            if (
                node.replicas
                and state.is_on
                and decode_key_file(machine.keys).master_key_id != state.master_key_id
            ):
                return f"{node.name} needs an old master key"
            if node.replicas and self._opens_with_old_key(node):
                return f"{node.name} has a record under a node key from before a rotation"
            for key, stored in (
                machine.engine.true_values().items() if has_key and node.replicas else ()
            ):
                value = machine.blobs.value(stored) if machine.blobs else stored
                is_ours = key.startswith(DATA) and table_id_of(key[1:]) == table.table_id
                if is_ours and value and not value.startswith((TABLE_MARK, WRAPPED_MARK)):
                    return f"{node.name} has an item that is not under its table's key"
        return ""


class QuietRun(EncryptedRun):
    """A plain cluster on blob files, without faults. Its clients end before the operator takes the given steps.

    Later writes would replace the records and the log segments that a conversion has missed.
    """

    @classmethod
    def bounds_of(cls, seed):
        # A snapshot keeps the old blob files while it is held, which is for a minute after a replica has moved.
        return *SMALL, *BLOBS, *RELAXED, (snapshot_sending, "HELD_S", 1.0), *readable_records()

    @classmethod
    def draws_limits(cls, seed):
        return False

    def __init__(self, world, directory, error_log):
        super().__init__(world, directory, error_log)
        self._is_asked_for = self._begins_with_key = self._has_globals = False
        self._has_stream, self.transactors = True, None
        for node in self.cluster.nodes:
            node.encrypts = False
            node.send_at_once()

    def play(self, step_names):
        """Take the steps of these names, each when the one before is done."""
        world = self.world
        self._fill()
        self.stop()
        self._watch_disks()
        for name in step_names:
            world.log("OPERATOR", name)
            getattr(self, name)()
            world.run(world.now + 1.0)
            self.converge(world.now + QUIET_S)

    def _fill(self):
        world = self.world
        world.after(0.5, self._create_table)
        if not world.run(20.0, lambda: self._is_table_active):
            world.violate("no-table", "after 20 s without faults")
        world.run(world.now + 1.0)

    def _watch_disks(self):
        """Search each disk in the turn in which its key file changes, as if the power failed then."""
        check, known = self.world.after_turn, {}

        def after_turn(process):
            check(process)
            for node in self.cluster.nodes:
                if known.get(node) != node.machine.keys:
                    known[node] = node.machine.keys
                    self._search(node)

        self.world.after_turn = after_turn

    def _do(self, step):
        admin = self.cluster.admins[0]
        finish(admin, step(admin.product))

    def switch_on(self):
        self._do(self._switch_on)

    def rotate_master_key(self):
        self._do(self._rotate_master_key)

    def rotate_with_a_crash(self):
        """Rotate the node keys. One node ends when it has its new key, and has converted nothing."""
        node = self.cluster.nodes[0]
        before = node.machine.keys
        self._at_admin(self._rotate)
        self.world.run(self.world.now + QUIET_S, lambda: node.machine.keys != before)
        node.end(machine=False)
        node.restart()

    def give_the_table_a_key(self):
        call(self.cluster, "UpdateTable", TableName=TABLE, SSESpecification={"Enabled": True})


class BusyRun(QuietRun):
    """The clients go on writing while encryption is switched on, and each read of the conversion is slow."""

    @classmethod
    def bounds_of(cls, seed):
        async def slow_thread(function, *arguments):
            result = await asyncio.to_thread(function, *arguments)
            await asyncio.sleep(0.2)
            return result

        slow = SimpleNamespace(to_thread=slow_thread, Event=asyncio.Event)
        return *super().bounds_of(seed), (conversion, "asyncio", slow)

    def play(self):
        self._fill()
        self.switch_on()
        self.world.run(self.world.now + 3.0)
        self.stop()
        self.converge(self.world.now + 3 * QUIET_S)


def simulate(seed, *, scene=None, **options):
    """Play a seed, as `workload.simulate`, or else one of `scenes.py`."""
    if scene is None:
        return workload.simulate(seed, **{"preset": EncryptedRun} | options)
    with TemporaryDirectory() as directory:
        return scene(Path(directory))
