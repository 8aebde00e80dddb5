"""Readers and writers of a table with a customer's key need `kms:Decrypt` through DynamoDB."""

import pytest

from datamodel.api.operations import BY_NAME, Access, Service
from datamodel.errors import AccessDeniedError
from runtime.encryption.key_permissions import KeyPermissions
from runtime.process import waiting
from tests.local.database import HERE, STREAM, THERE
from tests.local.encryption.locked_tables.ways_in import COPY, REQUESTS, SELECT, TABLE
from tests.local.permissions.harness import (
    ACCOUNT,
    Context,
    allow,
    denial,
    deny,
    document,
    user,
)
from tests.support import vectors
from tests.support.keyed_tables import ITEM, under

ALL_BUT_DECRYPT = {"Effect": "Allow", "NotAction": "kms:Decrypt", "Resource": "*"}
THROUGH_DYNAMODB = {
    "kms:ViaService": f"dynamodb.{HERE}.amazonaws.com",
    "kms:EncryptionContext:aws:dynamodb:tableName": "items",
    "kms:EncryptionContext:aws:dynamodb:subscriberId": ACCOUNT,
}
WITHOUT_KEY = user(ALL_BUT_DECRYPT)
WITH_KEY = user(ALL_BUT_DECRYPT, allow("kms:Decrypt", Condition={"StringEquals": THROUGH_DYNAMODB}))
GET = REQUESTS["GetItem"]
LEAVE_ITEMS_ALONE = ("CreateBackup", "UpdateContributorInsights", "UpdateTable", "UpdateTimeToLive")
WAYS_IN = {name: each for name, each in REQUESTS.items() if name not in LEAVE_ITEMS_ALONE} | {
    "BatchExecuteStatement": {"Statements": [SELECT]},
    "CreateGlobalTable": {"GlobalTableName": "items", "ReplicationGroup": [{"RegionName": HERE}]},
    "UpdateGlobalTable": {
        "GlobalTableName": "items",
        "ReplicaUpdates": [{"Create": {"RegionName": THERE}}],
    },
}


def new_key(world):
    return world.ok("KMS.CreateKey")["KeyMetadata"]["Arn"]


def create(world, key, name="items", *indexes):
    """Create a table with a stream and an item; returns its description."""
    made = world.ok(
        "CreateTable", **vectors.table(*indexes, name=name, SSESpecification=under(key), **STREAM)
    )
    world.settle()
    world.ok("PutItem", TableName=name, Item=ITEM)
    return made["TableDescription"]


def lacks_key(outcome):
    text = denial(outcome) or ""
    return text.startswith("KMS key access denied error") and "kms:Decrypt" in text


