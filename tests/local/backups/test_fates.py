"""The declarations in `catalog.fates`, against what happens to a cluster that uses every feature."""

import asyncio
import os
from dataclasses import fields, is_dataclass, replace
from types import SimpleNamespace

import msgspec
import pytest

from admin.control.cluster_backups import stored
from admin.control.cluster_backups.saved_rows import parsed_rows
from catalog.access_rows import KeyringRow
from catalog.backups.rows import ArchiveRow
from catalog.fates import FATES, HIDDEN_FATES, InBackup, InRecovery, InRestore, InRotation
from catalog.identities.rows import ROOT_ID, AccessKey, Revision, secret_context
from catalog.json_rows import table_of_text
from catalog.kms.encryption_rows import EncryptionRow, TableKeysRow
from catalog.kms.rows import KmsKey
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.rows import ROWS_RANGE, NodeRow, PartitionRow, SettingRow, TableRow
from catalog.scaling.rows import ACTIVITIES, ScalingRow, read_target
from catalog.stored_rows import row_item
from catalog.tables.system_tables import TRIGGERS_TABLE, is_system
from catalog.triggers.rows import FunctionRow
from cli.recovery.catalog_repair import catalog_writes
from cli.recovery.plan import plan_recovery
from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.access import secret_cipher
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import MasterKey
from runtime.encryption.table_keys import encryption_context
from runtime.history.table import HistoryTable
from runtime.triggers.store import ZIPS
from tests.local.backups.everything import NEW_KEY, OLD_KEY, outside, served, use_everything
from tests.local.database import on_loop
from tests.unit.admin.moves import test_recovery_plan as recovery

OWN_TO_A_CLUSTER = {
    *("version", "rules_version", "generation", "transition", "table_id", "uuid", "table_uuid"),
    "lineage",
    *("uid", "is_unbounded", "label", "last_stream_label", "archive", "windows", "feed_label"),
    *(
        "zip_id",
        "function_id",
        "events",
        "sealed_secret",
        "wrapped",
        "master_key_id",
        "state",
        "is_enabled",
    ),
}
"""Fields that a restore sets anew, besides times. Every other field of a restored row must come back as it was."""


def kinds(**wanted):
    return {
        row_type
        for row_type, fate in FATES.items()
        if all(getattr(fate, name) in values for name, values in wanted.items())
    }


def names(row_types):
    return sorted(each.__name__ for each in row_types)


async def state_of(cluster):
    """Return the catalog's rows by their class, and the records of the hidden tables by their declaration."""
    catalog, rows, records = cluster.admin.catalog, {each: [] for each in FATES}, {}
    for row in await catalog.fetch_range(*ROWS_RANGE):
        rows[type(row)].append(row)
    context = cluster.admin.api.cluster_backups.context
    for name, declared in HIDDEN_FATES.items():
        table = HistoryTable(catalog, context.client, context.wall_clock, is_kept=True, name=name)
        for record in [each async for page in table.walk() for each in page]:
            beginning = max(
                (each for each in declared if record.topic.startswith(each)), key=len, default=None
            )
            assert beginning or (beginning == "" and record.expires_s), (
                f"undeclared: {record.topic}"
            )
            records.setdefault((name, beginning), []).append(record)
    return SimpleNamespace(rows=rows, records=records)


@pytest.fixture(scope="module")
def seen(tmp_path_factory):
    """The state of a cluster, of its backup, of a cluster restored from that, and of the first after rotations."""
    store, found = tmp_path_factory.mktemp("store"), SimpleNamespace()
    keys = tmp_path_factory.mktemp("keys") / "master.key"
    keys.write_text(OLD_KEY)

    @on_loop
    async def play(world):
        async with served(store, world, "--master-key-file", str(keys)) as old:
            await use_everything(old, world)
            await old.admin.reconcile_now()  # which settles the warm throughput of indexes
            made = await old.done("backup", "nightly")
            await old.done("backups", "verify", "nightly")
            await old.until(lambda view: not view.jobs)
            await old.database.router("us-east-1").write_history()
            found.old = await state_of(old)
            own_store = old.admin.encryption.store
            found.copy = await stored.read_copy(own_store, old.store_prefix, made["backup_id"])
            async with served(store, world, "--master-key", f"{NEW_KEY} {OLD_KEY}") as new:
                found.answer = await new.done("restore", "nightly")
                await new.until(lambda view: not view.jobs)
                found.new = await state_of(new)
            keys.write_text(f"{OLD_KEY}\n{NEW_KEY}")
            await old.admin.access.rotation.begin(ends_sessions=True)
            async with asyncio.timeout(60):
                while old.admin.access.state().is_rotating:
                    await old.admin.reconcile_now()
            await old.admin.encryption.change(ChangeEncryptionRequest(rotates=True), None)
            await old.until(lambda _: not old.admin.encryption.state().work)
            found.rotated = await state_of(old)

    with outside() as world:
        play(world)
    return found


