"""An erasure covers its own table's past, and that of named ancestors up to the fork. A name covers nothing."""

import json
import shutil
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from admin.control.backups import restore_jobs
from admin.control.backups.erasures.ancestry import Ancestry
from admin.control.backups.erasures.records import INTERVAL_S
from admin.control.backups.loads import Loads
from admin.control.backups.restore_jobs import RestoreJobs
from admin.control.erasures.eraser import Eraser
from admin.control.jobs import NotYet
from catalog.backups.rows import RestoreRow
from catalog.erasures.rows import ErasureRow
from catalog.tables.lineage import NO_LINEAGE
from datamodel.items.erased_keys import erased_keys
from datamodel.wording import time_text
from runtime.archive.erasure_bundles import RECORDS_MIN
from runtime.archive.erasure_records import StoredErasure, erasure_key
from runtime.archive.formats import ERASED_PASTS, decode_document
from runtime.cluster.catalog import insert, update
from runtime.objects.directory import DirectoryStore
from runtime.process.access import READ_ONLY
from tests.conformance.tables import create_request
from tests.local.backups.bucket_jobs import export, recoverable, settle
from tests.local.backups.operators import operated
from tests.local.backups.test_archives import passes_until
from tests.local.backups.test_key_conversions import convert, plain_and_recoverable
from tests.local.database import on_loop

ALL, KEPT = ["ada#1", "ada#2", "bob#1"], ["bob#1"]
ADA = "--partition-key-prefix=ada#", "--max-items=2"


async def erase(site, table, *arguments):
    """Return the exit code of `quorate erase`, and its last erasure."""
    ran = await site.quorate("erase", table, *arguments, "--json", "--timeout=60")
    assert ran.code != 1, ran
    return ran.code, json.loads(ran.out)["erasures"][-1]


async def filled(site, table, keys=ALL):
    await site.call("CreateTable", **create_request(table, "S"))
    await settle(site.database)
    await site.put(table, *keys)


async def backed_up(site, table):
    made = await site.call("CreateBackup", TableName=table, BackupName=f"of-{table}")
    await settle(site.database)
    return made["BackupDetails"]["BackupArn"]


async def restored(site, arn, table):
    await site.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName=table)
    await settle(site.database)
    return await site.keys(table)


async def delete(site, table):
    """Delete a table, and return the TableId that it had."""
    answer = await site.call("DeleteTable", TableName=table)
    await settle(site.database)
    return answer["TableDescription"]["TableId"]


async def from_cluster(site, source, backup, table):
    """Restore `items` of a cluster's backup. Return the new table's keys, and how many were left out."""
    cluster = source.store_prefix.partition("/")[2]
    answer = await site.done("restore", backup, "--from", cluster, "--table=items", "--to", table)
    return await site.keys(table), answer["table_restores"][0]["left_out"]


def ancestors_of(site, table):
    return [each.uuid for each in site.admin.catalog.view.tables[table].lineage.ancestors]


def uuid_of(site, table):
    return site.admin.catalog.view.tables[table].uuid


