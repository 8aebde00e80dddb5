"""Requests on the items of strong tables, through boto3 and the DAX client."""

from contextlib import closing

import boto3
import pytest

from quorate.testing import local
from tests.conformance.tables import create_request
from tests.local.database import on_loop
from tests.local.strong_tables import in_process
from tests.support import vectors
from tests.support.dax import create_cluster, dax_client, first_of_free_ports
from tests.support.strong_tables import HERE, REGIONS_FLAG, THERE, THIRD, make_strong
from tests.support.waiting import wait_until

THINGS = {"TableName": "things"}


def item(pk, sk="1", **texts):
    return {name: {"S": value} for name, value in {"pk": pk, "sk": sk, **texts}.items()}


def index(name, *keys):
    schema = [
        {"AttributeName": key, "KeyType": role}
        for key, role in zip(keys, ("HASH", "RANGE"), strict=False)
    ]
    return {"IndexName": name, "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}


def test_indexes_and_statements_show_what_another_region_wrote(strong, clients):
    strong(
        AttributeDefinitions=[{"AttributeName": "tag", "AttributeType": "S"}],
        LocalSecondaryIndexes=[index("local", "pk", "tag")],
        GlobalSecondaryIndexes=[index("global", "tag")],
        VectorIndexes=[vectors.index()],
    )
    items = [item("a", "1", tag="z"), item("a", "2", tag="y") | vectors.item("a", [3, 4])]
    for each in items:
        clients[THERE].put_item(**THINGS, Item=each)

    def query(region, name, key, value, **more):
        return clients[region].query(
            **THINGS,
            IndexName=name,
            KeyConditionExpression=f"{key} = :value",
            ExpressionAttributeValues={":value": {"S": value}},
            **more,
        )["Items"]

    def nearest(region):
        return vectors.scores(clients[region].search_vectors(**vectors.search([0, 0], **THINGS)))

    assert query(THIRD, "local", "pk", "a", ConsistentRead=True) == items[::-1]
    assert (query(THERE, "global", "tag", "z"), nearest(THERE)) == (items[:1], [("a", 5)])
    wait_until(lambda: query(HERE, "global", "tag", "z") and nearest(HERE), 30, "the indexes")
    clients[HERE].execute_statement(Statement="DELETE FROM things WHERE pk = 'a' AND sk = '2'")
    found = clients[THIRD].execute_statement(Statement="SELECT * FROM things", ConsistentRead=True)
    assert found["Items"] == items[:1]


def test_transactions_span_strong_tables_and_batches_span_both_kinds(db, strong, clients):
    names = strong("first"), strong("second", source=THERE)
    db.create_table(TableName="regional")

    def puts(*names):
        return [{"Put": {"TableName": name, "Item": item("a", of=name)}} for name in names]

    once = [
        {"Put": each["Put"] | {"ConditionExpression": "attribute_not_exists(pk)"}}
        for each in puts(*names)
    ]
    for region in (HERE, THIRD):  # the token is known in every region
        clients[region].transact_write_items(TransactItems=once, ClientRequestToken="token")
    gets = [{"Get": {"TableName": name, "Key": item("a")}} for name in names]
    found = clients[THERE].transact_get_items(TransactItems=gets)["Responses"]
    assert found == [{"Item": item("a", of=name)} for name in names]
    with pytest.raises(clients[HERE].exceptions.ClientError, match="cannot mix"):
        clients[HERE].transact_write_items(TransactItems=puts("first", "regional"))

    items = {name: item("b", of=name) for name in (*names, "regional")}
    writes = {name: [{"PutRequest": {"Item": each}}] for name, each in items.items()}
    assert clients[HERE].batch_write_item(RequestItems=writes)["UnprocessedItems"] == {}
    keys = {name: {"Keys": [item("b")]} for name in items}
    found = clients[HERE].batch_get_item(RequestItems=keys)["Responses"]
    assert found == {name: [each] for name, each in items.items()}


def test_segments_of_a_scan_that_began_before_the_conversion_return_each_item_once(db, clients):
    db.create_table(**THINGS)
    items = [item(f"{number:02}") for number in range(24)]
    puts = [{"PutRequest": {"Item": each}} for each in items]
    clients[HERE].batch_write_item(RequestItems={"things": puts})
    scans = [{**THINGS, "Segment": each, "TotalSegments": 2} for each in range(2)]
    pages = [clients[HERE].scan(**scan, Limit=3) for scan in scans]
    make_strong(clients, "things")
    pages += [
        clients[THERE].scan(**scan, ExclusiveStartKey=page["LastEvaluatedKey"])
        for scan, page in zip(scans, pages, strict=True)
    ]
    assert sorted((each for page in pages for each in page["Items"]), key=str) == items


def test_dax_caches_a_strong_table_and_passes_strong_reads_through():
    key = {"pk": {"S": "a"}}
    with (
        local(REGIONS_FLAG, f"--dax-ports={first_of_free_ports(3)}") as db,
        closing(boto3.client("dax", **db.client_options)) as control,
        closing(dax_client(create_cluster(control))) as dax,
    ):
        clients = {name: region.client() for name, region in db.regions.items()}
        for name in ("things", "others"):
            db.create_table(**create_request(name, "S"))
        make_strong(clients, "things")

        def value(name, **more):
            return dax.get_item(TableName=name, Key=key, **more)["Item"]["v"]["S"]

        for name in ("things", "others"):
            dax.put_item(TableName=name, Item=key | {"v": {"S": name}})
        clients[THERE].put_item(**THINGS, Item=key | {"v": {"S": "from there"}})
        assert (value("things"), value("others")) == ("things", "others")
        assert value("things", ConsistentRead=True) == "from there"
        for client in clients.values():
            client.close()


@on_loop
async def test_each_region_counts_its_own_requests_and_hot_keys():
    async with in_process.three_regions() as db:
        await db.call("CreateTable", THERE, **create_request("earlier", "S"))  # so that ids differ
        await db.create()
        await in_process.make_strong(db)
        await db.on_table("UpdateContributorInsights", THERE, ContributorInsightsAction="ENABLE")
        await db.put("a", THERE)
        usages = [db.router(each).services.tables.get("items").usage for each in (HERE, THERE)]
        assert [each.is_watched for each in usages] == [False, True]
        assert [each.writes.used > 0 for each in usages] == [False, True]