def members(value):
    """Return the members of a value by name; None if it has none."""
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if is_dataclass(value):
        return {each.name: getattr(value, each.name) for each in fields(value)}
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    return value if isinstance(value, dict) else None


def classes_in(value):
    return {type(value)}.union(*map(classes_in, (members(value) or {}).values()))


def essence(value):
    """Return a value without the fields that a restore sets anew."""
    if isinstance(value, ScalingRow):
        return essence(read_target(value))
    if (parts := members(value)) is None:
        return value
    return {
        name: essence(each)
        for name, each in parts.items()
        if name not in OWN_TO_A_CLUSTER
        and not str(name).endswith("_ms")
        and not (name == "revision" and isinstance(value, ResourcePolicyRow))  # it is a time
        and not (name == "id" and isinstance(value, FunctionRow))
    }


def made_by_clients(rows):
    """Leave out the rows that a cluster makes for itself, of kinds that clients make too."""
    return [
        row
        for row in rows
        if not (isinstance(row, TableRow) and is_system(row))
        and not (isinstance(row, AccessKey) and row.user_id == ROOT_ID)
        and not (isinstance(row, ArchiveRow) and not row.period_days)
        and not (isinstance(row, ScalingRow) and row.name.startswith(ACTIVITIES))
    ]


def test_the_cluster_has_some_of_all_that_a_backup_keeps(seen):
    """Otherwise the other tests would prove nothing about that kind: extend `use_everything`."""
    saved = kinds(backup=set(InBackup) - {InBackup.NOTHING})
    assert names(each for each in saved if not made_by_clients(seen.old.rows[each])) == []
    for table, declared in HIDDEN_FATES.items():
        for beginning, fate in declared.items():
            assert fate.backup is InBackup.NOTHING or seen.old.records[table, beginning]


def test_a_backup_holds_the_declared_kinds_and_no_other(seen):
    as_stored = parsed_rows(seen.copy.rows)
    assert names({type(row) for row in as_stored.rows}) == names(kinds(backup=[InBackup.ROWS]))
    selected = classes_in([seen.copy, [table_of_text(each.table) for each in seen.copy.tables]])
    assert names(selected & FATES.keys()) == names(kinds(backup=[InBackup.SELECTED]))
    assert kinds(backup=[InBackup.NOTHING]) <= kinds(restore=[InRestore.NOT_RESTORED])


@pytest.mark.parametrize(
    "row_type",
    sorted(kinds(restore=[InRestore.RESTORED, InRestore.DISABLED]), key=lambda each: each.__name__),
    ids=lambda each: each.__name__,
)
def test_a_restore_brings_back_every_field_of_a_restored_kind(seen, row_type):
    old, new = (made_by_clients(each.rows[row_type]) for each in (seen.old, seen.new))
    assert sorted(map(essence, new), key=repr) == sorted(map(essence, old), key=repr)
    switches = [
        (each.is_enabled for each in rows if hasattr(each, "is_enabled")) for rows in (old, new)
    ]
    if FATES[row_type].restore is InRestore.DISABLED:
        assert list(map(set, switches)) == [{True}, {False}]
    else:
        assert list(switches[0]) == list(switches[1])


def test_a_restore_brings_back_nothing_else(seen):
    assert seen.answer["omissions"] == []
    # Two clusters with the same tables count them, and lay them out, alike.
    for row_type in kinds(restore=[InRestore.NOT_RESTORED]) - {SettingRow, PartitionRow}:
        shared = [row for row in seen.new.rows[row_type] if row in seen.old.rows[row_type]]
        assert not shared, row_type


