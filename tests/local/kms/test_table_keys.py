"""`SSESpecification`, and what the state of a KMS key does to its tables."""

import json

import pytest

from tests.support.keyed_tables import (
    INACCESSIBLE,
    ITEM,
    KEY,
    STREAM,
    back_up,
    create,
    definition,
    item_of,
    keep_history,
    key_of,
    refused,
    settled,
    under,
)
from tests.support.waiting import wait_until

INVALID = "ValidationException"
DISABLED = (
    "KMS key disabled error: com.amazonaws.services.kms.model.DisabledException: arn:aws:kms:"
)
TABLE = {"TableName": "orders"}


@pytest.fixture
def client(db):
    return db.client(retries=0)


def managed(kms):
    return kms.describe_key(KeyId="alias/aws/dynamodb")["KeyMetadata"]


def test_the_three_kinds_of_key_are_described_as_aws_does(client, kms, key):
    kms.create_alias(AliasName="alias/shop", TargetKeyId=key)
    alias_arn = key.partition("key/")[0] + "alias/shop"
    cases = [({}, None), ({"Enabled": False}, None)]
    cases += [(each, managed(kms)["Arn"]) for each in ({"Enabled": True}, {"SSEType": "KMS"})]
    cases += [(under(each), key) for each in (key, key.rpartition("/")[2], "alias/shop", alias_arn)]
    for number, (specification, arn) in enumerate(cases):
        name, expected = (
            f"table{number}",
            arn and {"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": arn},
        )
        assert create(client, name, specification).get("SSEDescription") == expected
        assert settled(client, name).get("SSEDescription") == expected
        assert item_of(client, name) == ITEM


def test_clients_can_only_look_at_the_managed_key(kms):
    key = managed(kms)
    assert key["KeyManager"] == "AWS"
    for call in (
        kms.disable_key,
        kms.schedule_key_deletion,
        lambda **named: kms.encrypt(Plaintext=b"x", **named),
    ):
        with refused("AccessDeniedException", "AWS managed key"):
            call(KeyId=key["Arn"])
    with refused("AccessDeniedException", "AWS managed key"):
        kms.delete_alias(AliasName="alias/aws/dynamodb")


def test_a_key_that_cannot_be_used_leaves_no_table_and_changes_none(client, kms, key):
    create(client, "orders", under(key))
    off, doomed = (kms.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    kms.disable_key(KeyId=off)
    kms.schedule_key_deletion(KeyId=doomed)
    for reference, text in {
        off: DISABLED,
        doomed: f"KMSInvalidStateException: {doomed} is pending deletion.",
        key[:-12] + "0" * 12: "does not exist",
        "alias/none": "alias/none is not found.",
        key.replace("us-east-1", "eu-west-1"): "Invalid arn eu-west-1",
        key.replace(":000000000000:", ":111111111111:"): "does not exist",
        "vault/orders": "Invalid keyId",
        "arn:what": "Invalid arn",
    }.items():
        with refused(INVALID, text):
            client.create_table(**definition("other", SSESpecification=under(reference)))
        with refused(INVALID, text):
            client.update_table(**TABLE, SSESpecification=under(reference))
    assert (client.list_tables()["TableNames"], key_of(client, "orders")) == (["orders"], key)


def test_a_table_changes_between_all_kinds_of_key_and_needs_no_earlier_one(client, kms, key):
    create(client, "orders", {})
    backup, other = back_up(client, "orders"), kms.create_key()["KeyMetadata"]["Arn"]
    for specification, arn in (
        (under(key), key),
        (under(other), other),
        ({"Enabled": True}, managed(kms)["Arn"]),
    ):
        answer = client.update_table(**TABLE, SSESpecification=specification)["TableDescription"]
        assert (answer["TableStatus"], answer["SSEDescription"]["Status"]) == ("ACTIVE", "UPDATING")
        assert key_of(client, "orders") == arn
        with refused(INVALID, "already encrypted with given KMSMasterKeyId"):
            client.update_table(**TABLE, SSESpecification=under(arn))
    for each in (key, other):
        kms.disable_key(KeyId=each)
    client.update_table(**TABLE, SSESpecification={"Enabled": False})
    assert "SSEDescription" not in settled(client, "orders")
    assert item_of(client, "orders") == ITEM
    client.delete_table(**TABLE)
    client.restore_table_from_backup(TargetTableName="copy", BackupArn=backup)
    assert (key_of(client, "copy"), item_of(client, "copy")) == (None, ITEM)


def test_a_disabled_key_stops_its_table_until_it_is_back(db, client, kms, key):
    table = create(client, "orders", under(key), **STREAM)
    create(client, "other", {})
    keep_history(client, "orders")
    backup, streams = back_up(client, "orders"), db.streams_client(retries=0)
    stream = {"StreamArn": table["LatestStreamArn"]}
    (shard,) = streams.describe_stream(**stream)["StreamDescription"]["Shards"]
    place = streams.get_shard_iterator(
        **stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
    )
    kms.disable_key(KeyId=key)
    assert (
        "InaccessibleEncryptionDateTime"
        in settled(client, "orders", INACCESSIBLE)["SSEDescription"]
    )
    select = {"Statement": "SELECT * FROM orders WHERE pk = 'one'"}
    for call, members in (
        (client.get_item, TABLE | {"Key": KEY}),
        (client.put_item, TABLE | {"Item": ITEM}),
        (client.scan, TABLE),
        (
            client.batch_get_item,
            {"RequestItems": {name: {"Keys": [KEY]} for name in ("other", "orders")}},
        ),
        (client.batch_write_item, {"RequestItems": {"orders": [{"PutRequest": {"Item": ITEM}}]}}),
        (client.transact_write_items, {"TransactItems": [{"Put": TABLE | {"Item": ITEM}}]}),
        (client.execute_statement, select),
        (client.execute_transaction, {"TransactStatements": [select]}),
        (streams.get_records, {"ShardIterator": place["ShardIterator"]}),
        (client.create_backup, TABLE | {"BackupName": "late"}),
        (
            client.export_table_to_point_in_time,
            {"TableArn": table["TableArn"], "S3Bucket": "bucket"},
        ),
        (
            client.restore_table_from_backup,
            {"TargetTableName": "copy", "BackupArn": backup, "SSESpecificationOverride": {}},
        ),
        (client.update_table, TABLE | {"SSESpecification": {"Enabled": False}}),
        (
            client.update_time_to_live,
            TABLE | {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "t"}},
        ),
        (client.update_contributor_insights, TABLE | {"ContributorInsightsAction": "ENABLE"}),
    ):
        with refused(INVALID, DISABLED):
            call(**members)
    assert (
        DISABLED
        in client.batch_execute_statement(Statements=[select])["Responses"][0]["Error"]["Message"]
    )
    client.tag_resource(ResourceArn=table["TableArn"], Tags=[{"Key": "a", "Value": "b"}])
    assert item_of(client, "other") == ITEM
    db.clock.advance(days=8)
    kms.enable_key(KeyId=key)
    assert "InaccessibleEncryptionDateTime" not in settled(client, "orders")["SSEDescription"]
    assert item_of(client, "orders") == ITEM


