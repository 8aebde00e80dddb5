"""Transactions through unchanged clients: boto3, alone and many at once; generated gRPC stubs."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import grpc
import pytest
from botocore.exceptions import ClientError

from proto import dynamodb_pb2 as pb
from proto import dynamodb_pb2_grpc

ACCOUNTS = 12
CONFLICTS = ("TransactionCanceledException", "TransactionConflictException")


@pytest.fixture
def orders(client, name):
    """Name of another table, of one partition."""
    name += "-orders"
    client.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
    yield name
    client.delete_table(TableName=name)


def key(number):
    return {"pk": {"S": f"account{number}"}, "sk": {"N": "0"}}


def test_an_order_takes_from_the_stock(client, things, orders):
    """AWS's own example: stock in one table, orders in another."""
    client.put_item(TableName=things, Item={**key(1), "stock": {"N": "2"}})

    def order(number):
        take = {
            "TableName": things,
            "Key": key(1),
            "UpdateExpression": "SET stock = stock - :one",
            "ConditionExpression": "stock >= :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        place = {
            "TableName": orders,
            "Item": {"id": {"S": f"order{number}"}},
            "ConditionExpression": "attribute_not_exists(id)",
        }
        return client.transact_write_items(TransactItems=[{"Update": take}, {"Put": place}])

    order(1)
    order(2)
    with pytest.raises(client.exceptions.TransactionCanceledException) as refused:
        order(3)
    assert refused.value.response["CancellationReasons"] == [
        {
            "Code": "ConditionalCheckFailed",
            "Message": "The conditional request failed",
            "Item": {**key(1), "stock": {"N": "0"}},
        },
        {"Code": "None"},
    ]
    found = client.transact_get_items(
        TransactItems=[
            {"Get": {"TableName": orders, "Key": {"id": {"S": f"order{number}"}}}}
            for number in (1, 2, 3)
        ]
    )["Responses"]
    assert found == [{"Item": {"id": {"S": "order1"}}}, {"Item": {"id": {"S": "order2"}}}, {}]
    statement = f"UPDATE \"{things}\" SET stock = 5 WHERE pk = 'account1' AND sk = ?"
    answer = client.execute_transaction(
        TransactStatements=[{"Statement": statement, "Parameters": [{"N": "0"}]}]
    )
    assert answer["Responses"] == []


def test_a_token_of_the_application_is_good_for_one_request(client, things):
    def add(number, token="mine"):
        change = {
            "TableName": things,
            "Key": key(number),
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }
        client.transact_write_items(TransactItems=[{"Update": change}], ClientRequestToken=token)

    token = f"{things}-token"
    for _ in range(3):
        add(1, token)
    assert client.get_item(TableName=things, Key=key(1), ConsistentRead=True)["Item"]["n"] == {
        "N": "1"
    }
    for number in (1, 2, 3, 4, 5):
        if number > 1:
            with pytest.raises(client.exceptions.IdempotentParameterMismatchException):
                add(number, token)


def test_a_token_holds_at_once_and_when_its_table_is_made_anew(cluster, things, orders):
    """The entries lie in the older table, so they decide which partition is the primary."""
    client = cluster.client()
    charge = {
        "TableName": orders,
        "Key": {"id": {"S": "account"}},
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    }

    def buy(number):
        items = [{"Put": {"TableName": things, "Item": key(number)}}, {"Update": charge}]
        try:
            client.transact_write_items(TransactItems=items, ClientRequestToken=token)
        except client.exceptions.IdempotentParameterMismatchException:
            return False
        return True

    token = str(uuid4())
    with ThreadPoolExecutor(8) as pool:
        outcomes = list(pool.map(buy, range(8)))
    assert outcomes.count(True) == 1
    done = outcomes.index(True)
    table = client.describe_table(TableName=things)["Table"]
    client.delete_table(TableName=things)
    client.get_waiter("table_not_exists").wait(TableName=things, WaiterConfig={"Delay": 1})
    is_known_without_table = buy(done)
    schema = {name: table[name] for name in ("TableName", "KeySchema", "AttributeDefinitions")}
    client.create_table(**schema, BillingMode="PAY_PER_REQUEST")
    client.get_waiter("table_exists").wait(TableName=things, WaiterConfig={"Delay": 1})
    assert (is_known_without_table, buy(done), buy(done + 1)) == (True, True, False)
    account = client.get_item(TableName=orders, Key=charge["Key"], ConsistentRead=True)["Item"]
    assert account["n"] == {"N": "1"}


