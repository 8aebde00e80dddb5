"""Backups and restores through the API of `quorate local`: two regions with one store, and policies enforced."""

import asyncio
from contextlib import contextmanager

import pytest

from catalog.backups.recovery import has_begun
from catalog.backups.rows import ArchiveRow
from router.operations.backups import foreign_sources
from router.tables import management
from router.tables.other_regions import RegionUnavailable
from runtime.objects.memory import MemoryStore
from runtime.objects.store import StoreUnavailable
from tests.conformance.tables import create_request
from tests.local.database import HERE, INDEX, STREAM, THERE, Refused, on_loop, started
from tests.local.permissions.harness import (
    ROOT,
    TABLES,
    allow,
    denial,
    deny,
    document,
    running,
    user,
)

DAY = 86_400
LATEST = {"UseLatestRestorableTime": True}
PLAIN = {"SSESpecificationOverride": {"Enabled": False}}
TTL = {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "t"}}
TAGS = [{"Key": "team", "Value": "red"}]
IS_BOB = {"StringEquals": {"aws:username": "bob"}}


def recovery(is_on, **more):
    return {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": is_on, **more}}


def shown_recovery(answer):
    return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


@pytest.fixture(scope="module")
def world():
    """With the table `source`, which has recovery on and two items. `world.backup` has the first of them."""
    with running() as found:
        policy = document(deny("dynamodb:Restore*", Principal="*", Condition=IS_BOB))
        found.create(
            "source",
            **INDEX,
            **STREAM,
            Tags=TAGS,
            TableClass="STANDARD_INFREQUENT_ACCESS",
            DeletionProtectionEnabled=True,
            ResourcePolicy=policy,
        )
        found.ok("UpdateTimeToLive", TableName="source", **TTL)
        found.ok("UpdateContinuousBackups", TableName="source", **recovery(True))
        found.ok("PutItem", TableName="source", Item={"pk": {"S": "a"}, "g": {"S": "g"}})
        made = found.ok("CreateBackup", TableName="source", BackupName="first")
        found.backup = made["BackupDetails"]["BackupArn"]
        found.settle()
        found.ok("PutItem", TableName="source", Item={"pk": {"S": "b"}, "g": {"S": "g"}})
        yield found


def refusal(world, operation, region=HERE, **request):
    outcome = world.call(ROOT, operation, request, region)
    return f"{outcome.code}: {outcome.message}"


def keys(world, name, region=HERE, **more):
    world.settle()
    return sorted(
        item["pk"]["S"] for item in world.ok("Scan", region, TableName=name, **more)["Items"]
    )


@contextmanager
def stalled(world, monkeypatch):
    """Reads of the store wait, and answers do not."""
    store, opened = world.database.archive_store, asyncio.Event()
    get = store.get

    async def slow_get(key):
        await opened.wait()
        return await get(key)

    with monkeypatch.context() as patch:
        patch.setattr(store, "get", slow_get)
        patch.setattr(management, "HOLD_S", 0)
        try:
            yield
        finally:
            opened.set()


def test_a_restored_table_has_items_and_indexes_and_no_other_settings(world):
    world.ok(
        "RestoreTableToPointInTime", SourceTableName="source", TargetTableName="bare", **LATEST
    )
    assert keys(world, "bare") == keys(world, "bare", IndexName="byg") == ["a", "b"]
    table = world.ok("DescribeTable", TableName="bare")["Table"]
    assert not {"RestoreSummary", "LatestStreamArn", "TableClassSummary"} & table.keys()
    assert not table["DeletionProtectionEnabled"]
    assert table["GlobalSecondaryIndexes"][0]["IndexStatus"] == "ACTIVE"
    assert world.ok("ListTagsOfResource", ResourceArn=table["TableArn"]) == {"Tags": []}
    assert "PolicyNotFound" in refusal(world, "GetResourcePolicy", ResourceArn=table["TableArn"])
    assert "DISABLED" in str(world.ok("DescribeTimeToLive", TableName="bare"))
    assert shown_recovery(world.ok("DescribeContinuousBackups", TableName="bare")) == {
        "PointInTimeRecoveryStatus": "DISABLED"
    }


def test_what_other_operations_answer_while_a_table_is_being_restored(world, monkeypatch):
    arn, named, tagged = world.backup, {"TableName": "slow"}, {"ResourceArn": TABLES + "slow"}
    with stalled(world, monkeypatch):
        answer = world.ok("RestoreTableFromBackup", BackupArn=arn, TargetTableName="slow")
        details = world.ok("DescribeBackup", BackupArn=arn)["BackupDescription"]["BackupDetails"]
        summary = {
            "SourceBackupArn": arn,
            "SourceTableArn": TABLES + "source",
            "RestoreDateTime": details["BackupCreationDateTime"],
            "RestoreInProgress": True,
        }
        assert answer["TableDescription"]["RestoreSummary"] == summary
        assert "DeletionProtectionEnabled" not in answer["TableDescription"]
        assert answer["TableDescription"]["BillingModeSummary"].keys() == {"BillingMode"}
        assert world.ok("DescribeTable", **named)["Table"]["RestoreSummary"] == summary
        for operation, request in {
            "UpdateTable": named | {"DeletionProtectionEnabled": True},
            "UpdateTimeToLive": named | TTL,
            "DescribeTimeToLive": named,
            "TagResource": tagged | {"Tags": TAGS},
            "UntagResource": tagged | {"TagKeys": ["team"]},
            "ListTagsOfResource": tagged,
            "GetResourcePolicy": tagged,
            "PutResourcePolicy": tagged | {"Policy": document(deny(Principal="*"))},
        }.items():
            assert refusal(world, operation, **request) == (
                "ResourceNotFoundException: Requested resource not found: Table: slow not found"
            )
        for operation, request in {
            "CreateBackup": named | {"BackupName": "abc"},
            "DescribeContinuousBackups": named,
            "UpdateContinuousBackups": named | recovery(True),
            "RestoreTableToPointInTime": {"SourceTableName": "slow", "TargetTableName": "abc"},
        }.items():
            assert refusal(world, operation, **request).endswith(": Table not found: slow")
        assert "ResourceInUse" in refusal(world, "CreateTable", **create_request("slow", "S"))
        assert "ResourceInUse" in refusal(world, "DeleteTable", **named)
        assert "ResourceNotFound" in refusal(world, "PutItem", **named, Item={"pk": {"S": "x"}})
        assert refusal(world, "RestoreTableFromBackup", BackupArn=arn, TargetTableName="slow") == (
            f"TableInUseException: Table: slow is already being restored from backup: {arn}"
        )
        assert refusal(world, "RestoreTableFromBackup", BackupArn=arn, TargetTableName="abc") == (
            f"BackupInUseException: Backup is being used to restore another table: {arn}"
        )
        assert refusal(world, "DeleteBackup", BackupArn=arn.replace(HERE, THERE)) == (
            f"BackupInUseException: Backup is being used to restore table: {arn}"
        )
    assert keys(world, "slow") == ["a"]


def test_a_restore_that_begins_while_its_backup_is_being_deleted_keeps_it(world, monkeypatch):
    arn = world.ok("CreateBackup", TableName="source", BackupName="raced")["BackupDetails"][
        "BackupArn"
    ]
    world.settle()
    catalog = world.services.catalog
    fetch_all = catalog.fetch_all

    async def look_and_be_overtaken(*arguments, **options):
        found = await fetch_all(*arguments, **options)
        monkeypatch.setattr(catalog, "fetch_all", fetch_all)
        request = {"BackupArn": arn, "TargetTableName": "raced"}
        assert not (await world.ask(ROOT, "RestoreTableFromBackup", request)).code
        return found

    with stalled(world, monkeypatch):
        monkeypatch.setattr(catalog, "fetch_all", look_and_be_overtaken)
        assert "BackupInUseException" in refusal(world, "DeleteBackup", BackupArn=arn)
    assert keys(world, "raced") == ["a", "b"]
    world.ok("DeleteBackup", BackupArn=arn)


def test_the_region_in_a_backups_arn_is_repeated_and_does_not_get_round_a_deny(world):
    moved = world.backup.replace(HERE, THERE)
    described = world.ok("DescribeBackup", BackupArn=moved)["BackupDescription"]
    assert described["BackupDetails"]["BackupArn"] == moved
    careful = user(allow(), deny("dynamodb:DeleteBackup", world.backup))
    for spelling in (moved, f" {world.backup} "):
        assert denial(world.call(careful, "DeleteBackup", {"BackupArn": spelling}))
    renamed = world.backup.replace("/source/", "/other/")
    assert (
        world.call(careful, "DeleteBackup", {"BackupArn": renamed}).code
        == "BackupNotFoundException"
    )


def test_recovery_is_each_replicas_own(world):
    world.create("shared", **STREAM)
    world.ok("UpdateContinuousBackups", TableName="shared", **recovery(True))
    catalog = world.services.catalog
    assert world.run(catalog.wait_for(lambda view: bool(view.tables["shared"].archive), 60))
    world.settle()
    world.ok("UpdateTable", TableName="shared", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
    world.settle()
    assert not world.database.router(THERE).catalog.view.tables["shared"].archive
    there = shown_recovery(world.ok("DescribeContinuousBackups", THERE, TableName="shared"))
    assert there == {"PointInTimeRecoveryStatus": "DISABLED"}
    world.ok(
        "RestoreTableToPointInTime", SourceTableName="shared", TargetTableName="alone", **LATEST
    )
    assert keys(world, "alone") == []
    assert "Replicas" not in world.ok("DescribeTable", TableName="alone")["Table"]


# --- to another region ---


def from_here(target, source="source"):
    return {"SourceTableArn": TABLES + source, "TargetTableName": target, **LATEST, **PLAIN}


def test_another_region_restores_backups_and_times_from_the_store(world):
    world.ok(
        "RestoreTableFromBackup", THERE, BackupArn=world.backup, TargetTableName="far", **PLAIN
    )
    assert keys(world, "far", THERE, IndexName="byg") == ["a"]
    world.ok("CreateBackup", TableName="source", BackupName="flushes")
    world.settle()
    answer = world.ok("RestoreTableToPointInTime", THERE, **from_here("past"))
    assert answer["TableDescription"]["RestoreSummary"]["SourceTableArn"] == TABLES + "source"
    assert keys(world, "past", THERE) == ["a", "b"]
    world.create("off")
    for source, error in (("off", "is not enabled for table 'off'"), ("none", "not found: none")):
        request = from_here("abc", source)
        assert refusal(world, "RestoreTableToPointInTime", THERE, **request).endswith(error)


def test_another_region_does_not_take_an_older_time_for_a_damaged_latest_one(world):
    content = world.database.archive_store.content
    uuid = world.ok("DescribeTable", TableName="source")["Table"]["TableId"]
    newest = max(key for key in content if uuid in key and "/progress/" in key)
    later = newest.rpartition("/")[0] + "/" + "9" * 20
    content[later] = content[newest][:-1]
    try:
        said = refusal(world, "RestoreTableToPointInTime", THERE, **from_here("abc"))
    finally:
        content.pop(later, None)
    assert f"{later} is damaged" in said


def test_a_store_that_is_not_shared_or_is_away_is_named(world, monkeypatch):
    store = MemoryStore()
    monkeypatch.setattr(world.database.router(THERE).services, "archive_store", store)
    requests = {
        "RestoreTableFromBackup": {"BackupArn": world.backup, "TargetTableName": "abc", **PLAIN},
        "RestoreTableToPointInTime": from_here("abc"),
    }
    for operation, request in requests.items():
        assert f"store of {THERE} holds nothing of {HERE}" in refusal(
            world, operation, THERE, **request
        )

    async def away(_prefix):
        raise StoreUnavailable

    monkeypatch.setattr(store, "folders", away)
    for operation, request in requests.items():
        assert refusal(world, operation, THERE, **request) == (
            "ServiceUnavailable: The backup store does not answer"
        )


@pytest.mark.parametrize("region", [HERE, THERE])
def test_the_sources_policy_and_tags_count_in_every_region(world, region):
    def outcome(who):
        return world.call(who, "RestoreTableToPointInTime", from_here("taken"), region)

    world.create("taken", region=region)
    assert "explicit deny in a resource-based policy" in denial(outcome(user(allow(), name="bob")))
    on_target = allow(resource="arn:aws:dynamodb:*:*:table/taken")
    for team, code in (("red", "TableAlreadyExistsException"), ("blue", "AccessDeniedException")):
        by_tag = allow(Condition={"StringEquals": {"aws:ResourceTag/team": team}})
        assert outcome(user(on_target, by_tag)).code == code


def test_a_region_that_is_lost_is_restored_by_who_could_lift_a_deny(world, monkeypatch):
    async def lost(region, _name, _call):
        raise RegionUnavailable(region)

    monkeypatch.setattr(foreign_sources, "describe_elsewhere", lost)
    limited = user(allow(), deny("dynamodb:DeleteResourcePolicy"))
    request = from_here("rescued")
    refused = denial(world.call(limited, "RestoreTableToPointInTime", request, THERE))
    assert f"while {HERE} cannot be asked" in refused
    assert not world.call(user(allow()), "RestoreTableToPointInTime", request, THERE).code
    assert "a" in keys(world, "rescued", THERE)


# --- with a clock that is moved, or without a store ---


async def settle(db):
    assert await db.router(HERE).catalog.wait_for(lambda view: not view.jobs, 60)


async def keys_of(db, name):
    await settle(db)
    return sorted(item["pk"]["S"] for item in (await db.call("Scan", TableName=name))["Items"])


@on_loop
async def test_times_leave_the_period_and_a_deleted_tables_backup_expires():
    async with started() as db:
        await db.create()
        await db.put("a")
        await db.on_table("UpdateContinuousBackups", **recovery(True, RecoveryPeriodInDays=2))
        assert await db.router(HERE).catalog.wait_for(
            lambda view: any(map(has_begun, view.rows(ArchiveRow).values())), 60
        )
        await db.advance(60)
        early = db.now()
        await db.advance(DAY)
        await db.put("b")

        async def restore(target, at):
            source = {"SourceTableName": "items", "RestoreDateTime": at}
            await db.call("RestoreTableToPointInTime", TargetTableName=target, **source)
            return await keys_of(db, target)

        assert await restore("early", early) == ["a"]
        await db.advance(1.5 * DAY)
        with pytest.raises(Refused, match="InvalidRestoreTimeException"):
            await restore("too-early", early)
        shown = shown_recovery(await db.on_table("DescribeContinuousBackups"))
        assert shown["EarliestRestorableDateTime"] == pytest.approx(db.now() - 2 * DAY, abs=60)
        assert await restore("oldest", shown["EarliestRestorableDateTime"] + 60) == ["a"]

        await db.on_table("DeleteTable")
        await settle(db)
        await db.advance(34 * DAY)
        assert (await db.on_table("ListBackups"))["BackupSummaries"] == []
        (left,) = (await db.on_table("ListBackups", BackupType="SYSTEM"))["BackupSummaries"]
        assert left["BackupName"] == "items$DeletedTableBackup"
        life = left["BackupExpiryDateTime"] - left["BackupCreationDateTime"]
        assert life == pytest.approx(35 * DAY, abs=0.001)
        named = {"BackupArn": left["BackupArn"]}
        described = await db.call("DescribeBackup", **named)
        assert described["BackupDescription"]["SourceTableFeatureDetails"] == {}
        with pytest.raises(Refused, match="not allowed to delete the system backup"):
            await db.call("DeleteBackup", **named)
        await db.call("RestoreTableFromBackup", TargetTableName="items", **named)
        assert await keys_of(db, "items") == ["a", "b"]
        await db.advance(1.5 * DAY)
        with pytest.raises(Refused, match="BackupNotFoundException"):
            await db.call("DescribeBackup", **named)


@on_loop
async def test_without_a_store_no_backup_is_offered():
    async with started("--backup-store", "none") as db:
        await db.create()
        unavailable = "ContinuousBackupsUnavailableException.*--backup-store"
        with pytest.raises(Refused, match=unavailable):
            await db.on_table("CreateBackup", BackupName="abc")
        with pytest.raises(Refused, match=unavailable):
            await db.on_table("UpdateContinuousBackups", **recovery(True))
        off = shown_recovery(await db.on_table("UpdateContinuousBackups", **recovery(False)))
        assert off == {"PointInTimeRecoveryStatus": "DISABLED"}
        assert await db.call("ListBackups") == {"BackupSummaries": []}