def files_in(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("is_of_1_0_0rc2", [False, True])
@on_loop
async def test_a_restore_under_the_name_of_another_tables_erasure_is_whole(
    tmp_path, is_of_1_0_0rc2
):
    async with operated(tmp_path) as site:
        for table in ("profiles", "invoices"):
            await filled(site, table)
        invoices, profiles = await backed_up(site, "invoices"), await backed_up(site, "profiles")
        await restored(site, profiles, "scratch")
        scratch = await backed_up(site, "scratch")
        if is_of_1_0_0rc2:
            keys = erased_keys("S", bytes(16), [], [{"S": "ada#"}])
            row = ErasureRow("scratch", "e1", keys, int(site.database.now() * 1e6))
            await site.admin.catalog.write([insert(row)])
            await passes_until(
                site.database, (tmp_path / erasure_key(site.store_prefix, row)).exists
            )
        else:
            assert (await erase(site, "scratch", *ADA))[0] == 4
        await delete(site, "scratch")
        assert await restored(site, invoices, "scratch") == ALL
        assert await site.keys("profiles") == await restored(site, profiles, "again") == ALL
        assert await restored(site, scratch, "rehearsed") == KEPT


@on_loop
async def test_an_earlier_table_of_the_name_keeps_its_backups_whole(tmp_path):
    async with operated(tmp_path) as site:
        await filled(site, "items")
        earlier = await backed_up(site, "items")
        await delete(site, "items")
        await filled(site, "items")
        code, erasure = await erase(site, "items", *ADA)
        assert (code, "of-items" in str(erasure["holders"])) == (0, False)
        assert await restored(site, earlier, "earlier") == ALL


@on_loop
async def test_named_ancestors_lose_the_items_up_to_the_fork_and_siblings_nothing(tmp_path):
    async with operated(tmp_path) as site:
        await filled(site, "first")
        early, forked = await backed_up(site, "first"), await backed_up(site, "first")
        for table in ("second", "sibling"):
            await restored(site, forked, table)
        late, second = await backed_up(site, "first"), await backed_up(site, "second")
        sibling = await backed_up(site, "sibling")
        await restored(site, second, "third")
        ids = [await delete(site, table) for table in ("second", "first")]
        assert ancestors_of(site, "third") == ids

        code, erasure = await erase(site, "third", *ADA, f"--ancestor={ids[1]}")
        assert (code, [each["name"] for each in erasure["relatives"]]) == (
            4,
            ["second", "first", "sibling"],
        )
        backups = [
            each["name"].split()[0] for each in erasure["holders"] if each["kind"] == "backup"
        ]
        assert backups == ["of-first"] * 3 + ["of-second"]
        arns = early, forked, late, second, sibling
        found = [await restored(site, arn, f"copy-{n}") for n, arn in enumerate(arns)]
        assert found == [KEPT, KEPT, ALL, ALL, ALL]
        assert await site.keys("sibling") == ALL

        await site.put("third", ALL[0])
        assert await restored(site, await backed_up(site, "third"), "reused") == [ALL[0], *KEPT]


@on_loop
async def test_a_drill_leaves_production_its_items_and_its_backups(tmp_path):
    async with operated(tmp_path) as production, operated(tmp_path) as drill:
        await filled(production, "items")
        await production.done("backup", "nightly")
        assert await from_cluster(drill, production, "nightly", "items") == (ALL, 0)
        code, erasure = await erase(drill, "items", *ADA)
        assert (code, erasure["relatives"][0]["place"]) == (4, production.store_prefix)
        assert not (tmp_path / ERASED_PASTS).exists()
        assert await from_cluster(drill, production, "nightly", "again") == (ALL, 0)

        await erase(drill, "items", *ADA, f"--ancestor={uuid_of(production, 'items')}")
        assert await from_cluster(drill, production, "nightly", "named") == (KEPT, 2)
        await production.database.advance(3700)
        assert await from_cluster(production, production, "nightly", "own") == (ALL, 0)
        assert await production.keys("items") == ALL
        assert not production.admin.catalog.view.rows(ErasureRow)


@pytest.mark.parametrize("is_of_descendant", [False, True])
@on_loop
async def test_a_new_cluster_reads_many_records_in_one_object(
    tmp_path, monkeypatch, is_of_descendant
):
    keys = [f"ada#{number}" for number in range(RECORDS_MIN)]
    async with operated(tmp_path) as old:
        await filled(old, "items", keys + KEPT)
        await old.done("backup", "nightly")
        table, named = "items", []
        if is_of_descendant:
            await restored(old, await backed_up(old, "items"), table := "next")
            named = [f"--ancestor={await delete(old, 'items')}"]
        for key in keys:
            await erase(old, table, f"--partition-key={key}", "--max-items=1", *named)
        await old.database.advance(INTERVAL_S + 1)
        pattern = f"{ERASED_PASTS}bundles/*" if is_of_descendant else "*/*/erasure-bundles/*/*"
        await passes_until(old.database, lambda: any(tmp_path.glob(pattern)))
    async with operated(tmp_path) as new:
        read, get = [], DirectoryStore.get
        monkeypatch.setattr(DirectoryStore, "get", lambda it, key: read.append(key) or get(it, key))
        assert await from_cluster(new, old, "nightly", "items") == (KEPT, len(keys))
        assert ["bundles/" in key for key in read if "/erasure" in key or ERASED_PASTS in key] == [
            True
        ]


@on_loop
async def test_after_a_move_a_third_cluster_obeys_without_the_keys_of_the_second(tmp_path):
    store, keys = tmp_path / "store", {}
    for name, own, others in (("old", "51", ""), ("new", "52", "51"), ("third", "53", "51")):
        lines = [own * 22, *([READ_ONLY + others * 22] if others else [])]
        (path := tmp_path / name).write_text("\n".join(lines))
        keys[name] = "--master-key-file", str(path), "--encryption=on"
    async with operated(store, *keys["old"]) as old:
        await filled(old, "items")
        await old.done("backup", "last")
        ancestor = f"--ancestor={uuid_of(old, 'items')}"
    before = files_in(store / old.store_prefix)
    async with operated(store, *keys["new"]) as new:
        await from_cluster(new, old, "last", "items")
        assert (await erase(new, "items", *ADA, ancestor))[0] == 0
        (row,) = new.admin.catalog.view.rows(ErasureRow).values()
        (shared,) = (store / ERASED_PASTS).iterdir()
        written = shared.read_bytes()
        assert row.keys.salt not in decode_document(written, StoredErasure, "").row
        shared.unlink()
        await new.database.advance(3700)
        await passes_until(new.database, shared.exists)
    async with operated(store, *keys["third"]) as third:
        assert await from_cluster(third, old, "last", "items") == (KEPT, 2)
        shutil.rmtree(store / new.store_prefix)
        ran = await third.quorate("restore", "last", "--table=items", "--to=told")
        assert (ran.code, "left out of told: 2 erased items" in ran.out) == (0, True), ran
        assert "left out of told: 2 erased items" in (await third.quorate("backups")).out
        shared.write_bytes(written[:-1])
        ran = await third.quorate("restore", "last", "--table=items", "--to=refused")
        assert (ran.code, shared.name in ran.out + ran.err) == (1, True), ran
    assert files_in(store / old.store_prefix) == before


@on_loop
async def test_an_ancestor_elsewhere_is_reported_while_it_has_later_states(tmp_path):
    async with operated(tmp_path) as old:
        await filled(old, "items")
        for name in ("moved", "later"):
            await old.done("backup", name)
        ancestor = f"--ancestor={uuid_of(old, 'items')}"
    async with operated(tmp_path) as new:
        await from_cluster(new, old, "moved", "items")
        assert (await erase(new, "items", *ADA, ancestor))[0] == 4
        assert await from_cluster(new, old, "later", "later") == (ALL, 0)
        await delete(new, "later")
        assert (await erase(new, "items", "--report"))[0] == 4
        shutil.rmtree(tmp_path / old.store_prefix)
        assert (await erase(new, "items", "--report"))[0] == 0


@on_loop
async def test_an_ancestors_times_are_covered_under_each_of_its_table_ids(tmp_path):
    async with operated(tmp_path) as old:
        db = old.database
        await plain_and_recoverable(db)
        await old.put("items", *ALL)
        at_ms = (await old.done("backup", "plain"))["at_ms"] + 1
        await old.put("items", *KEPT, changed={"BOOL": True})
        await old.done("backup", "changed")
        await convert(db)
        await old.done("backup", "converted")
        ancestor = f"--ancestor={uuid_of(old, 'items')}"
    async with operated(tmp_path) as new:
        await from_cluster(new, old, "converted", "items")
        await erase(new, "items", *ADA, ancestor)
        assert await from_cluster(new, old, "plain", "plain") == (KEPT, 2)
        cluster, at = old.store_prefix.partition("/")[2], time_text(at_ms)
        await new.done("restore", "--from", cluster, "--time", at, "--table=items", "--to=past")
        assert await new.keys("past") == KEPT


@on_loop
async def test_a_restore_during_an_erasure_lacks_what_that_has_yet_to_delete(tmp_path, monkeypatch):
    async def held(*_):
        raise NotYet("the test holds it")

    monkeypatch.setattr(Eraser, "_sweep", held)
    async with operated(tmp_path) as old:
        await filled(old, "items")
        await old.quorate("erase", "items", *ADA, "--timeout=1")
        (row,) = old.admin.catalog.view.rows(ErasureRow).values()
        await old.done("backup", "during")
        assert await old.keys("items") == ALL
        assert await from_cluster(old, old, "during", "own") == (KEPT, 2)
        stored = (tmp_path / erasure_key(old.store_prefix, row)).read_bytes()
        assert decode_document(stored, StoredErasure, "").version == 2
    async with operated(tmp_path) as new:
        assert await from_cluster(new, old, "during", "items") == (KEPT, 2)


@pytest.mark.parametrize("has_plain_keys", [False, True])
@on_loop
async def test_a_restore_that_is_taken_up_again_counts_each_item_once(
    tmp_path, monkeypatch, has_plain_keys
):
    real, calls = Loads.put, []

    async def failing(*arguments):
        calls.append(arguments)
        if len(calls) % 3 == 0:
            raise NotYet("the test fails it")
        await real(*arguments)

    async with operated(tmp_path) as site:
        db, tags = site.database, [{"Key": "quorate:partitions", "Value": "8"}]
        await (plain_and_recoverable(db) if has_plain_keys else recoverable(db, Tags=tags))
        await site.put("items", *(f"{name}#{n}" for name in ("ada", "bob") for n in range(25)))
        arn = await backed_up(site, "items")
        await erase(site, "items", ADA[0], "--max-items=25")
        monkeypatch.setattr(restore_jobs, "CHECKPOINT_S", 0)
        monkeypatch.setattr(Loads, "put", failing)
        calls += [(), ()]
        assert len(await restored(site, arn, "copy")) == 25
        (row,) = site.admin.catalog.view.rows(RestoreRow).values()
        assert (row.left_out, len(calls) > 3) == (25, True)


@on_loop
async def test_a_report_lists_the_exports_of_relatives_and_not_those_of_others(tmp_path):
    async with operated(tmp_path) as site:
        await recoverable(db := site.database)
        db.buckets.make("out")
        await site.put("items", *ALL)
        await export(db)
        await restored(site, await backed_up(site, "items"), "copy")
        await delete(site, "items")
        await filled(site, "items")
        kinds = {}
        for table in ("copy", "items"):
            kinds[table] = {each["kind"] for each in (await erase(site, table, *ADA))[1]["holders"]}
        assert [{"export", "backup"} & each for each in kinds.values()] == [
            {"export", "backup"},
            set(),
        ]


@on_loop
async def test_tables_that_1_0_0rc2_has_restored_get_their_ancestors(tmp_path):
    async with operated(tmp_path) as site:
        catalog = site.admin.catalog
        await filled(site, "first")
        arn = await backed_up(site, "first")
        await restored(site, arn, "second")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Ancestry, "reconcile", AsyncMock())
            patch.setattr(RestoreJobs, "_ancestors", AsyncMock(return_value=()))
            second = catalog.view.tables["second"]
            await catalog.write(
                [update(replace(second, lineage=NO_LINEAGE, version=second.version + 1))]
            )
            await catalog.catch_up()
            await restored(site, await backed_up(site, "second"), "third")
            assert ancestors_of(site, "second") == ancestors_of(site, "third") == []
        await site.database.advance(3700)
        await passes_until(site.database, lambda: ancestors_of(site, "third"))
        assert ancestors_of(site, "third") == [uuid_of(site, "second"), uuid_of(site, "first")]
        await erase(site, "third", *ADA, f"--ancestor={await delete(site, 'first')}")
        assert await restored(site, arn, "copy") == KEPT
