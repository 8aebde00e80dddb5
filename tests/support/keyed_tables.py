"""Tables with KMS keys, through boto3."""

from contextlib import contextmanager

import pytest
from botocore.exceptions import ClientError

from tests.support.waiting import wait_until

INACCESSIBLE = "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
KEY = {"pk": {"S": "one"}}
ITEM = KEY | {"text": {"S": "MARKED-VALUE"}}
STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}}


def under(key):
    return {"SSEType": "KMS", "KMSMasterKeyId": key}


def definition(name, **members):
    return {
        "TableName": name,
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        **members,
    }


def create(client, name, specification, **members):
    """Create a table with `ITEM` in it; return the answer's description."""
    answer = client.create_table(**definition(name, SSESpecification=specification, **members))
    settled(client, name)
    client.put_item(TableName=name, Item=ITEM)
    return answer["TableDescription"]


def settled(client, name, status="ACTIVE", timeout_s=60):
    """Return a table's description once it has this status, and its key is not changing."""

    def described():
        table = client.describe_table(TableName=name)["Table"]
        is_updating = table.get("SSEDescription", {}).get("Status") == "UPDATING"
        return table["TableStatus"] == status and not is_updating and table

    return wait_until(described, timeout_s, f"{name} is {status}", 0.02)


def key_of(client, name):
    return settled(client, name).get("SSEDescription", {}).get("KMSMasterKeyArn")


def item_of(client, name):
    return client.get_item(TableName=name, Key=KEY, ConsistentRead=True).get("Item")


def back_up(client, name):
    arn = client.create_backup(TableName=name, BackupName="backup")["BackupDetails"]["BackupArn"]

    def is_available():
        return (
            client.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"][
                "BackupStatus"
            ]
            == "AVAILABLE"
        )

    wait_until(is_available, 60, "the backup")
    return arn


def keep_history(client, name):
    client.update_continuous_backups(
        TableName=name, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
    )


@contextmanager
def refused(code, text):
    with pytest.raises(ClientError) as raised:
        yield
    error = raised.value.response["Error"]
    assert error["Code"] == code, error
    assert text in error["Message"], error
