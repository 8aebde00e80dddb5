"""What a server writes into its audit trail."""

import json
from base64 import b64encode
from http.client import HTTPConnection

import pytest

from quorate.client import Credentials
from tests.support.enforcing import ROOT_KEY, running_with_root_key
from tests.support.sessions import IAM, allow, assume, failure, new_role, trust
from tests.support.triggers import publish_layer
from tests.support.waiting import wait_until

PRIVATE = "a-private-value"
KEY = {"Id": {"S": "k1"}}
ITEM = KEY | {"note": {"S": PRIVATE}}
VALUES = {"ExpressionAttributeValues": {":v": {"S": PRIVATE}}}
ORDERS = {"TableName": "orders"}
SHOWN = {"tableName": "orders", "key": {"Id": "k1"}}


class Audited:
    def __init__(self, server, file):
        self.server, self.file = server, file
        self.dynamodb = server.client("dynamodb", parameter_validation=False)
        self._seen = 0

    def events(self, *secrets):
        """The events since the last call. None may hold a secret or a private value."""
        marker = self.dynamodb.describe_limits()["ResponseMetadata"]["RequestId"]
        wait_until(
            lambda: marker in self.file.read_text().rpartition("\n")[0], 60, "the event", 0.02
        )
        text = self.file.read_text()[self._seen :]
        self._seen += len(text)
        assert not [each for each in (PRIVATE, ROOT_KEY.secret_key, *secrets) if each in text]
        return [json.loads(line) for line in text.splitlines()[:-1]]


@pytest.fixture(scope="module")
def audited(tmp_path_factory):
    file = tmp_path_factory.mktemp("trail") / "audit.jsonl"
    with running_with_root_key(
        "--audit", f"file:{file}", "--audit-items", "orders,log*:write"
    ) as server:
        running = Audited(server, file)
        for name in ("orders", "logins", "other"):
            running.dynamodb.create_table(
                TableName=name,
                KeySchema=[{"AttributeName": "Id", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "Id", "AttributeType": "S"}],
                ProvisionedThroughput={"ReadCapacityUnits": 5, "WriteCapacityUnits": 5},
                StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
            )
            running.dynamodb.get_waiter("table_exists").wait(
                TableName=name, WaiterConfig={"Delay": 1}
            )
        running.created = running.events()[0]
        yield running


def test_management_calls_have_cloudtrails_shape(audited):
    event = audited.created
    assert (
        event.items()
        >= {
            "eventSource": "dynamodb.amazonaws.com",
            "eventName": "CreateTable",
            "eventType": "AwsApiCall",
            "awsRegion": "us-east-1",
            "sourceIPAddress": "127.0.0.1",
            "readOnly": False,
            "managementEvent": True,
        }.items()
    )
    assert event["userIdentity"]["accessKeyId"] == ROOT_KEY.access_key
    assert event["requestParameters"]["keySchema"] == [{"attributeName": "Id", "keyType": "HASH"}]
    assert event["responseElements"]["tableDescription"]["tableArn"] == event["resources"][0]["ARN"]
    audited.server.client("application-autoscaling").register_scalable_target(
        ServiceNamespace="dynamodb",
        ResourceId="table/orders",
        ScalableDimension="dynamodb:table:ReadCapacityUnits",
        MinCapacity=5,
        MaxCapacity=9,
    )
    (scaled,) = audited.events()
    assert scaled["requestParameters"]["maxCapacity"] == 9
    assert scaled["resources"] == event["resources"]


def test_a_restore_names_its_source_in_whatever_region_and_its_target(audited):
    there = "arn:aws:dynamodb:eu-west-1:000000000000:table/orders"
    backup = f"{there}/backup/01700000000000-abcdef12"
    failure(audited.dynamodb.restore_table_from_backup, BackupArn=backup, TargetTableName="copy")
    (event,) = audited.events()
    assert event["requestParameters"] == {"backupArn": backup, "targetTableName": "copy"}
    assert [each["ARN"] for each in event["resources"]] == [
        there,
        "arn:aws:dynamodb:us-east-1:000000000000:table/copy",
    ]


