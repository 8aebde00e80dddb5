"""Vector indexes with regions, backups, imports, restarts and little memory."""

import json
import subprocess
import sys
from contextlib import closing

import pytest

from cli.client.definitions import creation
from datamodel.items.key_encoding import index_of_key
from runtime import system
from storagenode.replicas.reads.vectors import ranges
from storagenode.replicas.reads.vectors.numpy_import import import_numpy
from tests.conformance.transports import GrpcTransport
from tests.local.database import HERE, STREAM, THERE, Refused, on_loop, started
from tests.local.process import running_local
from tests.support.vectors import addition, index, item, keys, scores, search, table

KINDS = index(kind="INLINE_FILTER")


async def found(db, region=HERE, **more):
    assert await db.router(region).catalog.wait_for(lambda view: not view.jobs, 60)
    return keys(await db.call("SearchVectors", region, **search([0, 0], **more)))


async def filled(db, **more):
    await db.call("CreateTable", **table(KINDS, **more))
    for each in (item("far", [5, 5], kind="k"), item("near", [1, 1])):
        await db.on_table("PutItem", Item=each)


@on_loop
async def test_each_region_fills_its_own_index():
    async with started(f"--regions={HERE},{THERE}") as db:
        await filled(db, **STREAM)
        await db.replicate()
        await db.call("UpdateTable", **addition(index("added", "DOT_PRODUCT", kind="HASH")))
        assert await found(db, THERE, where={"kind": "k"}, IndexName="added") == ["far"]
        assert await found(db, THERE) == ["near", "far"]
        assert "GlobalSecondaryIndexes" not in json.dumps(await db.on_table("DescribeTable"))


@on_loop
async def test_a_restore_builds_the_index_again_unless_it_is_left_out():
    async with started() as db:
        await filled(db)
        arn = (await db.on_table("CreateBackup", BackupName="one"))["BackupDetails"]["BackupArn"]
        backup = (await db.call("DescribeBackup", BackupArn=arn))["BackupDescription"]
        assert backup["SourceTableFeatureDetails"] == {"VectorIndexes": [KINDS]}

        async def restored(name, **more):
            await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName=name, **more)
            return await found(db, TableName=name)

        assert (
            await restored("same")
            == await restored("named", VectorIndexOverride=[KINDS])
            == ["near", "far"]
        )
        with pytest.raises(Refused, match="does not have the specified index"):
            await restored("bare", VectorIndexOverride=[])
        with pytest.raises(Refused, match="does not match a secondary index"):
            await restored("other", VectorIndexOverride=[index(dimensions=3)])


@on_loop
async def test_an_import_indexes_what_fits_and_counts_the_rest():
    async with started() as db:
        lines = (json.dumps({"Item": each}) for each in (item("good", [1, 2]), item("bad", [1])))
        await db.buckets.make("files").put("a.json", "\n".join(lines).encode())
        source = {"S3BucketSource": {"S3Bucket": "files"}, "InputFormat": "DYNAMODB_JSON"}
        made = await db.call(
            "ImportTable", ClientToken="t", TableCreationParameters=table(KINDS), **source
        )
        assert await found(db) == ["good"]
        ended = await db.call(
            "DescribeImport", ImportArn=made["ImportTableDescription"]["ImportArn"]
        )
        assert ended["ImportTableDescription"]["ErrorCount"] == 1


@on_loop
async def test_an_index_survives_a_restart_and_is_copied(tmp_path):
    async with started(f"--data-dir={tmp_path}") as db:
        await filled(db)
        assert await found(db) == ["near", "far"]
    async with started(f"--data-dir={tmp_path}") as db:
        assert await found(db) == ["near", "far"]
        assert creation(
            (await db.on_table("DescribeTable"))["Table"], "items", is_on_demand=False
        ) == table(KINDS)


@on_loop
async def test_ranges_evict_one_another_and_one_that_is_too_large_is_refused():
    async with started() as db:
        await db.call("CreateTable", **table(index(dimensions=64, shop="HASH")))
        db._instance.regions[HERE].storage.node.vectors.searches.memory.bytes_max = 20_000
        for shop, count in {"a": 35, "b": 35, "c": 80}.items():
            for n in range(count):
                await db.on_table("PutItem", Item=item(f"{shop}{n}", [n] * 64, shop=shop))
        for _ in range(2):
            for shop in "ab":
                answer = await db.call("SearchVectors", **search([0] * 64, {"shop": shop}))
                assert keys(answer) == [f"{shop}{n}" for n in range(35)]
            with pytest.raises(Refused, match="Raise --vector-memory-mb"):
                await db.call("SearchVectors", **search([0] * 64, {"shop": "c"}))
        kind, show = db._instance.regions[HERE].admin._views.calls["Overview"]
        titles = [each.title for each in (await show(kind(), None))["findings"]]
        assert any("refuses vector searches for lack of memory" in each for each in titles)


@on_loop
async def test_a_range_is_forgotten_before_a_snapshot_replaces_its_entries():
    async with started() as db:
        await filled(db)
        await found(db)
        node = db._instance.regions[HERE].storage.node
        assert node.vectors.searches.memory.size_bytes
        (replica,) = (
            each for each in node.replicas.values() if each.table_id and index_of_key(each.start)
        )
        replica.begin_install()
        assert not node.vectors.searches.memory.size_bytes


def test_a_search_over_grpc():
    with running_local() as server, closing(GrpcTransport(server.grpc)) as grpc:
        grpc.send("CreateTable", json.dumps(table(KINDS)))
        grpc.send("PutItem", json.dumps({"TableName": "items", "Item": item("a", [3, 4])}))
        assert scores(grpc.send("SearchVectors", json.dumps(search([0, 0]))).members) == [("a", 5)]


@pytest.fixture
def unimported_numpy():
    import_numpy.cache_clear()
    yield
    import_numpy.cache_clear()


@on_loop
async def test_on_a_processor_too_old_for_numpy_only_searches_fail(
    monkeypatch, tmp_path, unimported_numpy
):
    # On QEMU's processor `kvm64`, numpy 2.4 dies of a signal while it is imported.
    (tmp_path / "numpy.py").write_text("import os; os.kill(os.getpid(), 9)")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(system, "lacks_x86_64_v2", lambda: True)
    async with started() as db:
        await filled(db)
        with pytest.raises(Refused, match=r"Vector search needs numpy.*x86-64-v2 processor"):
            await found(db)
        assert await db.keys()


def test_an_older_numpy_is_used_on_such_a_processor(monkeypatch, tmp_path, unimported_numpy):
    (tmp_path / "numpy.py").touch()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(system, "lacks_x86_64_v2", lambda: True)
    assert import_numpy() == ""


def test_no_process_starts_with_numpy_or_dax():
    code = (
        "import sys, admin.main, router.main, storagenode.main;"
        "assert not {'numpy', 'services.dax.wire'} & {*sys.modules}"
    )
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.parametrize(("kept_bytes", "reads"), [(0, 4), (ranges.KEPT_BYTES_MAX, 2)])
@on_loop
async def test_a_search_reads_an_entry_once_unless_it_has_no_room_to_keep_it(
    monkeypatch, kept_bytes, reads
):
    async with started() as db:
        await filled(db)
        assert await found(db) == ["near", "far"]
        opened, real = [], ranges.open_record
        monkeypatch.setattr(ranges, "open_record", lambda each: opened.append(each) or real(each))
        monkeypatch.setattr(ranges, "KEPT_BYTES_MAX", kept_bytes)
        assert await found(db) == ["near", "far"]
        assert len(opened) == reads