def reading_records(world, arn):
    (shard,) = world.ok("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
    start = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
    return world.call(WITHOUT_KEY, "GetShardIterator", start).members


@pytest.fixture(scope="module")
def key(world):
    create(world, arn := new_key(world), "items", vectors.index())
    recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
    world.ok("UpdateContinuousBackups", **TABLE, **recovery)
    world.settle()
    return arn


def test_these_tests_cover_every_operation_on_items():
    assert WAYS_IN.keys() >= {
        name
        for name, each in BY_NAME.items()
        if each.access is not Access.MANAGE and each.service is Service.DYNAMODB
    }


@pytest.mark.parametrize("operation", WAYS_IN)
def test_each_operation_on_items_needs_permission_on_the_key(world, key, operation):
    outcome = world.call(WITHOUT_KEY, operation, WAYS_IN[operation])
    assert lacks_key(outcome), outcome
    assert key in denial(outcome)
    if BY_NAME[operation].access is not Access.MANAGE:
        allowed = world.call(WITH_KEY, operation, WAYS_IN[operation])
        assert not allowed.code, allowed
        assert not denial(allowed)


@pytest.mark.parametrize(
    "change",
    [
        {"SSESpecification": {"Enabled": False}},
        {"ReplicaUpdates": [{"Create": {"RegionName": THERE}}]},
    ],
)
def test_the_items_cannot_be_moved_under_another_key_without_it(world, key, change):
    assert lacks_key(world.call(WITHOUT_KEY, "UpdateTable", TABLE | change))


def test_a_backup_needs_the_key_only_for_its_restore(world, key):
    made = world.call(WITHOUT_KEY, "CreateBackup", REQUESTS["CreateBackup"])
    world.settle()
    restore = COPY | {"BackupArn": made.members["BackupDetails"]["BackupArn"]}
    assert lacks_key(world.call(WITHOUT_KEY, "RestoreTableFromBackup", restore))
    assert not world.call(WITH_KEY, "RestoreTableFromBackup", restore).code


def test_settings_of_the_table_need_no_key(world, key):
    assert not world.call(WITHOUT_KEY, "DescribeTable", TABLE).code
    unprotected = TABLE | {"DeletionProtectionEnabled": False}
    assert not world.call(WITHOUT_KEY, "UpdateTable", unprotected).code


def test_a_caller_without_the_table_learns_nothing_of_its_key(world, key):
    assert key not in denial(world.call(user(), "GetItem", GET))


def test_records_of_a_stream_need_the_key_even_when_the_table_is_gone(world, key):
    arn = create(world, key, "streamed")["LatestStreamArn"]
    reader = user(ALL_BUT_DECRYPT, allow("kms:Decrypt", key))
    iterator = reading_records(world, arn)

    async def follow(who):
        batches = world.routers[HERE].follow_stream(arn, "TRIM_HORIZON", {}, Context(who))
        try:
            return await anext(batches)
        finally:
            await batches.aclose()

    for is_last in (False, True):
        assert lacks_key(world.call(WITHOUT_KEY, "GetRecords", iterator))
        assert lacks_key(world.call(WITH_KEY, "GetRecords", iterator)), "it names another table"
        assert world.call(reader, "GetRecords", iterator).members["Records"]
        with pytest.raises(AccessDeniedError, match="kms:Decrypt"):
            world.run(follow(WITHOUT_KEY))
        assert world.run(follow(reader)).records
        if not is_last:
            world.ok("DeleteTable", TableName="streamed")
            world.settle()


def test_permission_to_decrypt_through_dynamodb_does_not_allow_calling_kms(world, key):
    context = {"aws:dynamodb:tableName": "items", "aws:dynamodb:subscriberId": ACCOUNT}
    blob = world.ok("KMS.Encrypt", KeyId=key, Plaintext="AA==", EncryptionContext=context)
    request = {"CiphertextBlob": blob["CiphertextBlob"], "EncryptionContext": context}
    assert denial(world.call(WITH_KEY, "KMS.Decrypt", request))


def test_the_keys_policy_must_allow_it_too(world):
    create(world, key := new_key(world), "guarded")
    get, anything = GET | {"TableName": "guarded"}, user(allow())
    assert not world.call(anything, "GetItem", get).code
    account = {"Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}}
    world.ok("KMS.PutKeyPolicy", KeyId=key, Policy=document(ALL_BUT_DECRYPT | account))
    assert lacks_key(world.call(anything, "GetItem", get))


def test_a_locked_table_says_so_to_a_caller_without_the_key(world):
    create(world, key := new_key(world), "locked")
    world.ok("KMS.DisableKey", KeyId=key)
    tables = world.services.catalog.view.tables
    world.run(waiting.until(lambda: tables["locked"].key_refusal))
    assert (
        "is disabled" in world.call(WITHOUT_KEY, "GetItem", GET | {"TableName": "locked"}).message
    )


def test_no_policy_of_a_key_is_evaluated_for_other_tables(world, key, monkeypatch):
    world.create("plain")
    world.create("managed", SSESpecification={"Enabled": True})
    world.settle()
    monkeypatch.delattr(KeyPermissions, "denial")
    for name in ("plain", "managed"):
        assert not world.call(
            user(allow(), deny("kms:*")), "GetItem", GET | {"TableName": name}
        ).code
