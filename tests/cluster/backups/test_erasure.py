"""A tenant is erased from a global table with recovery, a stream and backups, and nothing brings it back."""

import asyncio
import gzip
import json
import os
import shutil
from contextlib import ExitStack
from decimal import Decimal
from types import SimpleNamespace

from cli.backups.past import Past, PastUnreadable
from cli.connecting.flags import find_admin
from cli.main import build_parser
from runtime.access.secret_cipher import MasterKey
from runtime.encryption.objects import EncryptedStore
from runtime.objects.directory import DirectoryStore
from tests.cluster.backups.mistakes import now
from tests.cluster.regions import HERE, ONE_NODE, THERE, Region
from tests.local.database import STREAM
from tests.support.erasing import erase_arguments
from tests.support.keyed_tables import definition, keep_history, settled
from tests.support.pinned_objects import pinned_bodies
from tests.support.waiting import wait_until

TABLE, PREFIX, PRIVATE = "orders", "tenant-17#", "a private matter"
TENANT = {f"{PREFIX}{number}": PRIVATE for number in range(20)}
NEIGHBOURS = {f"tenant-{tenant}#{number}": "kept" for tenant in (1, 170) for number in range(20)}
LATER = {f"{PREFIX}0": "new"}
MASTER_KEY = "5f" * 22
TIMEOUT_S = 180


def done(region, *arguments):
    ran = region.run(*arguments, timeout_s=TIMEOUT_S)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def write(region, texts):
    client = region.region_client()
    for key, text in texts.items():
        client.put_item(TableName=TABLE, Item={"pk": {"S": key}, "v": {"S": text}})


def texts_of(items):
    return {item["pk"]["S"]: item["v"]["S"] for item in items}


def live(region, table=TABLE):
    return texts_of(region.region_client().scan(TableName=table, ConsistentRead=True)["Items"])


def agree(regions, expected):
    wait_until(lambda: all(live(r) == expected for r in regions), TIMEOUT_S, "the items", 0.5)


def are_up_to_date(region):
    wait_until(lambda: done(region, "regions").count("up to date") == 2, TIMEOUT_S, "proofs", 1.0)


def past(region, at=""):
    """Return the table at a time, by the call that `quorate sql`, `quorate parquet` and the console make."""
    flags = build_parser().parse_args(["status", "--data-dir", str(region.data_dir)])
    reader = Past(find_admin(flags, os.environ)[0])
    moment = reader.moment([TABLE], int(Decimal(at or 0) * 1000))
    return texts_of(map(json.loads, reader.items(moment.tables[TABLE], moment.at_ms)))


def is_refused(region, at):
    try:
        past(region, at)
    except PastUnreadable as error:
        return "later writes cannot be told from erased items" in str(error)
    return False


def exported(region, at):
    client, bucket = region.region_client(), region.data_dir / "buckets" / "out"
    bucket.mkdir(parents=True)
    arn = client.describe_table(TableName=TABLE)["Table"]["TableArn"]
    begun = client.export_table_to_point_in_time(TableArn=arn, S3Bucket="out", ExportTime=float(at))

    def status():
        shown = client.describe_export(ExportArn=begun["ExportDescription"]["ExportArn"])
        return shown["ExportDescription"]["ExportStatus"]

    wait_until(lambda: status() == "COMPLETED", TIMEOUT_S, "the export", 0.3)
    lines = b"".join(gzip.decompress(path.read_bytes()) for path in bucket.rglob("*.json.gz"))
    return texts_of(json.loads(line)["Item"] for line in lines.splitlines())


def in_backup(store, region, name):
    """Return the decrypted content of all objects that a cluster backup's table needs."""
    backups = region.region_client().list_backups(TableName=TABLE)["BackupSummaries"]
    (arn,) = (each["BackupArn"] for each in backups if each["BackupName"] == name)
    (manifest,) = store.glob(f"{region.name}/*/backups/{arn.rpartition('/')[2]}")
    keys = SimpleNamespace(master_key=lambda _: MasterKey.from_text(MASTER_KEY))
    opened = EncryptedStore(DirectoryStore(store), keys, os.urandom)
    return asyncio.run(pinned_bodies(opened, str(manifest.relative_to(store))))


