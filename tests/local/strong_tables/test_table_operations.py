"""Operations on a strong table itself: what its regions share, what each has for itself, and how it ends."""

from functools import partial

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.support.strong_tables import ACTIVE_S, HERE, REGIONS, THERE, THIRD, make_strong
from tests.support.waiting import wait_until

TABLE = {"TableName": "things"}
KEY = {"pk": {"S": "a"}, "sk": {"S": "a"}}
INDEX = {
    "IndexName": "byg",
    "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
G = {"AttributeDefinitions": [{"AttributeName": "g", "AttributeType": "S"}]}


def described(client):
    return client.describe_table(**TABLE)["Table"]


def units(read, write):
    return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": write}}


def units_in(client):
    found = described(client)["ProvisionedThroughput"]
    return found["ReadCapacityUnits"], found["WriteCapacityUnits"]


def settle(client):
    def is_settled():
        table = described(client)
        indexes = table.get("GlobalSecondaryIndexes", []) + table.get("VectorIndexes", [])
        return {table["TableStatus"], *(each["IndexStatus"] for each in indexes)} == {"ACTIVE"}

    wait_until(is_settled, ACTIVE_S, "the table and its indexes are active")


def deletions(*regions):
    return [{"Delete": {"RegionName": region}} for region in regions]


def test_an_index_is_made_in_one_region_and_deleted_in_another(strong, clients):
    strong()
    clients[HERE].put_item(**TABLE, Item=KEY | {"g": {"S": "x"}})
    answer = clients[THERE].update_table(
        **TABLE, **G, GlobalSecondaryIndexUpdates=[{"Create": INDEX}]
    )
    table = answer["TableDescription"]
    assert (table["TableStatus"], table["TableId"]) == (
        "UPDATING",
        described(clients[THERE])["TableId"],
    )
    assert THERE in table["GlobalSecondaryIndexes"][0]["IndexArn"]

    def has_sizes(client):
        table = described(client)
        return table["ItemCount"] == table["GlobalSecondaryIndexes"][0]["ItemCount"] == 1

    for client in clients.values():
        settle(client)
        wait_until(partial(has_sizes, client), ACTIVE_S, "the stretch cluster's sizes are shown")
        assert client.scan(**TABLE, IndexName="byg")["Count"] == 1
    clients[THIRD].update_table(
        **TABLE, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "byg"}}]
    )
    settle(clients[HERE])
    assert "GlobalSecondaryIndexes" not in described(clients[HERE])


def test_a_vector_index_is_shared(strong, clients):
    strong()
    index = {
        "IndexName": "near",
        "VectorAttribute": {"AttributeName": "v"},
        "Dimensions": 2,
        "DistanceFunction": "EUCLIDEAN",
        "Projection": {"ProjectionType": "KEYS_ONLY"},
    }
    clients[THERE].update_table(**TABLE, VectorIndexUpdates=[{"Create": index}])
    settle(clients[HERE])
    assert [each["IndexName"] for each in described(clients[HERE])["VectorIndexes"]] == ["near"]


def test_another_region_shows_a_shared_setting_as_soon_as_it_is_answered(strong, clients):
    strong()
    here, there, third = (clients[region] for region in REGIONS)
    here.update_table(**TABLE, BillingMode="PROVISIONED", **units(5, 6))
    assert units_in(there) == (5, 6)
    answer = there.update_table(**TABLE, **units(7, 8))["TableDescription"]
    assert (answer["TableStatus"], answer["ProvisionedThroughput"]["ReadCapacityUnits"]) == (
        "UPDATING",
        5,
    )
    assert units_in(third) == (7, 8)
    third.update_table(**TABLE, TableClass="STANDARD_INFREQUENT_ACCESS")
    assert described(here)["TableClassSummary"]["TableClass"] == "STANDARD_INFREQUENT_ACCESS"
    here.update_table(
        **TABLE, BillingMode="PAY_PER_REQUEST", OnDemandThroughput={"MaxReadRequestUnits": 9}
    )
    assert described(there)["OnDemandThroughput"] == {"MaxReadRequestUnits": 9}
    there.update_time_to_live(
        **TABLE, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}
    )
    assert third.describe_time_to_live(**TABLE)["TimeToLiveDescription"]["AttributeName"] == "t"


