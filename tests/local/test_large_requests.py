"""What operations make of requests that a router reads in steps, beside the same requests in small."""

import pytest

from tests.conformance.tables import create_request
from tests.local.database import Refused, on_loop, started

both_sizes = pytest.mark.parametrize("length", [100, 35_000], ids=["small", "large"])


def item_of(key, length, **attributes):
    """An item whose numbers and set are not in their normal form."""
    text = {"S": "a," * length}
    return {"pk": {"S": key}, "v": {"L": [text, {"NS": ["2.0", "1"]}]}, **attributes}


@both_sizes
@on_loop
async def test_unprocessed_items_come_back_as_they_were_sent(length):
    writes = [{"PutRequest": {"Item": item_of(str(number), length)}} for number in range(6)]
    async with started("--throughput", "enforce") as database:
        units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        await database.create(BillingMode="PROVISIONED", ProvisionedThroughput=units)
        answer = await database.call("BatchWriteItem", RequestItems={"items": writes})
    left = answer["UnprocessedItems"]["items"]
    assert left == writes[-len(left) :]


@both_sizes
@on_loop
async def test_a_list_as_the_parameter_of_in(length):
    async with started() as database:
        await database.create()
        for key, text in enumerate(("x", "y", "a," * length)):
            await database.put(str(key), v={"S": text})
        answer = await database.call(
            "ExecuteStatement",
            Statement="SELECT * FROM items WHERE v IN ?",
            Parameters=[{"L": [{"S": "x"}, {"S": "a," * length}]}],
        )
        assert sorted(item["pk"]["S"] for item in answer["Items"]) == ["0", "2"]
        assert await database.keys() == ["0", "1", "2"]


@both_sizes
@on_loop
async def test_a_token_covers_the_whole_item_and_nothing_else(length):
    async with started() as database:

        async def transact(number):
            item = item_of("a", length, n={"N": number}, id={"S": "b"})
            puts = [{"Put": {"TableName": "items", "Item": item}}]
            await database.call("TransactWriteItems", TransactItems=puts, ClientRequestToken="t")

        await database.create()
        await transact("1")
        with pytest.raises(Refused, match="IdempotentParameterMismatchException"):
            await transact("2")
        keyed_by_id = {
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        }
        await database.call("CreateTable", **create_request("other", "S") | keyed_by_id)
        await database.call("Scan", TableName="other")
        await database.on_table("DeleteItem", Key={"pk": {"S": "a"}})
        await transact("1")
        assert await database.keys() == []


@both_sizes
@on_loop
async def test_the_text_null_is_no_absent_member(length):
    async with started() as database:
        await database.create()
        absent = {"pk": {"ComparisonOperator": "NULL"}}
        await database.on_table("PutItem", Item=item_of("a", length), Expected=absent)
        listed = await database.call("ListTables", ExclusiveStartTableName="null")
        assert listed["TableNames"] == []


@both_sizes
@on_loop
async def test_a_next_token_holds_for_a_map_parameter_in_another_order(length):
    members = list(item_of("a", length).items())
    select = {"Statement": "SELECT pk FROM items WHERE pk <> 'c' OR m = ?", "Limit": 1}
    async with started() as database:
        await database.create()
        await database.put("a")
        await database.put("b")
        first = await database.call("ExecuteStatement", **select, Parameters=[{"M": dict(members)}])
        select |= {"NextToken": first["NextToken"], "Parameters": [{"M": dict(members[::-1])}]}
        second = await database.call("ExecuteStatement", **select)
    assert sorted(item["pk"]["S"] for item in first["Items"] + second["Items"]) == ["a", "b"]


@on_loop
async def test_a_large_transaction_is_known_again_by_its_meaning():
    """Its digest takes several turns of the loop, and the last action counts like the first."""
    async with started() as database:

        async def transact(members, last="1"):
            items = [item_of(key, 150_000, tags={"SS": members}) for key in "abc"]
            update = {
                "TableName": "items",
                "Key": {"pk": {"S": "count"}},
                "UpdateExpression": "ADD n :n SET v = :v",
                "ExpressionAttributeValues": {":n": {"N": last}, ":v": {"M": items[0]}},
            }
            actions = [{"Put": {"TableName": "items", "Item": item}} for item in items]
            actions.append({"Update": update})
            await database.call("TransactWriteItems", TransactItems=actions, ClientRequestToken="t")

        await database.create()
        await transact(["new", "paid"])
        await transact(["paid", "new"])
        with pytest.raises(Refused, match="IdempotentParameterMismatchException"):
            await transact(["new", "paid"], last="2")
        got = await database.call("GetItem", TableName="items", Key={"pk": {"S": "count"}})
        assert got["Item"]["n"] == {"N": "1"}