def test_the_records_of_hidden_tables_come_back_as_declared(seen):
    assert seen.old.records[TRIGGERS_TABLE, "positions"]
    for (table, beginning), old in seen.old.records.items():
        new = seen.new.records.get((table, beginning), [])
        if HIDDEN_FATES[table][beginning].restore is InRestore.RESTORED:
            # The list of zip files has the time of each upload.
            data = [sorted(each.data for each in some if each.topic != ZIPS) for some in (old, new)]
            assert (len(old), data[0]) == (len(new), data[1])
        else:
            # Usage stores a set of tags under its digest, so two clusters write the same record.
            assert all(each.topic.endswith(" tags") for each in set(old) & set(new))


def test_rotations_rewrite_the_declared_kinds_and_leave_no_other_with_the_old_key(seen):
    old_id = MasterKey.from_text(OLD_KEY).key_id

    def naming_it(state):
        return {each for each, rows in state.rows.items() if old_id in repr([*map(row_item, rows)])}

    changed = {each for each in FATES if seen.old.rows[each] != seen.rotated.rows[each]}
    assert names(kinds(rotation=[InRotation.REWRITTEN]) - changed) == []
    untouched = kinds(rotation=[InRotation.UNTOUCHED])
    assert names(untouched & naming_it(seen.old)) == []
    assert names(naming_it(seen.rotated)) == names(kinds(rotation=[InRotation.NAMES_OLD_KEY]))
    # Leases, positions and the like change with time alone, so only what clients have made is compared.
    for row_type in untouched - kinds(backup=[InBackup.NOTHING]):
        before, after = (made_by_clients(each.rows[row_type]) for each in (seen.old, seen.rotated))
        assert list(map(essence, after)) == list(map(essence, before))


def secrets_in(state, master):
    """Return by kind what the rows of a state hold encrypted, opened with one master key alone."""
    (keyring,), cipher = state.rows[KeyringRow], KmsCipher(lambda: [master], os.urandom)
    kms_keys = {each.key_id: each for each in state.rows[KmsKey]}

    def table_secret(key):
        context = encryption_context(key.table_name, key.account_id)
        return cipher.decrypt(kms_keys[key.kms_key.key_id], key.wrapped, context)[0]

    return {
        KeyringRow: set(secret_cipher._unwrap(keyring, master).values()),
        AccessKey: {
            secret_cipher.open_under(keyring, master, each.sealed_secret, secret_context(each))
            for each in state.rows[AccessKey]
        },
        KmsKey: {
            cipher.unwrap(key.key_id, each) for key in kms_keys.values() for each in key.materials
        },
        TableKeysRow: {table_secret(each) for row in state.rows[TableKeysRow] for each in row.keys},
    }


def test_rotations_encrypt_every_secret_anew_and_lose_none(seen):
    before = secrets_in(seen.old, MasterKey.from_text(OLD_KEY))
    after = secrets_in(seen.rotated, MasterKey.from_text(NEW_KEY))
    # A further kind that declares a rewrite needs its line in `secrets_in`, unless it only records progress.
    assert names(before) == names(
        kinds(rotation=[InRotation.REWRITTEN]) - {EncryptionRow, Revision}
    )
    assert all(before.values())
    assert before[KeyringRow].isdisjoint(after[KeyringRow])
    assert before[AccessKey] == after[AccessKey]
    assert before[KmsKey] < after[KmsKey]
    assert before[TableKeysRow] < after[TableKeysRow]
    # Old material stays for applications' ciphertexts, but must no longer open any table key.
    stale = SimpleNamespace(rows=seen.old.rows | {TableKeysRow: []})
    for row in seen.rotated.rows[TableKeysRow]:
        for key in row.keys:
            stale.rows[TableKeysRow] = [replace(row, keys=(key,))]
            with pytest.raises(secret_cipher.DecryptionError):
                secrets_in(stale, MasterKey.from_text(OLD_KEY))


def test_a_recovery_writes_the_declared_kinds_and_no_other(seen):
    """The catalog has lost its majority, and the surviving partition has newer rules than it knows."""
    survivor = recovery.held(1, recovery.LOW, recovery.HIGH, "ABC")
    survivor.rules_version = 9
    others = kinds() - {TableRow, PartitionRow, NodeRow, SettingRow}
    rows = [recovery.row(1, recovery.LOW, recovery.HIGH, "ABC")]
    rows += [row for row_type in others for row in seen.old.rows[row_type]]
    survey = recovery.survey(rows, "ABC", A=[survivor])
    writes = catalog_writes(survey, plan_recovery(survey), 1)
    written = {type(each.row or survey.catalog.row(each.action.key)) for each in writes}
    assert names(written) == names(kinds(recovery=[InRecovery.REPAIRED]))
