"""Contributor Insights: switching them, their rules, and the keys that they count."""

import re

import pytest

from catalog.insight_rows import InsightRow
from tests.conformance.tables import create_request
from tests.local.database import HERE, Refused, on_loop, started
from tests.local.history.test_known_traffic import contributors

ON, OFF = ({"ContributorInsightsAction": action} for action in ("ENABLE", "DISABLE"))
ODD = "日本\0<b>"
DEFINITION = {
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ],
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": kind}
        for name, kind in (("pk", "S"), ("sk", "N"), ("g", "B"))
    ],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "byg",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


def key(name, number):
    return {"pk": {"S": name}, "sk": {"N": str(number)}}


@on_loop
async def test_they_are_switched_described_and_listed():
    async with started() as db:
        await db.create(**DEFINITION)
        never = {"TableName": "items", "ContributorInsightsStatus": "DISABLED"}
        assert await db.on_table("DescribeContributorInsights") == never
        assert await db.on_table("UpdateContributorInsights", **OFF) == never
        for status in ("ENABLING", "ENABLED"):
            answer = await db.on_table("UpdateContributorInsights", **ON)
            assert answer["ContributorInsightsStatus"] == status
        rules = (await db.on_table("DescribeContributorInsights"))["ContributorInsightsRuleList"]
        pattern = r"DynamoDBContributorInsights-(...)-items-\d{13}"
        assert [re.fullmatch(pattern, rule)[1] for rule in rules] == ["PKC", "SKC", "PKT", "SKT"]
        await db.on_table(
            "UpdateContributorInsights", **ON, ContributorInsightsMode="THROTTLED_KEYS"
        )
        described = await db.on_table("DescribeContributorInsights")
        assert described["ContributorInsightsRuleList"] == rules[2:]
        await db.on_table("UpdateContributorInsights", **ON, IndexName="byg")
        first = await db.call("ListContributorInsights", MaxResults=1)
        second = await db.on_table("ListContributorInsights", NextToken=first["NextToken"])
        listed = first["ContributorInsightsSummaries"] + second["ContributorInsightsSummaries"]
        assert [each.get("IndexName") for each in listed] == [None, "byg"]
        await db.on_table("UpdateContributorInsights", **OFF)
        described = await db.on_table("DescribeContributorInsights")
        assert described["ContributorInsightsMode"] == "THROTTLED_KEYS"
        assert "ContributorInsightsRuleList" not in described
        with pytest.raises(Refused, match="Index: ghost not found for table: items"):
            await db.on_table("DescribeContributorInsights", IndexName="ghost")
        with pytest.raises(Refused, match="Table: ghost not found"):
            await db.call("UpdateContributorInsights", TableName="ghost", **ON)
        await db.on_table("DeleteTable")
        await db.call("CreateTable", **create_request("items", "S"))
        assert await db.on_table("DescribeContributorInsights") == never
        assert await db.call("ListContributorInsights") == {"ContributorInsightsSummaries": []}
        await db.advance(60)
        assert not db.router(HERE).catalog.view.rows(InsightRow)


@on_loop
async def test_keys_count_with_their_units_and_only_while_they_are_on():
    async with started() as db:
        await db.create(**DEFINITION)
        await db.on_table("GetItem", Key=key("before", 1))
        usage = db.router(HERE).services.tables.get("items").usage
        assert (usage.is_watched, usage.tally.accessed) == (False, None)
        await db.on_table("UpdateContributorInsights", **ON)
        await db.on_table("UpdateContributorInsights", **ON, IndexName="byg")
        for _ in range(90):
            await db.on_table("GetItem", Key=key(ODD, 1), ConsistentRead=True)
        await db.on_table("PutItem", Item=key(ODD, -2.5) | {"g": {"B": "AAE="}})
        await db.call("BatchGetItem", RequestItems={"items": {"Keys": [key("b", 1), key("b", 2)]}})
        await db.call(
            "BatchWriteItem", RequestItems={"items": [{"PutRequest": {"Item": key("c", 1)}}]}
        )
        put = {"Put": {"TableName": "items", "Item": key("c", 1)}}
        await db.call("TransactWriteItems", TransactItems=[put])
        for name, value, more in (
            ("pk", {"S": "b"}, {}),
            ("g", {"B": "AAE="}, {"IndexName": "byg"}),
        ):
            await db.on_table(
                "Query",
                KeyConditionExpression=f"{name} = :v",
                ExpressionAttributeValues={":v": value},
                **more,
            )
        await db.on_table("Scan")
        await db.call("ExecuteStatement", Statement="SELECT * FROM items WHERE pk = 'b'")
        await db.on_table(
            "UpdateContributorInsights", **ON, ContributorInsightsMode="THROTTLED_KEYS"
        )
        await db.on_table("GetItem", Key=key("after", 1))
        by_partition = await contributors(db, "PKC")
        assert by_partition.pop(("b",)) in (1, 1.5)
        assert by_partition == {(ODD,): 93, ("c",): 9}
        assert await contributors(db, "SKC") == {
            (ODD, "1"): 90,
            (ODD, "-2.5"): 3,
            ("b", "1"): 0.5,
            ("b", "2"): 0.5,
            ("c", "1"): 9,
        }
        assert await contributors(db, "PKC", "byg") == {("AAE=",): 3.5}
        assert await contributors(db, "PKT") == {}
