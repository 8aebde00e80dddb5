"""The Python client, and the generated stub's pages, against a server."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from decimal import Decimal
from functools import reduce

import pytest

from proto import dynamodb_pb2 as db
from proto.dynamodb_pb2_grpc import DynamoDBStub
from proto.wire.translate import from_members
from quorate import errors
from quorate._client import pipelines, routers
from quorate._client.values import typed
from quorate.client import AsyncClient, Client, Credentials
from router.streams.follow import WATCHED_KEYS_MAX
from tests.local.grpc_api.both_clients import records
from tests.support.enforcing import ROOT_KEY
from tests.support.ports import free_ports

KEY = {"pk": 1, "sk": 2}
DEEPEST = reduce(lambda inner, _: {"m": inner}, range(31), {"a"})
ITEM = KEY | {
    "exact": Decimal("1234567890123456789.0123456789012345678"),
    "large": 10**125,
    "list": ["", "é😀", b"\0\xff", True, False, None, {}, []],
    "sets": {"s": {"a", "b"}, "n": {1, Decimal("1E-130")}, "b": {b"a"}},
    "looks typed": {"S": "a"},
    "deep": DEEPEST,
}


def test_values_come_back_exactly_in_items_errors_and_records(client, table):
    item = ITEM | {"text": "x" * 300_000}
    with client.watch(table) as watch:
        client.put_item(TableName=table, Item=item)
        assert records(watch, 1) == [item]
    assert client.get_item(TableName=table, Key=KEY)["Item"] == item
    put = {
        "TableName": table,
        "Item": KEY,
        "ConditionExpression": "pk = :n",
        "ExpressionAttributeValues": {":n": 0},
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    }
    with pytest.raises(errors.ConditionalCheckFailedException) as failed:
        client.put_item(**put)
    assert failed.value.members == {"Item": item}
    with pytest.raises(errors.TransactionCanceledException) as cancelled:
        client.transact_write_items(TransactItems=[{"Put": put}])
    assert cancelled.value.members["CancellationReasons"][0]["Item"] == item


@pytest.mark.parametrize("value", [0.1, set(), {1, "a"}, {True}, {1: "a"}, object()])
def test_what_cannot_be_stored_exactly_is_refused_before_it_is_sent(client, value):
    with pytest.raises(TypeError):
        client.put_item(TableName="none", Item={"a": value})


def test_a_mistyped_member_is_refused_at_any_depth(client):
    with pytest.raises(TypeError, match="no member Condition"):
        client.transact_write_items(TransactItems=[{"Put": {"Item": KEY, "Condition": "a"}}])


def test_the_deepest_item_passes_in_a_batch_of_the_generated_stub(client, table, stub, bearer):
    members = {"RequestItems": {table: [{"PutRequest": {"Item": typed(ITEM)["M"]}}]}}
    stub.BatchWriteItem(from_members(members, db.BatchWriteItemRequest), metadata=bearer())
    assert list(client.scan_items(TableName=table)) == [ITEM]


def test_batches_and_pages_give_each_item_once(enforcing, client, table):
    with client.batch_writer(table) as writer:
        reused = {"pk": 1}
        for reused["sk"] in range(131):
            writer.put(reused)
            writer.put(reused)
        writer.delete(reused)
    wanted = [{"pk": 1, "sk": n} for n in range(130)]
    query = {"TableName": table, "KeyConditionExpression": "pk = :p", "Limit": 7}
    assert list(client.query_items(**query, ExpressionAttributeValues={":p": 1})) == wanted
    assert list(client.statement_items(Statement=f'SELECT * FROM "{table}"', Limit=50)) == wanted
    assert sorted(client.batch_items(table, wanted), key=lambda each: each["sk"]) == wanted
    last = {"FilterExpression": "sk = :s", "ExpressionAttributeValues": {":s": 129}}
    assert list(client.scan_items(TableName=table, Limit=9, **last)) == wanted[-1:]
    with enforcing.channel() as channel:
        stub = DynamoDBStub(channel)
        request = from_members(
            query | {"ExpressionAttributeValues": {":p": {"N": "1"}}}, db.QueryRequest
        )
        for pages in (
            stub.QueryPages(request),
            stub.ScanPages(db.ScanRequest(table_name=table, limit=7)),
        ):
            assert [int(each.attributes["sk"].n) for page in pages for each in page.items] == [
                *range(130)
            ]


def test_a_batch_that_is_too_large_as_json_is_divided(client, table):
    items = [{"pk": n, "sk": 0, "text": "\1" * 390_000} for n in range(10)]
    with client.batch_writer(table, ("pk", "sk")) as writer:
        for item in items:
            writer.put(item)
    found = client.batch_items(table, ({"pk": n, "sk": 0} for n in range(10)))
    assert sorted(found, key=lambda each: each["pk"]) == items


def test_threads_share_a_client_while_its_stream_is_replaced(enforcing, table, monkeypatch):
    monkeypatch.setattr(pipelines, "RENEWAL_S", 0.02)
    add = {
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": 1},
        "ReturnValues": "ALL_NEW",
    }
    dead = f"127.0.0.1:{free_ports(1)[0]}"
    with Client([dead, enforcing.grpc], ROOT_KEY) as client, ThreadPoolExecutor(8) as threads:
        answers = threads.map(
            lambda _: client.update_item(TableName=table, Key=KEY, **add), range(200)
        )
        assert sorted(each["Attributes"]["n"] for each in answers) == [*range(1, 201)]


def test_failures_to_get_in_say_so(enforcing):
    with pytest.raises(errors.InvalidSignatureException):
        Client(enforcing.grpc, Credentials(ROOT_KEY.access_key, "wrong")).list_tables()
    with pytest.raises(errors.MissingAuthenticationTokenException):
        Client(enforcing.grpc).list_tables()
    with pytest.raises(errors.NotExecuted):
        Client(f"127.0.0.1:{free_ports(1)[0]}", timeout=0.3).put_item(TableName="any", Item=KEY)
    with pytest.raises(ValueError, match="need `tls`"):
        Client("router.invalid:50051", ROOT_KEY)


def test_a_watch_gives_its_keys_from_its_beginning_and_goes_on_from_any_token(client, table):
    client.put_item(TableName=table, Item={"pk": 1, "sk": -1})
    keys = [Decimal("1.0"), 7]
    with client.watch(table, keys) as watch:
        tokens, seen = [(0, watch.resume_token)], []
        for sk in range(3):
            for pk in range(9):
                client.put_item(TableName=table, Item={"pk": pk, "sk": sk})
        while len(seen) < 6:
            seen += records(watch, 1)
            tokens.append((len(seen), watch.resume_token))
    assert sorted(seen, key=lambda each: each["pk"]) == [
        {"pk": pk, "sk": sk} for pk in (1, 7) for sk in range(3)
    ]
    client.update_table(TableName=table, StreamSpecification={"StreamEnabled": False})
    client.wait_until_active(table)
    for count, token in tokens:
        rest = [
            r["dynamodb"]["NewImage"]
            for each in client.watch(table, keys, resume_token=token)
            for r in each.records
        ]
        assert sorted(map(sorted, map(dict.items, rest))) == sorted(
            map(sorted, map(dict.items, seen[count:]))
        )


@pytest.mark.parametrize("is_table_replaced", [False, True])
def test_a_token_finishes_its_own_stream_when_the_name_has_moved_on(
    enforcing, connect, client, table, is_table_replaced
):
    def rest(name):
        with connect(enforcing.grpc, ROOT_KEY) as other:
            found = [r for each in other.watch(name, resume_token=token) for r in each.records]
        return sorted(each["dynamodb"]["Keys"]["pk"] for each in found)

    old = client.describe_table(TableName=table)["Table"]
    with client.watch(table) as watch:
        token = watch.resume_token
    for pk in range(20):
        client.put_item(TableName=table, Item={"pk": pk, "sk": 0})
    members = {"TableName": table, "StreamSpecification": old["StreamSpecification"]}
    if is_table_replaced:
        client.delete_table(TableName=table)
        client.wait_until_gone(table)
        assert rest(table) == list(range(20))
        members |= {name: old[name] for name in ("KeySchema", "AttributeDefinitions")}
        client.create_table(**members, BillingMode="PAY_PER_REQUEST")
    else:
        client.update_table(TableName=table, StreamSpecification={"StreamEnabled": False})
        client.wait_until_active(table)
        client.update_table(**members)
    client.wait_until_active(table)
    client.put_item(TableName=table, Item={"pk": 20, "sk": 0})
    assert rest(table) == rest(old["TableArn"]) == list(range(20))
    with client.watch(table, start="TRIM_HORIZON") as watch:
        pass
    assert records(client.watch(table, resume_token=watch.resume_token), 1) == [{"pk": 20, "sk": 0}]


def test_a_wrong_watch_is_refused(client, table):
    with client.watch(table, range(WATCHED_KEYS_MAX)) as watch:
        token = watch.resume_token
    for name, options, text in (
        (table, {"partition_keys": ["text"]}, "does not match the schema"),
        (table, {"partition_keys": range(WATCHED_KEYS_MAX + 1)}, "at most"),
        (table, {"resume_token": token[:-8]}, "damaged"),
        ("arn/stream/other", {"resume_token": token}, "another stream"),
        (f"{table}-other", {"resume_token": token}, "another table"),
    ):
        with pytest.raises(errors.ValidationException, match=text):
            next(client.watch(name, **options))


def test_the_asyncio_client_does_the_same_and_outlives_its_tokens(enforcing, table, monkeypatch):
    monkeypatch.setattr(routers, "TOKEN_LIFE_S", 3)

    async def scenario():
        async with (
            AsyncClient(enforcing.grpc, ROOT_KEY) as client,
            client.watch(table, [1]) as watch,
        ):
            await client.wait_until_active(table)
            begun_anew = None
            while begun_anew is None:  # waits that end early must lose nothing
                with suppress(TimeoutError):
                    begun_anew = await asyncio.wait_for(anext(watch), 0.1)
            assert not begun_anew.records
            async with client.batch_writer(table) as writer:
                await writer.put(ITEM)
            answers = await asyncio.gather(
                *(client.get_item(TableName=table, Key=KEY) for _ in range(200))
            )
            assert answers == [{"Item": ITEM}] * 200
            assert [each async for each in client.scan_items(TableName=table)] == [ITEM]
            record = await anext(each async for changes in watch for each in changes.records)
            assert record["dynamodb"]["NewImage"] == ITEM

    asyncio.run(scenario())
