"""A store without the cluster's marker is away: an empty mount point, a missing folder, another cluster's store."""

import asyncio
import io
import shutil
from contextlib import asynccontextmanager

import pytest

from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.backups.verifications import VerificationRow
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.rows import BACKUP_STORE
from cli.base.failures import CommandFailed
from cli.main import build_parser
from cli.operating.replace_store import replace_store
from proto.admin_pb2 import ClusterStatusRequest
from runtime.archive.identity import noted_store
from runtime.cluster.catalog import remove
from runtime.objects.markers import WrongStore
from tests.conformance.tables import create_request
from tests.local.backups.operators import operated
from tests.local.database import HERE, on_loop
from tests.local.encryption.keyed import RECOVERY, unmounted

REFUSAL = "is not the cluster's backup store"


def files(folder):
    return {
        each.relative_to(folder): each.read_bytes() for each in folder.rglob("*") if each.is_file()
    }


def markers(store):
    return [each.name for each in store.glob("store-identity/*")]


@asynccontextmanager
async def kept(folder, store="store"):
    """Start the cluster that has its data in a folder, and wait until its admin has looked at the store."""
    async with operated(folder / store, "--data-dir", str(folder / "data")) as cluster:
        await cluster.until(lambda _: cluster.admin.lease.is_held)
        await cluster.admin.reconcile_now()
        yield cluster


async def with_backup(cluster, name="monday"):
    await cluster.call("CreateTable", **create_request("orders", "S"))
    await cluster.put("orders", "a", "b")
    await cluster.done("backup", name)


async def restored(cluster, backup, *flags):
    await cluster.done("restore", "--table", "orders", "--backup", backup, "--to", backup, *flags)
    return "".join(await cluster.keys(backup))


async def replaced(cluster, *arguments):
    out, flags = io.StringIO(), build_parser().parse_args(["replace-store", *arguments])
    assert await asyncio.to_thread(replace_store, cluster._target, flags, out, io.StringIO()) == 0
    return out.getvalue()


async def trouble_in_status(cluster):
    await cluster.admin.reconcile_now()
    return (await cluster.admin.api.ClusterStatus(ClusterStatusRequest(), None)).store_trouble


async def forget_identity(cluster, store):
    """Leave catalog and store as a release without markers does. The cluster must stop next."""
    cluster.admin._store_identity.keeper.check = cluster.admin._store_identity.keeper.reconcile = (
        None
    )
    shutil.rmtree(store / "store-identity")
    await cluster.admin.catalog.write([remove(cluster.admin.catalog.view.settings[BACKUP_STORE])])


@pytest.mark.parametrize("has_backup", [True, False])
@pytest.mark.parametrize("has_mount_point", [True, False])
@on_loop
async def test_a_start_without_the_disk_writes_nothing_and_says_why(
    tmp_path, has_backup, has_mount_point
):
    store = tmp_path / "store"
    async with kept(tmp_path) as cluster:
        if has_backup:
            await with_backup(cluster)
    store.rename(tmp_path / "disk")
    if has_mount_point:
        store.mkdir()
    async with kept(tmp_path) as cluster:
        refusal = await cluster.refused("backup", "tuesday")
        assert f"{store} {REFUSAL}" in refusal
        assert "quorate replace-store" in refusal
        assert REFUSAL in await trouble_in_status(cluster)
        assert [each.name for each in tmp_path.glob("store/*")] == []
        assert store.exists() == has_mount_point
        (tmp_path / "disk").rename(store)
        assert await trouble_in_status(cluster) == ""
        await cluster.done("backup", "tuesday")
        if has_backup:
            assert (await restored(cluster, "monday"), await restored(cluster, "tuesday")) == (
                "ab",
                "ab",
            )


@on_loop
async def test_a_disk_that_vanishes_under_a_running_cluster_costs_no_change_and_no_verdict(
    tmp_path,
):
    store = tmp_path / "store"
    async with kept(tmp_path) as cluster:
        await with_backup(cluster)
        await cluster.call("UpdateContinuousBackups", TableName="orders", **RECOVERY)
        await cluster.done("backups", "verify")
        view = cluster.admin.catalog.view
        verdicts, (before,) = dict(view.rows(VerificationRow)), view.rows(ArchiveRow).values()
        with unmounted(store):
            await cluster.put("orders", "c")
            for _ in range(3):
                await cluster.database.advance(
                    100
                )  # beyond the time after which objects count as lost
            assert REFUSAL in await cluster.refused("backups", "verify", "monday")
            with pytest.raises(WrongStore):
                await cluster.database.router(HERE).services.archive_store.folders("")
            assert list(store.iterdir()) == []
            assert dict(view.rows(VerificationRow)) == verdicts
        await cluster.done("restore", "--table", "orders", "--to", "latest")
        assert await cluster.keys("latest") == ["a", "b", "c"]
        (after,) = (row for row in view.rows(ArchiveRow).values() if row.table_name == "orders")
        assert after.windows[-1].folder == before.windows[-1].folder


