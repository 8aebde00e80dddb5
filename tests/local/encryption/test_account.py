"""The account of keys: what it lists, and that it releases a key only with proof."""

import json
import shutil

from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.kms.encryption_rows import TableKeysRow
from router.regions import service as region_service
from runtime.cluster.catalog import insert, remove
from runtime.encryption.objects import EncryptedStore
from tests.local.database import HERE, THERE, on_loop
from tests.local.encryption.keyed import (
    NEW,
    NEW_KEY,
    OLD,
    OLD_KEY,
    RECOVERY,
    THIRD,
    THIRD_KEY,
    keyed,
    unmounted,
)
from tests.simulation.patching import mutated
from tests.support.keyed_tables import under


@on_loop
async def test_the_account_lists_all_that_needs_each_key(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        live, dead, unused = [await cluster.new_kms_key() for _ in range(3)]
        await cluster.table("orders", under(live))
        await cluster.table("carts", under(dead))
        await cluster.call("UpdateContinuousBackups", TableName="orders", **RECOVERY)
        last = (await cluster.back_up("carts", "last")).rpartition("/")[2]
        await cluster.call("DeleteTable", TableName="carts")
        await cluster.done("backup", "nightly")
        await cluster.settle()
        await cluster.until(lambda view: not view.jobs and len(view.rows(TableKeysRow)) == 1)

        account = await cluster.account()
        of_carts = [f"last of the deleted table carts ({last})"]
        assert account[dead]["needs"] == {"backup": of_carts}
        assert account[live]["needs"] == {
            "table": ["orders"],
            "recovery window": ["orders"],
            "cluster backup": ["nightly"],
        }
        master = account[OLD]["needs"]
        assert master.keys() >= {"keyring", "disk", "recovery window", "cluster backup"}
        assert (len(master["KMS key"]), master["backup"]) == (3, of_carts)
        assert "may be an application's" in account[unused]["doubts"][0]
        assert await cluster.removable() == set()
        assert f"KMS key {dead} is needed by:\n  backup: last of" in await cluster.said(
            "encryption"
        )


@on_loop
async def test_a_master_key_is_not_released_while_a_cluster_backup_has_secrets_under_it(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.new_kms_key()
        await cluster.done("backup", "nightly")
        for said in (await cluster.rotate_to(NEW_KEY), await cluster.said("auth")):
            assert "can be removed" not in said
            assert f"master key {OLD} is needed by:\n  cluster backup: nightly" in said
        await cluster.done("backup", "later")
        await cluster.done("backups", "--delete", "nightly")
        await cluster.until(lambda view: not view.jobs)
        assert f"master key {OLD} can be removed" in await cluster.said("auth")
        assert await cluster.removable() == {OLD}
    async with keyed(tmp_path, NEW_KEY) as new:
        await new.done("restore", "later")


@on_loop
async def test_a_store_that_returns_with_older_objects_is_detected_and_swept_again(tmp_path):
    store, snapshot = tmp_path / "store", tmp_path / "snapshot"
    async with keyed(tmp_path, OLD_KEY) as cluster:
        first, second = await cluster.new_kms_key(), await cluster.new_kms_key()
        await cluster.table("orders", under(first))
        await cluster.back_up("orders", "monday")
        await cluster.settle()
        await cluster.admin.reconcile_now()
        shutil.copytree(store, snapshot)
        await cluster.call("UpdateTable", TableName="orders", SSESpecification=under(second))
        await cluster.rotate_to(NEW_KEY)
        await cluster.settle()
        await cluster.admin.reconcile_now()
        assert await cluster.removable() == {OLD, first}

        with unmounted(store, keeps_marker=True):
            assert "it lacks the backup monday" in (await cluster.account())[OLD]["doubts"][0]
            assert await cluster.removable() == set()
        shutil.copytree(snapshot, store, dirs_exist_ok=True)
        account = await cluster.account()
        assert "backup" in account[OLD]["needs"].keys() & account[first]["needs"].keys()
        await cluster.settle()
        await cluster.admin.reconcile_now()
        assert await cluster.removable() == {OLD, first}


@on_loop
async def test_older_objects_of_a_table_are_swept_although_the_catalog_lists_none(tmp_path):
    """`quorate recover` leaves such objects if it sets the catalog back to before a table's first backup."""
    async with keyed(tmp_path, OLD_KEY) as cluster:
        first, second = await cluster.new_kms_key(), await cluster.new_kms_key()
        await cluster.table("orders", under(first))
        await cluster.back_up("orders", "monday")
        await cluster.settle()
        # The admin goes on writing the archive's row after the backup's job, until it has closed the window.
        await cluster.until(lambda view: not view.tables["orders"].archive and not view.jobs)
        catalog = cluster.admin.catalog
        lost = (*catalog.view.rows(BackupRow).values(), *catalog.view.rows(ArchiveRow).values())
        await catalog.write([remove(row) for row in lost])
        await cluster.until(lambda view: not view.rows(ArchiveRow))
        await cluster.call("UpdateTable", TableName="orders", SSESpecification=under(second))
        await cluster.settle()
        assert (await cluster.account())[first]["needs"]
        await cluster.settle()
        assert await cluster.removable() == {first}


@on_loop
async def test_the_keys_of_a_lost_cluster_are_kept_for_its_backups(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as lost:
        await lost.table("orders")
        await lost.done("backup", "nightly")
    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.done("restore", "nightly")
        said = await cluster.rotate_to(NEW_KEY)
        assert f"master key {OLD} is needed by:\n  other cluster: {lost.store_prefix}" in said
        cluster.give(OLD_KEY, THIRD_KEY, NEW_KEY)
        assert "backups that lie elsewhere" in (await cluster.account())[THIRD]["doubts"][0]
        with unmounted(tmp_path / "store", keeps_marker=True):
            account = await cluster.account()
            assert lost.store_prefix in account[OLD]["doubts"][0]
            assert await cluster.removable() == set()
        cluster.give(NEW_KEY)
        assert f"master key {OLD}, WHICH THIS ADMIN LACKS," in await cluster.said("encryption")
        assert (await cluster.account())[NEW]["is_given"]


@on_loop
async def test_a_key_is_kept_for_another_region_until_that_has_rotated_too(tmp_path):
    async with keyed(tmp_path, OLD_KEY, flags=("--regions", f"{HERE},{THERE}")) as cluster:
        there = cluster.database._instance.regions[THERE].admin
        assert await there.catalog.wait_for(lambda _: there.encryption.state().is_complete, 60)
        said = await cluster.rotate_to(NEW_KEY)
        assert f"master key {OLD} is needed by:\n  region: {THERE}" in said
        await there.access.rotation.begin(ends_sessions=False)
        assert await there.catalog.wait_for(lambda _: not there.access.state().is_rotating, 60)
        assert await cluster.removable() == {OLD}

        async def of_an_earlier_release(_catalog):
            return None

        with mutated([(region_service, "region_keys", of_an_earlier_release)]):
            reasons = (await cluster.account())[OLD]["doubts"]
        assert reasons == [f"the region {THERE} does not say which keys it needs"]


@on_loop
async def test_nothing_is_released_without_the_store_or_beside_unfinished_work(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.table("orders")
        await cluster.back_up("orders", "monday")
        await cluster.rotate_to(NEW_KEY)
        catalog = cluster.admin.catalog

        async def reason(*flags):
            keys = json.loads(await cluster.said("encryption", "--json", *flags))["keys"]
            (old,) = [each for each in keys if each["id"] == OLD]
            assert not old["can_be_removed"]
            return old["doubts"][0]

        assert "a longer --timeout" in await reason("--timeout", "0.000001")
        with mutated([(cluster.admin.encryption.accountant, "_survey", None)]):
            assert "this admin has no --backup-store" in await reason()
        (tmp_path / "store").rename(tmp_path / "away")
        assert "is not the cluster's backup store" in await reason()
        (tmp_path / "away").rename(tmp_path / "store")
        for row, text in (
            (
                ClusterBackupRow("id", "nightly", 0, cluster.store_prefix),
                "backups are being made: nightly",
            ),
            (RestoreOrderRow("id", "weekly", 0, "", ()), "restores are under way: weekly"),
        ):
            await catalog.write([insert(row)])
            assert await reason() == text
            await catalog.write([remove(row)])
        assert await cluster.removable() == {OLD}


@on_loop
async def test_a_later_account_reads_only_the_objects_that_have_changed(tmp_path):
    needed_keys, read = EncryptedStore.needed_keys, []

    async def counted(store, key):
        read.append(key)
        return await needed_keys(store, key)

    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.table("orders")
        await cluster.done("backup", "monday")
        await cluster.until(lambda view: not view.tables["orders"].archive)
        await cluster.admin.reconcile_now()
        await cluster.account()
        manifest = next((tmp_path / "store").glob("*/*/backups/*"))
        manifest.write_bytes(manifest.read_bytes())
        with mutated([(EncryptedStore, "needed_keys", counted)]):
            await cluster.account()
        assert read == [manifest.relative_to(tmp_path / "store").as_posix()]
