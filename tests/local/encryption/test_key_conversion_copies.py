"""The copy of a key conversion: under a KMS key, with a vector index, on full disks, and beside a backup."""

import asyncio
from contextlib import contextmanager

import pytest

from admin.control.conversions import handover
from admin.control.conversions.sides import Side
from admin.control.key_conversion import disks
from admin.control.placing.space import Space
from catalog.backups.rows import BackupRow
from catalog.global_tables.waiting import waiting_reason
from catalog.job_kinds import CREATE_BACKUP
from catalog.kms.encryption_rows import TableKeysRow
from proto.admin_pb2 import ConvertKeysRequest
from tests.local.backups.everything import OLD_KEY
from tests.local.database import Refused, on_loop
from tests.local.encryption.keyed import keyed
from tests.local.encryption.test_key_conversion import commit, convert, with_orders
from tests.simulation.patching import mutated
from tests.support import vectors
from tests.support.keyed_tables import under
from tests.support.plain_keys import plain_keys
from tests.support.waiting import until


@contextmanager
def no_fence():
    with mutated([(handover, "why_fence_must_wait", lambda *_: "a test")]):
        yield


@on_loop
async def test_the_kms_key_protects_the_copy_from_its_first_item(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        view, key, supplied = cluster.admin.catalog.view, await cluster.new_kms_key(), []
        with plain_keys():
            await cluster.table("orders", under(key))
        await cluster.settle()
        write = Side.write

        async def noting(side, *rest, **named):
            copy_id = view.tables["orders"].converts_to
            supplied.append(copy_id in cluster.admin.encryption._reconciler.supplied_tables)
            assert view.rows(TableKeysRow)[str(copy_id)].keys[-1].kms_key.arn == key
            await write(side, *rest, **named)

        with mutated([(Side, "write", noting)]), no_fence():
            await cluster.admin.api.ConvertKeys(ConvertKeysRequest(table_name="orders"), None)
            await until(lambda: supplied, 120)
            with pytest.raises(Refused, match=r"ResourceInUseException.*KMS key of table orders"):
                await cluster.call(
                    "UpdateTable", TableName="orders", SSESpecification={"Enabled": False}
                )
            await cluster.call("KMS.DisableKey", KeyId=key)
            await until(lambda: any(key in waiting_reason(job) for job in view.jobs.values()), 120)
        assert all(supplied)
        await cluster.call("KMS.EnableKey", KeyId=key)
        assert (await convert(cluster, "orders")).code == 0
        await cluster.settle()
        assert await cluster.keys("orders") == ["a", "b"]


@on_loop
async def test_a_vector_index_is_copied(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        with plain_keys():
            await cluster.call("CreateTable", **vectors.table(vectors.index(), name="items"))
        for number in range(10):
            await cluster.call(
                "PutItem", TableName="items", Item=vectors.item(f"k{number}", [number, 0])
            )
        await commit(cluster, "items")
        answer = await cluster.call("SearchVectors", **vectors.search([8.9, 0], TopK=3))
        assert vectors.keys(answer) == ["k9", "k8", "k7"]


@on_loop
async def test_the_command_refuses_a_table_whose_copy_has_no_room(tmp_path):
    async with with_orders(tmp_path, 3) as cluster:
        with mutated([(disks, "space_of", lambda _: Space(1_500, 1_000))]):
            ran = await convert(cluster, "--yes")
        assert (ran.code, "has no room for its copy" in ran.err) == (1, True), ran
        assert not cluster.admin.catalog.view.tables["orders"].converts_to


@on_loop
async def test_a_backup_that_begins_just_before_the_fence_ends_and_none_begins_behind_it(tmp_path):
    async with with_orders(tmp_path, 3) as cluster:
        view, backups, refusals = cluster.admin.catalog.view, [], []
        fence_and_drain = handover.Handover._fence_and_drain
        backup = {"TableName": "orders", "BackupName": "late"}

        handlers = cluster.admin._runner._handlers
        back_up = handlers[CREATE_BACKUP.name]

        async def slow_backup(job):
            await until(lambda: refusals and not view.tables["orders"].is_fenced, 120)
            return await back_up(job)

        handlers[CREATE_BACKUP.name] = slow_backup

        async def overtaken(self, copier):
            if not backups:
                backups.append(asyncio.create_task(cluster.call("CreateBackup", **backup)))
                await cluster.until(lambda view: view.rows(BackupRow))
            await fence_and_drain(self, copier)
            try:
                await cluster.call("CreateBackup", **backup)
            except Refused as error:
                refusals.append(str(error))

        with mutated([(handover.Handover, "_fence_and_drain", overtaken)]):
            assert (await convert(cluster, "--yes", "--timeout=60")).code == 0
        await backups[0]
        assert [row.status for row in view.rows(BackupRow).values()] == ["AVAILABLE"]
        assert len(refusals) == 2, "the first fence was lifted for the backup"
        assert all("ServiceUnavailable" in each for each in refusals)
