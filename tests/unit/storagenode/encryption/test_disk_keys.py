"""A node's keys, and what they do to values."""

import asyncio
import os

import pytest

from catalog.kms.encryption_rows import TableKey
from catalog.tables.encryption import KeyName
from datamodel.errors import Corruption
from datamodel.items.key_encoding import table_range
from datamodel.items.stored_items import LockedRecord, pack_record
from proto.wire.key_messages import KeyOrder, TableOrder
from runtime.access.secret_cipher import MasterKey
from runtime.encryption.key_pairs import public_key
from runtime.time_slice import SLICE_S
from storagenode.data_directory import DamagedDirectory
from storagenode.encryption.cipher import NODE_MARK, TABLE_MARK, WRAPPED_MARK
from storagenode.encryption.disk_keys import DiskKeys, MasterKeyMissing
from storagenode.encryption.engine import TIMED_MUTATIONS, EncryptingEngine
from storagenode.engines.engine import DATA, token_generations, token_key
from storagenode.replicas.state_ranges import check_state_record
from storagenode.transactions.transaction_state import token_record
from tests.support.memory_engine import MemoryEngine
from tests.support.turns import WorkClock

OLD, NEW = MasterKey.from_text("old"), MasterKey.from_text("new")
KEYED, OTHER = (DATA + table_range(table_id)[0] + b"item" for table_id in (300, 301))
RECORD = pack_record(b'{"pk":{"S":"marked"}}', 8, 1, 1)
SECRETS = {public_key(secret): secret for secret in (b"1" * 32, b"2" * 32)}
FIRST, SECOND = (TableKey(public, b"wrapped", KeyName("arn"), "orders", "0") for public in SECRETS)


class Disk:
    def __init__(self):
        self.content = self.may_end = None
        self._is_syncing = asyncio.Event()

    def start(self, *masters):
        return DiskKeys(self.content, self._store, lambda: masters, os.urandom)

    async def _store(self, content):
        if self.may_end is not None:
            self._is_syncing.set()
            await self.may_end.wait()
        self.content = content

    async def hold(self, change):
        """Return the task of a change once it syncs, which it does until `may_end` is set."""
        self.may_end = asyncio.Event()
        task = asyncio.create_task(change)
        await self._is_syncing.wait()
        return task


def apply(keys, given, *held):
    asyncio.run(keys.apply(given, lambda: held))


def order(*keys, generation=1, master=OLD, secrets=SECRETS, is_locked=False):
    return KeyOrder(generation, master.key_id, {300: TableOrder("uuid", keys, is_locked)}, secrets)


@pytest.fixture
def disk():
    return Disk()


@pytest.fixture
def keys(disk):
    keys = disk.start(OLD, NEW)
    asyncio.run(keys.begin(is_empty=True))
    apply(keys, order(FIRST))
    return keys


def assert_damaged(cipher, key, value):
    with pytest.raises(Corruption) as raised:
        cipher.decrypt(key, value, cipher.allows_plain)
    assert raised.type is Corruption
    assert "marked" not in str(raised.value)


@pytest.mark.parametrize("is_locked", [False, True])
@pytest.mark.parametrize("key", [KEYED, OTHER])
def test_a_value_that_is_changed_moved_or_plain_is_damage(keys, key, is_locked):
    value = keys.cipher.encrypt(key, RECORD)
    assert b"marked" not in value
    assert value != keys.cipher.encrypt(key, RECORD)
    assert keys.cipher.decrypt(key, value, False) == RECORD
    apply(keys, order(FIRST, is_locked=is_locked))
    for at in range(len(value)):
        assert_damaged(keys.cipher, key, value[:at] + bytes([value[at] ^ 1]) + value[at + 1 :])
        assert_damaged(keys.cipher, key, value[: at + 1][: len(value) - 1])
    assert_damaged(keys.cipher, key + b"2", value)
    assert_damaged(keys.cipher, key, RECORD)


def test_a_plain_token_of_an_earlier_release_may_begin_like_an_encrypted_value(keys):
    cipher, key = keys.cipher, token_key(1, b"primary", b"token")
    for head in (cipher.encrypt(KEYED, RECORD), cipher.node_head, NODE_MARK + b"\xff\xff"):
        record = token_record(head[:16].ljust(16))
        for value in (record, cipher.encrypt(key, record)):
            assert cipher.decrypt(key, value, False) == record
            assert cipher.decrypt_all([(key, value)], cipher.decrypt, False) == [(key, record)]
            assert cipher.export(key, value, False) == record
        assert cipher.can_import(key, record)
        check_state_record(key, record)


