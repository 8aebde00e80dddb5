"""What the cluster and its commands copy of a table is closed to those who may not read the table."""

import pytest

from tests.local.database import HERE, THERE
from tests.local.permissions.harness import (
    DENIED,
    TABLES,
    allow,
    denial,
    deny,
    document,
    only,
    running,
    user,
)

FULL = allow("dynamodb:*")
RESTORE = allow("quorate:RestoreTable")
BY_ARN = deny("dynamodb:*", TABLES + "salaries")
BY_TAG = deny("dynamodb:*", Condition={"StringEquals": {"aws:ResourceTag/class": "secret"}})
ITEMS_STATE, COPY_STATE = "quorate-items-state", "quorate-copy-state"
ROW = {"pk": {"S": "salaries"}}


def create_salaries(world, name="salaries"):
    """Create a table whose resource policy denies it to the user `bob`."""
    policy = deny("dynamodb:*", TABLES + name, Principal="*") | {
        "Condition": {"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:user/bob"}}
    }
    world.create(name, ResourcePolicy=document(policy), Tags=[{"Key": "class", "Value": "secret"}])
    world.settle()
    world.ok("PutItem", TableName=name, Item={"pk": {"S": "ada"}})


def back_up(world, sequence):
    """Make a cluster backup, as the schedule does if there is a sequence number."""
    admin = world.database._instance.regions[HERE].admin
    # A default name has only the second, in which the backup before may have been made too.
    name = f"scheduled-{sequence}" if sequence else "by-hand"
    world.run(admin.api.cluster_backups.backups.begin(name, sequence))
    world.settle()


def backups(world, table, kind):
    listed = world.ok("ListBackups", TableName=table, BackupType=kind)["BackupSummaries"]
    return [each["BackupArn"] for each in listed]


def restore(world, who, arn, region=HERE):
    request = {"BackupArn": arn, "TargetTableName": "mine", "SSESpecificationOverride": {}}
    outcome = world.call(who, "RestoreTableFromBackup", request, region)
    if not outcome.code:
        world.settle()
        assert world.ok("Scan", region, TableName="mine")["Count"] == 1
        world.ok("DeleteTable", region, TableName="mine")
        world.settle()
    assert outcome.code in ("", DENIED), outcome
    return outcome.message


@pytest.fixture(scope="module")
def world():
    with running("--archive-interval=0.1") as found:
        create_salaries(found)
        back_up(found, 1)
        back_up(found, 0)
        found.create(ITEMS_STATE, "S")
        found.create(
            COPY_STATE,
            "S",
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        )
        found.create("open")
        found.settle()
        yield found


@pytest.mark.parametrize("region", [HERE, THERE])
@pytest.mark.parametrize("kind", ["AWS_BACKUP", "USER"])
def test_a_part_of_a_cluster_backup_needs_the_commands_permission_and_its_table(
    world, kind, region
):
    (arn,) = backups(world, "salaries", kind)
    for who in (user(FULL, name="bob"), user(FULL, BY_ARN), user(FULL, BY_TAG)):
        assert "quorate:RestoreTable" in restore(world, who, arn, region)
    for who in (user(FULL, RESTORE, BY_ARN), user(FULL, RESTORE, BY_TAG)):
        assert "dynamodb:Scan" in restore(world, who, arn, region)
    assert not restore(world, user(FULL, RESTORE), arn, region)


def test_the_tables_resource_policy_covers_the_part_and_its_description(world):
    (arn,) = backups(world, "salaries", "AWS_BACKUP")
    bob = user(FULL, RESTORE, name="bob")
    assert "dynamodb:Scan" in restore(world, bob, arn)
    assert "dynamodb:DescribeTable" in denial(world.call(bob, "DescribeBackup", {"BackupArn": arn}))
    assert not world.call(user(FULL), "DescribeBackup", {"BackupArn": arn}).code


@pytest.mark.parametrize("region", [HERE, THERE])
def test_the_archive_of_a_backup_offers_no_past(world, region):
    request = {
        "SourceTableArn": TABLES + "salaries",
        "TargetTableName": "mine",
        "UseLatestRestorableTime": True,
        "SSESpecificationOverride": {},
    }
    outcome = world.call(user(FULL), "RestoreTableToPointInTime", request, region)
    assert outcome.code == "PointInTimeRecoveryUnavailableException"
    world.database.buckets.make("bucket")
    request = {"TableArn": TABLES + "salaries", "S3Bucket": "bucket"}
    assert world.call(user(allow()), "ExportTableToPointInTime", request).code == outcome.code


