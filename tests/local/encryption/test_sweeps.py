"""A sweep of the backup store ends only when it has met what the catalog lists."""

from dataclasses import replace

import pytest

from admin.control.backups.store_prefix import NO_STORE, StorePrefix
from admin.control.encryption.states import encryption_row
from admin.control.encryption.store_conversion import StoreConversion
from catalog.backups.rows import ArchiveRow, BackupRow
from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.archive.formats import ENCRYPTED_HEAD
from runtime.cluster.catalog import update
from runtime.encryption.objects import EncryptedStore
from tests.local.database import on_loop
from tests.local.encryption.keyed import (
    NEW,
    NEW_KEY,
    OLD,
    OLD_KEY,
    RECOVERY,
    heads,
    keyed,
    unmounted,
)
from tests.simulation.patching import mutated
from tests.support.keyed_tables import under


async def backed_up(cluster):
    await cluster.back_up("orders", "monday")
    return "the backup monday of orders"


async def recoverable(cluster):
    await cluster.call("UpdateContinuousBackups", TableName="orders", **RECOVERY)
    await cluster.until(
        lambda view: any(w.latest_us for row in view.rows(ArchiveRow).values() for w in row.windows)
    )
    return "the recovery window of orders"


async def ends_only_with(cluster, store, missing, begin):
    """Begin a change while the store shows only its marker; it must name what it lacks, and wait."""
    with unmounted(store, keeps_marker=True):
        await begin()
        await cluster.until(
            lambda _: (
                not (work := " ".join(cluster.admin.encryption.state().work)) or missing in work
            )
        )
        assert f"it lacks {missing}" in " ".join(cluster.admin.encryption.state().work)
        assert await cluster.removable() == set()
    await cluster.settle()


@pytest.mark.parametrize("keep", [backed_up, recoverable])
@on_loop
async def test_a_rotation_waits_for_a_store_that_lacks_its_backups(tmp_path, keep):
    async def begin():
        cluster.give(OLD_KEY, NEW_KEY)
        await cluster.admin.access.rotation.begin(ends_sessions=False)

    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.table("orders")
        await ends_only_with(cluster, tmp_path / "store", await keep(cluster), begin)
        await cluster.until(lambda _: not cluster.admin.access.state().is_rotating)
        assert await cluster.removable() == {OLD}
    async with keyed(tmp_path, NEW_KEY) as new:
        source = ("--backup", "monday") if keep is backed_up else ()
        await new.done("restore", "--table", "orders", *source, "--from", cluster.store_prefix)
        assert await new.keys("orders") == ["a", "b"]


@on_loop
async def test_a_table_stays_updating_until_a_sweep_has_seen_its_backups(tmp_path):
    async def begin():
        await cluster.call("UpdateTable", TableName="orders", SSESpecification=under(second))
        await cluster.until(lambda view: view.tables["orders"].kms_key.arn == second)

    async with keyed(tmp_path, OLD_KEY) as cluster:
        first, second = await cluster.new_kms_key(), await cluster.new_kms_key()
        await cluster.table("orders", under(first))
        missing = await backed_up(cluster)
        await cluster.settle()
        await ends_only_with(cluster, tmp_path / "store", missing, begin)
        assert await cluster.removable() == {first}


@on_loop
async def test_switching_on_waits_for_the_plain_backups(tmp_path):
    async def begin():
        await cluster.admin.encryption.change(ChangeEncryptionRequest(switches_on=True), None)

    async with keyed(tmp_path, OLD_KEY, mode="off") as cluster:
        await cluster.table("orders")
        await ends_only_with(cluster, tmp_path / "store", await backed_up(cluster), begin)
        assert heads(tmp_path / "store") == {ENCRYPTED_HEAD}


@on_loop
async def test_a_sweep_begins_again_when_the_store_was_away_during_its_listing(tmp_path):
    objects, listings = EncryptedStore.objects, []

    async def blind_once(store, prefix, after=""):
        listings.append(prefix)
        if prefix != f"{cluster.store_prefix}/" or listings.count(prefix) > 1:
            async for each in objects(store, prefix, after):
                yield each

    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.table("orders")
        await backed_up(cluster)
        cluster.give(OLD_KEY, NEW_KEY)
        with mutated([(EncryptedStore, "objects", blind_once)]):
            await cluster.admin.access.rotation.begin(ends_sessions=False)
            await cluster.until(lambda view: encryption_row(view).store_key_id == NEW)
        assert listings.count(f"{cluster.store_prefix}/") == 2


@on_loop
async def test_an_admin_without_a_store_waits_only_while_the_catalog_lists_backups(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        prefix = StorePrefix(None, "us-east-1", lambda: cluster.store_prefix.partition("/")[2])
        conversion = StoreConversion(None, prefix, cluster.admin.catalog.view, lambda: None)
        await cluster.table("orders")
        arn = await cluster.back_up("orders", "monday")
        assert (conversion.sweep(NEW).is_done, conversion.note) == (False, NO_STORE)
        await cluster.call("DeleteBackup", BackupArn=arn)
        await cluster.until(
            lambda view: all(b.status == "DELETED" for b in view.rows(BackupRow).values())
        )
        assert conversion.sweep(NEW).is_done


@on_loop
async def test_a_store_that_an_earlier_release_called_converted_is_swept_once(tmp_path):
    """Release 0.8.0 set `store_key_id` also if the store was away during `quorate encryption on`."""
    store = tmp_path / "store"
    async with keyed(tmp_path, OLD_KEY, mode="off") as cluster:
        await cluster.table("orders")
        await cluster.done("backup", "monday")
        plain = {file: file.read_bytes() for file in store.rglob("[!.]*") if file.is_file()}
        await cluster.said("encryption", "on")
        for file, content in plain.items():
            file.write_bytes(content)
        row = encryption_row(cluster.admin.catalog.view)
        await cluster.admin.catalog.write(
            [update(replace(row, refuses_plain=False, version=row.version + 1))]
        )
        await cluster.until(lambda view: encryption_row(view).refuses_plain)
        await cluster.admin.reconcile_now()
        assert heads(store) == {ENCRYPTED_HEAD}
        await cluster.done("backups", "--verify", "monday")