def test_a_table_whose_key_is_deleted_is_inaccessible_but_can_be_deleted(db, client, kms, key):
    create(client, "orders", under(key))
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    db.clock.advance(days=8)
    settled(client, "orders", INACCESSIBLE)
    with refused(INVALID, "does not exist"):
        item_of(client, "orders")
    client.delete_table(**TABLE)
    assert not client.list_tables()["TableNames"]


def test_the_last_backup_of_a_locked_table_opens_when_its_key_is_back(client, kms, key):
    create(client, "orders", under(key))
    keep_history(client, "orders")
    back_up(client, "orders")
    kms.disable_key(KeyId=key)
    settled(client, "orders", INACCESSIBLE)
    client.delete_table(**TABLE)
    wait_until(lambda: not client.list_tables()["TableNames"], 20, "the table is gone")
    (last,) = client.list_backups(BackupType="SYSTEM")["BackupSummaries"]
    restore = {"TargetTableName": "copy", "BackupArn": last["BackupArn"]}
    with refused(INVALID, DISABLED):
        client.restore_table_from_backup(**restore)
    client.restore_table_from_backup(**restore, SSESpecificationOverride={"Enabled": False})
    wait_until(lambda: not client.list_tables()["TableNames"], 20, "the restore fails")
    kms.enable_key(KeyId=key)
    client.restore_table_from_backup(**restore)
    assert (key_of(client, "copy"), item_of(client, "copy")) == (key, ITEM)


def test_restores_and_imports_take_a_key(client, kms, key):
    table, other = create(client, "orders", under(key)), kms.create_key()["KeyMetadata"]["Arn"]
    keep_history(client, "orders")
    described = client.describe_backup(BackupArn=back_up(client, "orders"))["BackupDescription"]
    assert described["SourceTableFeatureDetails"]["SSEDescription"]["KMSMasterKeyArn"] == key
    client.restore_table_to_point_in_time(
        SourceTableName="orders",
        TargetTableName="restored",
        UseLatestRestorableTime=True,
        SSESpecificationOverride=under(other),
    )
    export = client.export_table_to_point_in_time(TableArn=table["TableArn"], S3Bucket="bucket")[
        "ExportDescription"
    ]
    wait_until(
        lambda: client.list_exports()["ExportSummaries"][0]["ExportStatus"] == "COMPLETED",
        20,
        "the export",
    )
    client.import_table(
        S3BucketSource={
            "S3Bucket": "bucket",
            "S3KeyPrefix": f"AWSDynamoDB/{export['ExportArn'].rpartition('/')[2]}/data/",
        },
        InputFormat="DYNAMODB_JSON",
        InputCompressionType="GZIP",
        TableCreationParameters=definition("imported", SSESpecification=under(other)),
    )
    for name in ("restored", "imported"):
        assert (key_of(client, name), item_of(client, name)) == (other, ITEM)


def test_a_customer_key_needs_permissions_and_the_managed_key_none(db, kms, key):
    def policy(*more):
        return {
            "Version": "2012-10-17",
            "Statement": [{"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}, *more],
        }

    stranger = db.create_user("stranger", policy()).client(retries=0)
    create(stranger, "managed", {"Enabled": True})
    with refused("AccessDeniedException", "KMS key access denied error"):
        create(stranger, "orders", under(key))
    through_us = {"StringEquals": {"kms:ViaService": "dynamodb.us-east-1.amazonaws.com"}}
    allowed = {"Effect": "Allow", "Action": "kms:*", "Resource": key, "Condition": through_us}
    owner = db.create_user("owner", policy(allowed)).client(retries=0)
    create(owner, "orders", under(key))
    document = json.loads(kms.get_key_policy(KeyId=key)["Policy"])
    document["Statement"].append(
        {"Effect": "Deny", "Principal": "*", "Action": "kms:CreateGrant", "Resource": "*"}
    )
    kms.put_key_policy(KeyId=key, Policy=json.dumps(document))
    with refused("AccessDeniedException", "kms:CreateGrant"):
        owner.update_table(TableName="managed", SSESpecification=under(key))