def test_a_part_stays_closed_when_policy_and_table_are_gone_and_aws_s_backups_are_open(world):
    create_salaries(world, "former")
    recovery = {"PointInTimeRecoveryEnabled": True}
    world.ok(
        "UpdateContinuousBackups", TableName="former", PointInTimeRecoverySpecification=recovery
    )
    own = world.ok("CreateBackup", TableName="former", BackupName="own")["BackupDetails"]
    back_up(world, 2)
    (part,), bob = backups(world, "former", "AWS_BACKUP"), user(FULL, name="bob")
    assert not restore(world, bob, own["BackupArn"])
    world.ok("DeleteResourcePolicy", ResourceArn=TABLES + "former")
    assert "quorate:RestoreTable" in restore(world, bob, part)
    world.ok("DeleteTable", TableName="former")
    world.settle()
    for region in (HERE, THERE):
        assert "quorate:RestoreTable" in restore(world, bob, part, region)
    assert not restore(world, user(FULL, RESTORE), part)
    (last,) = backups(world, "former", "SYSTEM")
    assert not restore(world, bob, last)


def requests_for(state, key):
    """Return each way to learn something of a row."""
    row, table = {"pk": {"S": key}}, {"TableName": state}
    values = {"ExpressionAttributeValues": {":key": row["pk"]}}
    return [
        ("GetItem", table | {"Key": row}),
        ("GetItem", table | {"Key": row, "ProjectionExpression": "pk, content"}),
        ("Query", table | values | {"KeyConditionExpression": "pk = :key"}),
        ("UpdateItem", table | {"Key": row, "ReturnValues": "ALL_OLD"}),
        ("DeleteItem", table | {"Key": row, "ReturnValues": "ALL_OLD"}),
        ("PutItem", table | {"Item": row, "ReturnValues": "ALL_OLD"}),
        ("BatchGetItem", {"RequestItems": {state: {"Keys": [{"pk": {"S": "open:x"}}, row]}}}),
        ("TransactGetItems", {"TransactItems": [{"Get": table | {"Key": row}}]}),
        ("ExecuteStatement", {"Statement": f"SELECT * FROM \"{state}\" WHERE pk = '{key}'"}),
    ]


DENIED_USERS = [
    user(FULL, name="bob"),
    user(FULL, BY_ARN),
    user(FULL, BY_TAG),
    user(allow("dynamodb:*", [TABLES + "open", TABLES + "quorate-*"])),
]


@pytest.mark.parametrize("who", DENIED_USERS)
@pytest.mark.parametrize("state", [ITEMS_STATE, COPY_STATE])
def test_a_row_of_a_state_table_is_open_to_those_who_may_read_its_table(world, state, who):
    for key in ("salaries", "salaries:watch"):
        for operation, request in requests_for(state, key):
            assert "has keys of that table" in denial(world.call(who, operation, request)), (
                operation
            )
            assert not world.call(user(FULL), operation, request).code
    for operation, request in requests_for(state, "open"):
        assert not world.call(who, operation, request).code
    assert not world.call(who, "DescribeTable", {"TableName": state}).code


@pytest.mark.parametrize("who", DENIED_USERS)
def test_a_whole_state_table_is_open_to_those_who_may_read_all_tables(world, who):
    table = {"TableName": COPY_STATE}
    stream = world.ok("DescribeTable", **table)["Table"]["LatestStreamArn"]
    shard = world.ok("DescribeStream", StreamArn=stream)["StreamDescription"]["Shards"][0][
        "ShardId"
    ]
    iterator = world.ok(
        "GetShardIterator", StreamArn=stream, ShardId=shard, ShardIteratorType="TRIM_HORIZON"
    )
    for operation, request in (
        ("Scan", table),
        ("ExecuteStatement", {"Statement": f'SELECT * FROM "{COPY_STATE}"'}),
        (
            "ExecuteStatement",
            {"Statement": f"SELECT * FROM \"{COPY_STATE}\" WHERE pk = 'open' OR n = 1"},
        ),
        ("GetRecords", iterator),
        ("CreateBackup", table | {"BackupName": "all-rows"}),
    ):
        assert "has keys of that table" in denial(world.call(who, operation, request)), operation
        assert not world.call(user(FULL), operation, request).code
    world.settle()


def test_a_tenant_who_may_only_query_can_keep_a_jobs_progress(world):
    tenant = user(
        only("LeadingKeys", "ada") | {"Action": "dynamodb:Query"},
        allow("dynamodb:*", TABLES + ITEMS_STATE),
    )
    assert not world.call(tenant, "PutItem", {"TableName": ITEMS_STATE, "Item": ROW}).code