def test_an_erased_tenant_is_nowhere_and_its_neighbours_are_whole(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    store, key_file = tmp_path / "store", tmp_path / "master.key"
    store.mkdir()
    key_file.write_text(MASTER_KEY)
    key_file.chmod(0o600)
    flags = (*ONE_NODE, "--backup-store", str(store), "--master-key-file", str(key_file))
    with ExitStack() as stack:

        def started(folder, name):
            region = Region(tmp_path / folder, name, (*flags, "--archive-interval", "1"))
            stack.callback(region.stop)
            region.start(TIMEOUT_S)
            return region

        east, west = started("east", HERE), started("west", THERE)
        done(east, "regions", "add", THERE, west.grpc)
        done(west, "regions", "add", HERE, east.grpc)
        client = east.region_client()
        client.create_table(**definition(TABLE, **STREAM))
        settled(client, TABLE)
        client.update_table(TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
        are_up_to_date(east)
        for region in (east, west):
            keep_history(region.region_client(), TABLE)
        write(east, TENANT | NEIGHBOURS)
        agree([east, west], TENANT | NEIGHBOURS)
        for region in (east, west):
            done(region, "backup", "before")
        west.stop()
        shutil.copytree(west.data_dir, tmp_path / "older")
        west = started("west", THERE)
        are_up_to_date(east)
        before = now()
        assert past(east, before) == past(west, before) == TENANT | NEIGHBOURS

        report = done(east, *erase_arguments(TABLE, prefixes=[PREFIX]))
        assert ("before" in report, "stream" in report) == (True, True), report
        assert live(east) == live(west) == NEIGHBOURS
        for region in (east, west):
            done(region, "backup", "after")
            assert PRIVATE.encode() in in_backup(store, region, "before")
            content = in_backup(store, region, "after")
            assert (PRIVATE.encode() in content, PREFIX.encode() in content) == (False, False)
            assert b"tenant-170#19" in content

        # The past, in both regions.
        for region in (east, west):
            assert past(region, before) == NEIGHBOURS
            assert PRIVATE not in done(region, "history", TABLE, f'{{"pk": "{PREFIX}1"}}', "--json")
        assert exported(west, before) == NEIGHBOURS
        done(west, "restore", "before", "--table", TABLE, "--to", "from-backup")
        client.restore_table_to_point_in_time(
            SourceTableName=TABLE, TargetTableName="from-time", RestoreDateTime=float(before)
        )
        settled(client, "from-time")
        assert live(west, "from-backup") == live(east, "from-time") == NEIGHBOURS

        # A rewind undoes a mistake, and not the erasure. A later write under an erased key is new data.
        write(east, {"tenant-1#0": "a mistake"})
        done(east, "rewind", TABLE, "--to", before, "--yes")
        agree([east, west], NEIGHBOURS)
        write(east, LATER)
        later = now()
        write(east, dict.fromkeys(LATER, "a mistake"))
        done(east, "rewind", TABLE, "--to", later, "--yes")
        agree([east, west], NEIGHBOURS | LATER)

        # A region comes back from directories that are older than the erasure.
        west.stop()
        older = started("older", THERE)
        assert past(older) == TENANT | NEIGHBOURS
        unaware = now()
        done(east, "regions", "add", THERE, older.grpc)
        done(older, "regions", "take-over")
        agree([east, older], NEIGHBOURS | LATER)
        wait_until(lambda: is_refused(older, unaware), TIMEOUT_S, "its own past", 1.0)
        done(older, "backup", "repaired")
        assert PRIVATE.encode() not in in_backup(store, older, "repaired")
        older.stop()

        # A new cluster has only the store.
        east.stop()
        new = started("new", HERE)
        (prefix,) = (path.name for path in (store / HERE).iterdir() if (path / "erasures").exists())
        done(new, "restore", "before", "--from", prefix)
        assert live(new) == NEIGHBOURS