@on_loop
async def test_the_store_of_other_clusters_is_left_alone_and_a_new_cluster_joins_it(tmp_path):
    theirs = tmp_path / "theirs"
    async with operated(theirs) as other:
        await with_backup(other, "sunday")
    before, their_markers = files(theirs), markers(theirs)
    async with kept(tmp_path) as cluster:
        await with_backup(cluster)
    async with kept(tmp_path, "theirs") as cluster:
        assert REFUSAL in await cluster.refused("backup", "tuesday")
    assert files(theirs) == before
    async with operated(theirs) as new:
        await new.done("restore", "sunday")
        assert await new.keys("orders") == ["a", "b"]
    assert markers(theirs) == their_markers


@on_loop
async def test_a_store_that_was_moved_whole_is_the_same_store(tmp_path):
    async with kept(tmp_path) as cluster:
        await with_backup(cluster)
    (tmp_path / "store").rename(tmp_path / "moved")
    async with kept(tmp_path, "moved") as cluster:
        assert await restored(cluster, "monday") == "ab"
        assert noted_store(cluster.admin.catalog.view).place == str(tmp_path / "moved")


@on_loop
async def test_a_cluster_without_backups_takes_a_store_at_another_place(tmp_path):
    async with kept(tmp_path):
        pass
    async with kept(tmp_path, "elsewhere") as cluster:
        await with_backup(cluster)
    assert markers(tmp_path / "store") != markers(tmp_path / "elsewhere") != []
    async with kept(tmp_path) as cluster:
        assert REFUSAL in await cluster.refused("backup", "tuesday")


@on_loop
async def test_a_store_from_before_markers_is_taken_only_if_it_has_the_oldest_backup(tmp_path):
    store = tmp_path / "store"
    async with kept(tmp_path) as cluster:
        await with_backup(cluster)
        (oldest,) = store.glob(f"{cluster.store_prefix}/clusters/*/manifest")
        await cluster.done("backup", "tuesday")
        await forget_identity(cluster, store)
    with unmounted(store):
        # An earlier release has written the later backup into the mount point.
        (newer,) = (
            each
            for each in tmp_path.glob("volume/*/*/clusters/*")
            if each.name != oldest.parent.name
        )
        shutil.copytree(newer, store / newer.relative_to(tmp_path / "volume"))
        before = files(store)
        async with kept(tmp_path) as cluster:
            assert "monday" in await trouble_in_status(cluster)
            assert REFUSAL in await cluster.refused("backup", "wednesday")
        assert files(store) == before
    async with kept(tmp_path) as cluster:
        assert await restored(cluster, "monday") == "ab"
        assert (
            noted_store(cluster.admin.catalog.view).marker == f"store-identity/{markers(store)[0]}"
        )


@on_loop
async def test_a_replaced_store_takes_a_flag_for_what_it_lacks_and_the_former_one_stays_whole(
    tmp_path,
):
    async with kept(tmp_path) as cluster:
        await with_backup(cluster)
        await cluster.call("UpdateContinuousBackups", TableName="orders", **RECOVERY)
        await cluster.call("CreateBackup", TableName="orders", BackupName="single")
    former = files(tmp_path / "store")
    async with kept(tmp_path, "new") as cluster:
        view = cluster.admin.catalog.view
        with pytest.raises(
            CommandFailed, match=r"lacks .*single.*monday.*window.*--give-up-backups"
        ):
            await replaced(cluster)
        assert not (tmp_path / "new").exists()
        assert "given up: the cluster backup monday" in await replaced(cluster, "--give-up-backups")
        await cluster.until(lambda _: not view.rows(ClusterBackupRow))
        assert [row for row in view.rows(BackupRow).values() if row.status != "DELETED"] == []
        await cluster.put("orders", "c")
        await cluster.done("backup", "tuesday")
        await cluster.done("backups", "verify")
        assert await restored(cluster, "tuesday") == "abc"
        assert await trouble_in_status(cluster) == ""
    assert files(tmp_path / "store") == former


@on_loop
async def test_a_store_that_lacks_only_its_marker_is_taken_back_without_a_flag(tmp_path):
    async with kept(tmp_path) as cluster:
        await with_backup(cluster)
        shutil.rmtree(tmp_path / "store" / "store-identity")
        assert REFUSAL in await cluster.refused("backup", "tuesday")
        assert "given up" not in await replaced(cluster)
        assert await restored(cluster, "monday") == "ab"
