"""The record of a verification, in the command's JSON and in the audit trail."""

import asyncio
import json
from dataclasses import replace

import pytest

from admin.control.cluster_backups.verifying import Verifier
from catalog.cluster_backups.omissions import DELETED, TABLE, Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from cli.backups import running
from runtime.cluster.catalog import update
from runtime.objects.store import StoreUnavailable
from tests.local.backups.operators import operated
from tests.local.backups.test_archives import DAY, passes_until
from tests.local.backups.test_verification import recoverable, swapped
from tests.local.database import on_loop


def audited(tmp_path, *flags):
    (tmp_path / "store").mkdir(exist_ok=True)
    return operated(tmp_path / "store", f"--audit=file:{tmp_path / 'trail'}", *flags)


def records(tmp_path, kind="cluster backup"):
    lines = (tmp_path / "trail").read_text().split("\n")[:-1]
    events = (json.loads(each) for each in lines if '"BackupVerification"' in each)
    found = (each["serviceEventDetails"] for each in events)
    return [each for each in found if each.get("kind") == kind]


def damage(tmp_path):
    for part in tmp_path.glob("store/*/*/tables/*/*/parts/*/*"):
        part.write_bytes(swapped(part.read_bytes()))


async def leave_a_table_out(site):
    row = max(site.admin.catalog.view.rows(ClusterBackupRow).values(), key=lambda row: row.at_us)
    omissions = (Omission(TABLE, "gone", DELETED),)
    await site.admin.catalog.write(
        [update(replace(row, omissions=omissions, version=row.version + 1))]
    )


@pytest.mark.parametrize(
    ("fault", "result"),
    [
        ("", "passed"),
        ("omission", "incomplete"),
        ("damage", "failed"),
        ("outage", "failed"),
        ("control-c", "interrupted"),
    ],
)
@on_loop
async def test_the_command_and_the_trail_have_the_same_true_record(
    tmp_path, monkeypatch, fault, result
):
    async def fail(*_, **__):
        raise StoreUnavailable("no route")

    async def hang(*_):
        await asyncio.Event().wait()

    def interrupt(*_):
        raise KeyboardInterrupt

    async with audited(tmp_path, "--backup-verify-interval=0") as site:
        await recoverable(site.database)
        await site.done("backup", "older")
        made = await site.done("backup", "newer")
        if fault == "omission":
            await leave_a_table_out(site)
        elif fault == "damage":
            damage(tmp_path)
        elif fault == "outage":
            monkeypatch.setattr(Verifier, "_problems_of_copies", fail)
        elif fault == "control-c":  # after the settings have been found whole
            monkeypatch.setattr(Verifier, "_read_items", hang)
            monkeypatch.setattr(running, "describe_verified", interrupt)
        ran = await site.quorate("backups", "verify", "--latest", "--json")
        record, *others = (each["verification"] for each in json.loads(ran.out))
        assert all(each == record for each in others)
        assert (ran.code, record["result"]) == (int(bool(fault)), result), ran
        assert (record["cluster"], record["backup_name"]) == (site.store_prefix, "newer")
        assert record["backup_id"] == made["backup_id"]
        assert bool(record["problems"]) == (result in ("incomplete", "failed"))

        await passes_until(site.database, lambda: records(tmp_path))
        (kept,) = records(tmp_path)
        assert (kept["result"], kept["backupId"]) == (result, made["backup_id"])
        assert (kept["cluster"], kept["started"]) == (site.store_prefix, record["started"])
        assert kept["backupTime"] <= kept["started"] <= kept["ended"]


@on_loop
async def test_each_backup_has_a_record_of_its_own_and_names_its_own_cluster(tmp_path):
    flag = "--backup-verify-interval=0"
    async with audited(tmp_path, flag) as site, operated(tmp_path / "store", flag) as other:
        ran = await site.quorate("backups", "verify", "--latest")
        assert (ran.code, "no finished cluster backups" in ran.out) == (1, True)
        await recoverable(other.database)
        await other.database.on_table("CreateBackup", BackupName="single")
        await other.done("backup", "whole")
        found = [each["verification"] for each in await other.done("backups", "verify")]
        assert [(each["kind"], each["backup_name"], each["table_name"]) for each in found] == [
            ("continuous backup", "", "items"),
            ("table backup", "single", "items"),
            *[("cluster backup", "whole", "")] * 2,
        ]
        assert all(each["backup_time"] and each["result"] == "passed" for each in found)
        ran = await site.quorate("backups", "verify", "--latest", "--from", other.store_prefix)
        assert ran.out.splitlines()[-1].startswith("PASSED: cluster backup whole")
        assert f"of cluster {other.store_prefix}" in ran.out


@on_loop
async def test_the_schedule_leaves_one_record_for_all_tables_of_a_backup(tmp_path):
    async with audited(tmp_path) as site:
        db = site.database

        async def next_result():
            count = len(records(tmp_path))
            await db.advance(1.1 * DAY)
            await passes_until(db, lambda: len(records(tmp_path)) > count)
            return records(tmp_path)[count]["result"]

        await recoverable(db)
        made = await site.done("backup", "whole")
        await passes_until(db, lambda: records(tmp_path) and records(tmp_path, "continuous backup"))
        (first,) = records(tmp_path)
        assert (first["result"], first["isScheduled"]) == ("passed", True)
        assert first["backupId"] == made["backup_id"]
        await leave_a_table_out(site)
        assert await next_result() == "incomplete"
        damage(tmp_path)
        assert await next_result() == "failed", "whole settings alone must not count as a pass"


@on_loop
async def test_a_scheduled_check_that_ends_with_the_lease_is_interrupted(tmp_path):
    async with audited(tmp_path, "--backup-verify-rate=1") as site:
        schedule = site.admin.api.cluster_backups.schedule
        await recoverable(site.database)
        await passes_until(site.database, lambda: schedule._reading)
        await schedule.stop()
        await passes_until(site.database, lambda: records(tmp_path, "continuous backup"))
        assert records(tmp_path, "continuous backup")[0]["result"] == "interrupted"
