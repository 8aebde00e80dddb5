"""Which stores the processes and `quorate local` get from their flags."""

import json
import os
import time

import pytest

from runtime.objects.buckets import FolderBuckets
from runtime.objects.s3 import S3Buckets
from runtime.objects.store import Bucket, NoSuchBucket
from runtime.process.all_settings import parser_of
from runtime.process.platform import Platform
from runtime.process.stores import with_stores
from runtime.settings.setting import ADMIN
from tests.contracts.object_stores import keys
from tests.local.database import on_loop, started


def platform_of(*arguments, **variables):
    flags = parser_of(ADMIN, "").parse_args(["--catalog", "127.0.0.1:1", *arguments])
    machine = Platform(now=time.monotonic, wall_clock=time.time, random_bytes=bytes)
    return with_stores(machine, flags, variables)


def test_a_process_has_no_stores_unless_they_are_named(tmp_path):
    plain = platform_of()
    assert (plain.archive_store, plain.buckets) == (None, None)
    service = {"AWS_ENDPOINT_URL_S3": "http://127.0.0.1:1"}
    assert isinstance(platform_of(**service).buckets, S3Buckets)
    assert platform_of("--buckets", "none", **service).buckets is None
    named = platform_of(f"--backup-store={tmp_path}/a/b", f"--buckets={tmp_path}", **service)
    assert isinstance(named.buckets, FolderBuckets)
    assert not (tmp_path / "a").exists()


@pytest.mark.parametrize(
    "flag",
    [
        "--backup-store=s3://",
        "--backup-store=s3",
        "--backup-store=s3://me:hunter2@data",
        "--backup-store=s3://data/a//b",
        "--backup-store=https://me:hunter2@host/data",
        "--buckets=s3://data",
    ],
)
def test_a_wrong_place_ends_the_start(flag, capsys):
    with pytest.raises(SystemExit):
        platform_of(flag)
    said = capsys.readouterr().err
    assert f"argument {flag.partition('=')[0]}" in said
    assert "hunter2" not in said


@on_loop
async def test_a_reset_drops_what_is_in_memory(monkeypatch):
    monkeypatch.delenv("AWS_ENDPOINT_URL_S3", raising=False)
    async with started() as database:
        await database.archive_store.put("us-east-1/old/k", b"1")
        await database.buckets.open(Bucket("data")).put("k", b"1")
        await database.reset()
        assert await keys(database.archive_store, "us-east-1/old/") == []
        with pytest.raises(NoSuchBucket):
            await keys(database.buckets.open(Bucket("data")))


@on_loop
async def test_a_reset_drops_the_backups_of_a_data_directory_and_keeps_peoples_files(
    tmp_path, monkeypatch
):
    monkeypatch.delenv("AWS_ENDPOINT_URL_S3", raising=False)
    async with started("--data-dir", str(tmp_path)) as database:
        (tmp_path / "buckets/data").mkdir()
        (tmp_path / "buckets/data/k").touch()
        cluster_id = json.loads((tmp_path / "local-us-east-1/node.json").read_text())["cluster_id"]
        await database.archive_store.make_folder()
        for prefix in (cluster_id, "another"):
            await database.archive_store.put(f"us-east-1/{prefix}/k", b"1")
        await database.reset()
        assert not (tmp_path / "backups/us-east-1" / cluster_id).exists()
        assert (tmp_path / "backups/us-east-1/another/k").exists()
        assert await keys(database.buckets.open(Bucket("data"))) == ["k"]


@pytest.mark.parametrize("umask", [0o000, 0o077])
@pytest.mark.parametrize(
    ("top", "folders", "files"), [(0o755, 0o700, 0o600), (0o2777, 0o2770, 0o660)]
)
@on_loop
async def test_objects_are_private_unless_a_group_may_write_to_the_bucket(
    tmp_path, umask, top, folders, files
):
    (tmp_path / "data").mkdir()
    (tmp_path / "data").chmod(top)
    before = os.umask(umask)
    try:
        await FolderBuckets(tmp_path).open(Bucket("data")).put("a/b/k", b"1")
    finally:
        os.umask(before)
    modes = {(each.is_dir(), each.stat().st_mode & 0o7777) for each in tmp_path.glob("data/**/*")}
    assert modes == {(True, folders), (False, files)}