def test_money_moves_while_others_write_and_read(cluster, things):
    """Transfers, plain writes and transactional reads of the same items at once: nothing is refused but for a
    conflict, what is read adds up, and what was refused has left nothing.
    """
    client = cluster.client()
    for number in range(ACCOUNTS):
        client.put_item(TableName=things, Item={**key(number), "money": {"N": "100"}})
    until = time.monotonic() + 3.0
    done = {"transfer": 0, "touch": 0, "read": 0}

    def attempt(kind, request, **members):
        try:
            answer = request(**members)
        except ClientError as error:
            assert error.response["Error"]["Code"] in CONFLICTS, error
            reasons = error.response.get("CancellationReasons", ())
            assert {reason["Code"] for reason in reasons} <= {"None", "TransactionConflict"}
            return None
        done[kind] += 1
        return answer

    def change(number, amount):
        return {
            "Update": {
                "TableName": things,
                "Key": key(number),
                "UpdateExpression": "SET money = money + :m",
                "ExpressionAttributeValues": {":m": {"N": str(amount)}},
            }
        }

    def transfer(seed):
        chance = random.Random(seed)
        mine = cluster.client()
        while time.monotonic() < until:
            payer, payee = chance.sample(range(ACCOUNTS), 2)
            amount = chance.randrange(10)
            items = [change(payer, -amount), change(payee, amount)]
            attempt("transfer", mine.transact_write_items, TransactItems=items)

    def touch(seed):
        chance = random.Random(seed)
        mine = cluster.client()
        while time.monotonic() < until:
            attempt(
                "touch",
                mine.update_item,
                TableName=things,
                Key=key(chance.randrange(ACCOUNTS)),
                UpdateExpression="ADD touched :one",
                ExpressionAttributeValues={":one": {"N": "1"}},
            )

    def read(_seed):
        mine = cluster.client()
        gets = [{"Get": {"TableName": things, "Key": key(n)}} for n in range(ACCOUNTS)]
        while time.monotonic() < until:
            answer = attempt("read", mine.transact_get_items, TransactItems=gets)
            if answer is not None:
                found = [int(each["Item"]["money"]["N"]) for each in answer["Responses"]]
                assert sum(found) == 100 * ACCOUNTS, found
            time.sleep(0.01)

    with ThreadPoolExecutor(8) as pool:
        jobs = [
            pool.submit(work, seed) for seed, work in enumerate((transfer,) * 4 + (touch, read))
        ]
        for job in jobs:
            job.result()
    assert all(done.values()), done
    items = client.scan(TableName=things, ConsistentRead=True)["Items"]
    assert sum(int(item["money"]["N"]) for item in items) == 100 * ACCOUNTS
    assert sum(int(item.get("touched", {"N": "0"})["N"]) for item in items) == done["touch"]


def test_transactions_over_grpc(cluster, things):
    def item(number, **more):
        attributes = {
            "pk": pb.AttributeValue(s=f"account{number}"),
            "sk": pb.AttributeValue(n="0"),
        }
        return pb.Item(attributes={**attributes, **more})

    with grpc.insecure_channel(cluster.grpc) as channel:
        db = dynamodb_pb2_grpc.DynamoDBStub(channel)
        puts = [
            pb.TransactWriteItem(
                put=pb.Put(
                    table_name=things,
                    item=item(number, n=pb.AttributeValue(n=str(number))),
                    condition_expression="attribute_not_exists(pk)",
                )
            )
            for number in range(5)
        ]
        db.TransactWriteItems(pb.TransactWriteItemsRequest(transact_items=puts))
        gets = [
            pb.TransactGetItem(get=pb.Get(table_name=things, key=item(number))) for number in (4, 7)
        ]
        found = db.TransactGetItems(pb.TransactGetItemsRequest(transact_items=gets)).responses
        assert found[0].item.attributes["n"].n == "4"
        assert not found[1].HasField("item")
        with pytest.raises(grpc.RpcError) as refused:
            db.TransactWriteItems(pb.TransactWriteItemsRequest(transact_items=puts[:2]))
        assert refused.value.code() is grpc.StatusCode.ABORTED
        detail = next(v for k, v in refused.value.trailing_metadata() if k.endswith("-error-bin"))
        reasons = pb.ErrorDetail.FromString(detail).cancellation_reasons
        assert [reason.code for reason in reasons] == ["ConditionalCheckFailed"] * 2