def test_a_damaged_token_is_reported_to_its_reader_and_can_still_be_removed(keys):
    engine, key = EncryptingEngine(MemoryEngine(), keys.cipher), token_key(7, b"primary", b"token")
    engine.write([(key, token_record(bytes(16)))])
    engine.stored.write([(key, engine.stored.get(key)[:-1])])
    with pytest.raises(Corruption):
        engine.get(key)
    assert token_generations(engine) == [7]


def test_after_a_start_a_table_can_be_written_and_copied_before_it_can_be_read(disk, keys):
    assert not any(secret in disk.content for secret in SECRETS.values())
    restarted = disk.start(OLD).cipher
    value = restarted.encrypt(KEYED, RECORD)
    with pytest.raises(LockedRecord):
        restarted.decrypt(KEYED, value, False)
    sent = restarted.export(KEYED, value, False)
    assert not Disk().start().cipher.can_import(KEYED, sent)
    assert keys.cipher.decrypt(KEYED, keys.cipher.encrypt(KEYED, sent), False) == RECORD


def test_a_disk_wraps_the_items_of_a_table_even_while_that_is_locked(keys):
    cipher, bare = keys.cipher, keys.cipher.export(KEYED, keys.cipher.encrypt(KEYED, RECORD), False)
    assert bare.startswith(TABLE_MARK)
    assert cipher.convert(KEYED, bare).startswith(WRAPPED_MARK)

    apply(keys, order(FIRST, is_locked=True))
    first = cipher.convert_locked(KEYED, bare)
    assert cipher.convert_locked(KEYED, first) is None
    apply(keys, order(FIRST, generation=2, is_locked=True))
    second = cipher.convert_locked(KEYED, first)
    for value in (first, second, cipher.encrypt(KEYED, bare)):
        assert bare[-12:] not in value  # its checksum covers the key
        assert cipher.export(KEYED, value, False) == bare
        for at in range(len(value)):
            assert_damaged(cipher, KEYED, value[:at] + bytes([value[at] ^ 1]) + value[at + 1 :])
    assert second.startswith(WRAPPED_MARK + cipher.node_head)

    apply(keys, order(FIRST, generation=2))
    assert cipher.decrypt(KEYED, second, False) == RECORD
    assert cipher.convert(KEYED, second) is None


def test_a_node_keeps_a_secret_that_an_order_omits_and_forgets_it_when_the_table_is_locked(keys):
    value = keys.cipher.encrypt(KEYED, RECORD)
    apply(keys, order(FIRST, secrets={}))
    assert keys.cipher.decrypt(KEYED, value, False) == RECORD
    apply(keys, order(FIRST, is_locked=True))
    assert not keys.secrets
    with pytest.raises(LockedRecord):
        keys.cipher.decrypt(KEYED, value, False)


def test_an_outdated_order_removes_no_key_of_a_table_with_a_replica_here(keys):
    apply(keys, order(FIRST, SECOND))
    value = keys.cipher.encrypt(KEYED, RECORD)
    for old in (order(FIRST, secrets={}), KeyOrder()):
        apply(keys, old, 300)
        assert keys.cipher.decrypt(KEYED, value, False) == RECORD
    apply(keys, KeyOrder())
    assert not keys.file.tables


def test_values_outlive_rotations_of_the_node_key_and_the_master_key(disk, keys):
    value = keys.cipher.encrypt(OTHER, RECORD)
    assert keys.cipher.convert(OTHER, value) is None
    apply(keys, order(FIRST, generation=2, master=NEW))
    with pytest.raises(MasterKeyMissing, match=f"{NEW.key_id}, and this node has {OLD.key_id}"):
        disk.start(OLD)
    cipher = disk.start(NEW).cipher
    assert cipher.decrypt(OTHER, cipher.convert(OTHER, value), False) == RECORD


def test_a_node_that_lacks_the_new_master_key_says_so_and_keeps_the_old(disk, keys):
    keys = disk.start(OLD)
    apply(keys, order(FIRST, master=NEW))
    assert (keys.problem, keys.file.master_key_id) == (
        f"lacks the master key {NEW.key_id}",
        OLD.key_id,
    )


def test_the_key_file_survives_one_bad_sector(disk, keys):
    whole = disk.content
    for at in range(0, len(whole), 512):
        disk.content = whole[:at] + bytes(512) + whole[at + 512 :]
        assert disk.start(OLD).file == keys.file
    disk.content = whole.replace(b"generation", b"generatioN")
    with pytest.raises(DamagedDirectory):
        disk.start(OLD)