def test_a_session_can_be_traced_to_its_user_without_any_secret(audited):
    server = audited.server
    user = server.new_user("ann")
    session = assume(server, user, new_role(server, "app", trust(f"{IAM}:user/ann")))
    denial = failure(server.client("dynamodb", session).put_item, TableName="other", Item=ITEM)
    _, key, _, assumed, refused = audited.events(user.secret_key, session.secret_key, session.token)
    assert key["responseElements"]["accessKey"]["accessKeyId"] == user.access_key
    assert assumed["userIdentity"]["userName"] == "ann"
    assert (
        assumed["responseElements"]["credentials"]["accessKeyId"]
        == refused["userIdentity"]["accessKeyId"]
    )
    assert refused["userIdentity"]["sessionContext"]["sessionIssuer"]["userName"] == "app"
    assert denial == f"{refused['errorCode']}Exception: {refused['errorMessage']}"
    assert refused["requestParameters"] == {"tableName": "other"}


def test_failed_authentication_shows_nothing_that_was_meant_as_proof(audited):
    server = audited.server
    for key in (
        Credentials(ROOT_KEY.access_key, "wrong"),
        Credentials(ROOT_KEY.secret_key, "swapped"),
    ):
        failure(server.client("dynamodb", key).get_item, TableName="other", Key=KEY)
    connection = HTTPConnection(server.http.removeprefix("http://"))
    headers = {
        "Content-Type": "application/x-amz-json-1.0",
        "X-Amz-Target": "DynamoDB_20120810.ListTables",
    }
    connection.request("POST", "/", "{}", headers | {"Authorization": f"aws4-x {PRIVATE}"})
    assert connection.getresponse().status == 400
    connection.close()
    exchange = server.client("sts").assume_role_with_web_identity
    for more in ({}, {"ProviderId": "provider"}):
        failure(
            exchange,
            RoleArn=f"{IAM}:role/app",
            RoleSessionName="pod",
            WebIdentityToken=PRIVATE,
            **more,
        )
    events = audited.events()
    assert events[0]["userIdentity"] == {"type": "Unknown", "accessKeyId": ROOT_KEY.access_key}
    assert [event["errorCode"] for event in events] == [
        "InvalidSignatureException",
        "UnrecognizedClientException",
        "IncompleteSignatureException",
        "InvalidIdentityToken",
        "ValidationError",
    ]


def test_item_calls_show_the_key_alone(audited):
    client = audited.dynamodb
    client.put_item(**ORDERS, Item=ITEM)
    client.put_item(**ORDERS, Item=ITEM | {f"a{n}": {"N": "1"} for n in range(6000)})
    client.get_item(**ORDERS, Key=KEY)
    client.update_item(**ORDERS, Key=KEY, UpdateExpression="SET note = :v", **VALUES)
    values = {":k": KEY["Id"], ":v": ITEM["note"]}
    client.query(
        **ORDERS,
        KeyConditionExpression="Id = :k",
        FilterExpression="note = :v",
        ExpressionAttributeValues=values,
    )
    assert PRIVATE in failure(client.put_item, **ORDERS, Item=KEY | {"n": {"SS": [PRIVATE] * 2}})
    failure(client.delete_item, **ORDERS, Key=ITEM)
    assert [event["requestParameters"] for event in audited.events()] == [SHOWN] * 7
    client.scan(**ORDERS, FilterExpression="note = :v", **VALUES)
    failure(client.get_item, **ORDERS, Key={"Id": {"M": ITEM}})
    failure(client.query, **ORDERS, IndexName="notes", KeyConditionExpression="Id = :v", **VALUES)
    failure(client.query, **ORDERS, KeyConditionExpression="(((", **VALUES)
    assert [event["eventCategory"] for event in audited.events()] == ["Data"] * 4


def test_only_selected_tables_are_recorded_under_any_of_their_names(audited):
    arn = audited.created["resources"][0]["ARN"]
    for table in ("other", "logins", arn):
        audited.dynamodb.put_item(TableName=table, Item=ITEM)
        audited.dynamodb.get_item(TableName=table, Key=KEY)
    found = [
        (each["readOnly"], each["requestParameters"]["tableName"]) for each in audited.events()
    ]
    assert found == [(False, "logins"), (False, arn), (True, arn)]