def test_each_region_scales_by_itself_until_a_client_sets_the_throughput(db, strong, clients):
    strong(**units(5, 5))
    boto3.client(
        "application-autoscaling", **db.regions[THERE].client_options
    ).register_scalable_target(
        ServiceNamespace="dynamodb",
        ResourceId="table/things",
        ScalableDimension="dynamodb:table:ReadCapacityUnits",
        MinCapacity=20,
        MaxCapacity=50,
    )
    wait_until(lambda: units_in(clients[THERE]) == (20, 5), ACTIVE_S, "it is scaled")
    clients[THERE].update_table(**TABLE, TableClass="STANDARD_INFREQUENT_ACCESS")
    assert [units_in(clients[region]) for region in REGIONS] == [(5, 5), (20, 5), (5, 5)]
    with pytest.raises(ClientError, match="will not change"):
        clients[THERE].update_table(**TABLE, **units(20, 5))
    clients[HERE].update_table(**TABLE, **units(30, 6))
    assert [units_in(clients[region]) for region in REGIONS] == [(30, 6)] * 3


def test_tags_and_insights_belong_to_one_replica(strong, clients):
    strong(Tags=[{"Key": "of", "Value": "home"}])
    arns = {region: described(clients[region])["TableArn"] for region in REGIONS}
    clients[THERE].tag_resource(ResourceArn=arns[THERE], Tags=[{"Key": "of", "Value": "there"}])
    clients[THERE].update_contributor_insights(**TABLE, ContributorInsightsAction="ENABLE")
    tags = [clients[each].list_tags_of_resource(ResourceArn=arns[each])["Tags"] for each in REGIONS]
    assert [[tag["Value"] for tag in each] for each in tags] == [["home"], ["there"], []]
    insights = [clients[each].describe_contributor_insights(**TABLE) for each in REGIONS]
    assert [each["ContributorInsightsStatus"] for each in insights] == [
        "DISABLED",
        "ENABLED",
        "DISABLED",
    ]


def test_the_name_stays_free_in_the_region_of_the_witness(db, clients):
    db.create_table(**TABLE)
    db.regions[THIRD].create_table(**TABLE)
    clients[THIRD].put_item(**TABLE, Item=KEY)
    make_strong(clients, "things", witness=True)
    assert "Item" not in clients[HERE].get_item(**TABLE, Key=KEY, ConsistentRead=True)
    clients[THERE].update_table(
        **TABLE, ReplicaUpdates=deletions(HERE), GlobalTableWitnessUpdates=deletions(THIRD)
    )
    settle(clients[THERE])
    assert "MultiRegionConsistency" not in described(clients[THERE]) | described(clients[THIRD])
    assert clients[THIRD].get_item(**TABLE, Key=KEY, ConsistentRead=True)["Item"] == KEY


def test_a_protected_replica_keeps_the_table_strong(strong, clients):
    strong()
    for region in (HERE, THIRD):
        clients[region].update_table(**TABLE, DeletionProtectionEnabled=True)
    with pytest.raises(ClientError, match=f"in region {THIRD} because it has deletion protection"):
        clients[HERE].update_table(**TABLE, ReplicaUpdates=deletions(THERE, THIRD))
    clients[THIRD].update_table(**TABLE, DeletionProtectionEnabled=False)
    clients[HERE].update_table(**TABLE, ReplicaUpdates=deletions(THERE, THIRD))
    settle(clients[HERE])
    assert described(clients[HERE])["DeletionProtectionEnabled"]
    make_strong(clients, "things")
