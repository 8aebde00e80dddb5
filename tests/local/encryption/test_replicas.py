"""The KMS keys of a global table's replicas."""

import pytest

from quorate.testing import local
from tests.support.keyed_tables import (
    INACCESSIBLE,
    ITEM,
    KEY,
    back_up,
    create,
    item_of,
    key_of,
    refused,
    settled,
    under,
)
from tests.support.waiting import wait_until

THERE = "eu-west-1"


@pytest.fixture(scope="module")
def regions():
    with local(f"--regions=us-east-1,{THERE}") as db:
        yield db, db.regions[THERE]


def change_replica(client, name, kind, **members):
    client.update_table(TableName=name, ReplicaUpdates=[{kind: {"RegionName": THERE, **members}}])
    return settled(client, name)["Replicas"][0]


def new_key(region):
    return region.kms_client().create_key()["KeyMetadata"]["Arn"]


def test_a_replica_gets_the_managed_key_of_its_region(regions):
    here, there = (each.client() for each in regions)
    create(here, "managed", {"Enabled": True})
    assert "KMSMasterKeyId" not in change_replica(here, "managed", "Create")
    assert (
        key_of(there, "managed")
        == regions[1].kms_client().describe_key(KeyId="alias/aws/dynamodb")["KeyMetadata"]["Arn"]
    )
    assert item_of(there, "managed") == ITEM


def test_each_replica_has_a_key_of_its_region_and_catches_up_when_that_is_back(regions):
    here, there = (each.client() for each in regions)
    own, first, second = map(new_key, (regions[0], regions[1], regions[1]))
    create(here, "orders", under(own))
    with refused("ValidationException", "KMSMasterKeyId must be specified for each replica"):
        change_replica(here, "orders", "Create")
    with refused("ValidationException", "Invalid arn us-east-1"):
        change_replica(here, "orders", "Create", KMSMasterKeyId=own)
    assert "orders" not in there.list_tables()["TableNames"]
    assert (
        change_replica(here, "orders", "Create", KMSMasterKeyId=first)["KMSMasterKeyId"]
        == key_of(there, "orders")
        == first
    )
    assert settled(there, "orders")["Replicas"][0]["KMSMasterKeyId"] == own
    change_replica(here, "orders", "Update", KMSMasterKeyId=second)
    assert (key_of(here, "orders"), key_of(there, "orders")) == (own, second)
    there.update_table(TableName="orders", SSESpecification=under(first))
    assert (
        settled(here, "orders")["Replicas"][0]["KMSMasterKeyId"] == key_of(there, "orders") == first
    )

    regions[1].kms_client().disable_key(KeyId=first)
    settled(there, "orders", INACCESSIBLE)
    here.put_item(TableName="orders", Item=KEY)
    regions[0].kms_client().disable_key(KeyId=own)
    settled(here, "orders", INACCESSIBLE)
    regions[0].clock.advance(seconds=1)
    for region, key in zip(regions, (own, first), strict=True):
        region.kms_client().enable_key(KeyId=key)
    settled(there, "orders")
    wait_until(lambda: item_of(there, "orders") == KEY, 20, "the write arrives")


def test_a_backup_is_restored_in_another_region_under_a_key_of_that_one(regions):
    here, there = (each.client() for each in regions)
    own, other = map(new_key, regions)
    create(here, "source", under(own))
    there.restore_table_from_backup(
        TargetTableName="copy",
        BackupArn=back_up(here, "source"),
        SSESpecificationOverride=under(other),
    )
    assert (key_of(there, "copy"), item_of(there, "copy")) == (other, ITEM)