def test_batches_and_transactions(audited):
    client, put = audited.dynamodb, [{"PutRequest": {"Item": ITEM}}]
    client.batch_write_item(RequestItems={"orders": put, "other": put})
    client.batch_get_item(RequestItems={"orders": {"Keys": [KEY]}})
    client.transact_get_items(TransactItems=[{"Get": ORDERS | {"Key": KEY}}])
    client.transact_write_items(TransactItems=[{"Put": ORDERS | {"Item": ITEM}}])
    assert [event["requestParameters"]["requestItems"] for event in audited.events()] == [
        [SHOWN | {"operation": "Put"}, {"tableName": "other", "operation": "Put"}],
        [{"tableName": "orders", "keys": [SHOWN["key"]]}],
        [SHOWN | {"operation": "Get"}],
        [SHOWN | {"operation": "Put"}],
    ]


def test_statements_show_no_literal_but_the_key(audited):
    client = audited.dynamodb
    reader = audited.server.new_user("reader", allow("dynamodb:PartiQLSelect"))
    client.delete_item(**ORDERS, Key=KEY)
    audited.events()
    update = [
        {
            "Statement": f"UPDATE orders SET note = '{PRIVATE}' WHERE Id = ?",
            "Parameters": [KEY["Id"]],
        }
    ]
    client.execute_statement(
        Statement=f"INSERT INTO orders VALUE {{'Id': 'k1', 'note': '{PRIVATE}'}}"
    )
    client.execute_statement(
        Statement=f"SELECT * FROM orders WHERE Id IN ['k1', 'k2'] AND note = '{PRIVATE}'"
    )
    client.execute_transaction(TransactStatements=update)
    audited.server.client("dynamodb", reader).batch_execute_statement(Statements=update)
    failure(client.execute_statement, Statement=f"SELECT '{PRIVATE}' FROM")
    events = audited.events()
    assert [event["requestParameters"] for event in events] == [
        SHOWN | {"operation": "Insert"},
        {"tableName": "orders", "operation": "Select", "keys": [{"Id": "k1"}, {"Id": "k2"}]},
        {"requestItems": [SHOWN | {"operation": "Update"}]},
        {"requestItems": [SHOWN | {"operation": "Update", "errorCode": "AccessDenied"}]},
    ]
    assert events[-1]["additionalEventData"]["refused"] == "partly"


def test_reading_a_stream(audited):
    streams = audited.server.client("dynamodbstreams")
    arn = streams.list_streams(**ORDERS)["Streams"][0]["StreamArn"]
    shard = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]["ShardId"]
    found = streams.get_shard_iterator(
        StreamArn=arn, ShardId=shard, ShardIteratorType="TRIM_HORIZON"
    )
    streams.get_records(ShardIterator=found["ShardIterator"])
    assert [event["resources"] for event in audited.events()] == [audited.created["resources"]] * 4


def test_calls_of_kms_name_their_key_and_no_plaintext(audited):
    kms = audited.server.client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    kms.decrypt(CiphertextBlob=kms.encrypt(KeyId=key, Plaintext=PRIVATE)["CiphertextBlob"])
    data_key = kms.generate_data_key(KeyId=key, NumberOfBytes=33)["Plaintext"]
    secrets = [b64encode(each).decode() for each in (PRIVATE.encode(), data_key)]
    events = audited.events(*secrets)[-4:]
    assert [each["eventName"] for each in events] == [
        "CreateKey",
        "Encrypt",
        "Decrypt",
        "GenerateDataKey",
    ]
    assert {each["requestParameters"]["keyArn"] for each in events} == {key}


def test_the_code_of_a_layer_is_not_recorded(audited):
    publish_layer(audited.server.client("lambda"), {"python/settings.py": PRIVATE})
    assert audited.events()[-1]["requestParameters"] == {"layerName": "layer"}