@pytest.mark.parametrize("has_table_key", [False, True])
def test_lists_are_encrypted_and_read_as_single_records_are(disk, has_table_key):
    keys = disk.start(OLD)
    asyncio.run(keys.begin(is_empty=True))
    if has_table_key:
        apply(keys, order(FIRST))
    engine = EncryptingEngine(MemoryEngine(), keys.cipher)
    # A tombstone is stored as it is, and may look like an encrypted value.
    pairs = [(KEYED, RECORD), (OTHER, RECORD), (b"e", b""), (b"h", keys.cipher.node_head * 8)]
    engine.write(pairs)
    first, second = map(engine.stored.get, (KEYED, OTHER))
    assert b"marked" not in first + second
    assert first[:16] != second[:16], "each has its own nonce"
    assert list(engine.walk(b"a", b"z")) == pairs
    for view in (engine, engine.snapshot_to_send()):
        for end in (b"h", b"z"):
            assert view.walk(b"a", end).take(9, 9999).records == list(view.walk(b"a", end))
    for wrong in (first, RECORD):
        engine.stored.write([(OTHER, wrong)])
        with pytest.raises(Corruption):
            engine.walk(b"a", b"z").take(9, 9999)


def test_a_snapshot_from_before_a_conversion_stays_readable(disk):
    keys = disk.start(OLD)
    engine = EncryptingEngine(MemoryEngine(), keys.cipher)
    engine.write([(OTHER, RECORD)])
    asyncio.run(keys.begin(is_empty=False))
    snapshot = engine.snapshot()
    asyncio.run(keys.note_converted(1))
    assert snapshot.get(OTHER) == RECORD
    with pytest.raises(Corruption):
        engine.get(OTHER)


def test_nothing_uses_a_new_key_while_its_file_is_synced(disk, keys):
    async def run():
        before = keys.file, keys.cipher.node_head, keys.key_for("other")
        applying = await disk.hold(keys.apply(order(FIRST, generation=2, master=NEW), tuple))
        assert (keys.file, keys.cipher.node_head, keys.key_for("other")) == before
        disk.may_end.set()
        await applying
        assert keys.cipher.node_head > before[1]

    asyncio.run(run())


def test_a_replica_that_is_opened_while_its_table_s_key_is_dropped_stays_readable(disk, keys):
    async def run():
        applying = await disk.hold(keys.apply(KeyOrder(), tuple))
        value = keys.cipher.encrypt(KEYED, RECORD)
        disk.may_end.set()
        await applying
        assert disk.start(OLD).cipher.decrypt(KEYED, value, False) == RECORD

    asyncio.run(run())


def test_an_order_whose_caller_has_left_is_overtaken_by_no_later_one(disk, keys):
    async def run():
        first = await disk.hold(keys.apply(order(FIRST, generation=2), tuple))
        first.cancel()
        held, disk.may_end = disk.may_end, None
        second = asyncio.create_task(keys.apply(order(FIRST, generation=3), tuple))
        for _ in range(10):
            await asyncio.sleep(0)
        assert not second.done()
        held.set()
        await second
        assert first.cancelled()
        assert disk.start(OLD).file == keys.file
        assert keys.file.generation == 3

    asyncio.run(run())


BULK = [(KEYED + b"%03d" % number, RECORD) for number in range(10 * TIMED_MUTATIONS)]


@pytest.mark.parametrize(("cost_s", "turns"), [(0.6 * SLICE_S, 5), (SLICE_S / 100, 1)])
def test_a_bulk_write_is_encrypted_in_time_slices(keys, cost_s, turns):
    clock, engine = WorkClock(), EncryptingEngine(MemoryEngine(), keys.cipher)
    keys.cipher.encrypt_all = clock.costing(cost_s, keys.cipher.encrypt_all)
    clock.run(engine.write_bulk(BULK))
    assert (list(engine.iterate(KEYED, OTHER)), len(clock.spent_s)) == (BULK, turns)


def test_a_bulk_write_stores_nothing_under_a_key_that_was_replaced_between_its_slices(keys):
    clock, stored = WorkClock(), MemoryEngine()
    engine = EncryptingEngine(stored, keys.cipher)
    keys.cipher.encrypt_all = clock.costing(SLICE_S, keys.cipher.encrypt_all)

    async def scenario():
        replace_keys = keys.cipher.set_keys, [b"n" * 32], {300: list(SECRETS)}, SECRETS, os.urandom
        asyncio.get_running_loop().call_soon(*replace_keys)
        await engine.write_bulk(BULK)

    def head(key, value):
        return keys.cipher.export(key, value, False)[:16]

    oldest = head(KEYED, keys.cipher.encrypt(KEYED, RECORD))
    clock.run(scenario())
    newest = head(KEYED, keys.cipher.encrypt(KEYED, RECORD))
    assert newest != oldest
    assert {head(*each) for each in stored.iterate(KEYED, OTHER)} == {newest}
