"""What is executed is what was authorised, and a refusal tells nothing of items."""

import base64
import json
from contextlib import ExitStack, aclosing, suppress
from dataclasses import replace
from uuid import uuid4

from catalog.access_rows import AuthMode
from datamodel.errors import AccessDeniedError, ValidationError
from router.access.permissions import item_keys
from router.dispatch import VALUES_AT_ONCE
from runtime.streams.stream_ids import decode_iterator, encode_iterator
from tests.local.database import HERE, INDEX, STREAM
from tests.local.permissions.harness import (
    ROOT,
    TABLES,
    Context,
    allow,
    denial,
    deny,
    document,
    only,
    user,
)

ANN = user(only("LeadingKeys", "ann*"))
RED = [{"Key": "team", "Value": "red"}]
TEAM_RED = user(allow(Condition={"StringEquals": {"aws:ResourceTag/team": "red"}}))
OLD_ITEM = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}


def key(text):
    return {"pk": {"S": text}}


def new_name():
    return f"t{uuid4().hex}"


def requests(name, *keys):
    """A request of each kind. Those for one item name the last key."""
    table = {"TableName": name}
    items = [table | {"Key": key(each)} for each in keys]
    failing = {"ConditionExpression": "attribute_not_exists(pk)", **OLD_ITEM}
    yield "GetItem", items[-1]
    yield "UpdateItem", items[-1] | failing
    yield (
        "Query",
        table
        | {
            "KeyConditions": {
                "pk": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": keys[-1]}]}
            }
        },
    )
    yield "BatchGetItem", {"RequestItems": {name: {"Keys": list(map(key, keys))}}}
    yield (
        "BatchWriteItem",
        {"RequestItems": {name: [{"PutRequest": {"Item": key(each)}} for each in keys]}},
    )
    yield "TransactGetItems", {"TransactItems": [{"Get": each} for each in items]}
    yield "TransactWriteItems", {"TransactItems": [{"Delete": each | failing} for each in items]}
    for text in ("SELECT * FROM %s WHERE pk = '%s'", "INSERT INTO %s VALUE {'pk': '%s'}"):
        statements = [{"Statement": text % (name, each), **OLD_ITEM} for each in keys]
        yield "ExecuteStatement", statements[-1]
        yield "BatchExecuteStatement", {"Statements": statements[-1:]}
        yield "ExecuteTransaction", {"TransactStatements": statements}


def test_a_denied_statement_counts_in_its_batch_whatever_its_table_is_like(world):
    world.create(own := new_name())
    world.create(hidden := new_name())
    caller = user(allow(resource=f"arn:aws:dynamodb:*:*:table/{own}"))

    def send(who, *texts):
        statements = [{"Statement": text} for text in texts]
        return world.call(who, "BatchExecuteStatement", {"Statements": statements})

    read = f"SELECT * FROM {own} WHERE pk = 'a'"
    for write in (
        f"DELETE FROM {new_name()} WHERE pk = 'a'",
        f"DELETE FROM {hidden} WHERE id = 'a'",
        f"DELETE FROM {hidden} WHERE pk = 1",
        f"UPDATE {hidden} REMOVE pk WHERE pk = 'a'",
    ):
        assert send(caller, write, read).message.startswith("Read and write requests together")
        assert bool(send(ROOT, write, read).code) == write.startswith("UPDATE")
        for response in send(caller, write, write).members["Responses"]:
            assert (list(response), response["Error"]["Code"]) == (["Error"], "AccessDenied")


def test_policies_see_the_keys_that_a_statement_really_reads(world):
    world.create(name := new_name(), "SS")
    for each in ("ann", "bob"):
        world.ok("PutItem", TableName=name, Item=key(each) | {"sk": {"S": "1"}})
    no_scans = deny(Condition={"Bool": {"dynamodb:FullTableScan": "true"}})
    caller = user(only("LeadingKeys", "ann*"), no_scans)

    def select(who, where):
        statement = f"SELECT pk FROM {name} WHERE {where} AND sk <> newest"
        return world.call(who, "ExecuteStatement", {"Statement": statement})

    fifty = ", ".join(f"'ann{n or ''}'" for n in range(50))
    assert select(caller, f"pk IN [{fifty}]").members["Items"] == [key("ann")]
    assert denial(select(caller, "pk IN ['ann', 'bob']"))
    assert "explicit deny" in denial(select(caller, f"pk IN [{fifty}, 'ann50']"))
    assert select(ROOT, f"pk IN [{fifty}, 'ann50']").members["Items"] == [key("ann")]

    def check(first, second):
        text = f"EXISTS(SELECT * FROM {name} WHERE pk = '{first}' AND pk = '{second}' AND sk = '1')"
        request = {"TransactStatements": [{"Statement": text, **OLD_ITEM}]}
        return world.call(caller, "ExecuteTransaction", request)

    assert denial(check("bob", "ann"))
    assert check("ann", "bob").code == "TransactionCanceledException"


def test_a_refusal_is_the_same_whether_the_item_exists_and_reaches_no_partition(world, monkeypatch):
    world.create(name := new_name())
    world.ok("PutItem", TableName=name, Item=key("bob") | {"pay": {"N": "1"}})
    groups = world.services.tables.get(name).partitions.groups
    asked = []
    send = world.services.client.call

    def watched(request, *more):
        asked.append(request.group)
        send(request, *more)

    monkeypatch.setattr(world.services.client, "call", watched)
    for present, absent in zip(
        requests(name, "ann", "bob"), requests(name, "ann", "eve"), strict=True
    ):
        outcome = world.call(ANN, *present)
        assert denial(outcome), present
        assert outcome == world.call(ANN, *absent)
    assert set(asked).isdisjoint(groups)
    assert world.ok("Scan", TableName=name)["Count"] == 1
    assert set(asked).issuperset(groups)


def test_a_refusal_is_the_same_whether_the_table_exists(world):
    name = new_name()
    sent = [*requests(name, "a", "b"), ("DescribeTable", {"TableName": name})]
    without = [world.call(user(), *each) for each in sent]
    world.create(name)
    assert all(map(denial, without))
    assert [world.call(user(), *each) for each in sent] == without


def through_lagging_routers(world, who, sent, change):
    """Each request goes to a router of its own, which has not heard of the change."""
    with ExitStack() as stack:
        routers = [stack.enter_context(world.lagging_router(str(n))) for n in range(len(sent))]
        change()
        return [world.call(who, *each, router) for each, router in zip(sent, routers, strict=True)]


def test_a_table_that_was_created_anew_is_judged_anew(world):
    world.create(name := new_name(), Tags=RED)

    def recreate():
        world.ok("DeleteTable", TableName=name)
        world.settle()
        world.create(name)

    sent = [*requests(name, "a", "b"), ("DeleteTable", {"TableName": name})]
    for each, outcome in zip(
        sent, through_lagging_routers(world, TEAM_RED, sent, recreate), strict=True
    ):
        # A transactional read does not follow a name to another table.
        assert denial(outcome) or outcome.code == "ResourceNotFoundException", each


def test_an_index_that_was_created_anew_is_judged_by_its_new_key(world):
    world.create(name := new_name(), **INDEX)
    world.ok("PutItem", TableName=name, Item=key("bob") | {"g": {"S": "ann"}})
    by_pk = INDEX["GlobalSecondaryIndexes"][0] | {
        "KeySchema": [
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": "g", "KeyType": "RANGE"},
        ]
    }

    def recreate():
        for update in ({"Delete": {"IndexName": "byg"}}, {"Create": by_pk}):
            world.ok(
                "UpdateTable",
                TableName=name,
                AttributeDefinitions=INDEX["AttributeDefinitions"],
                GlobalSecondaryIndexUpdates=[update],
            )
            world.settle()

    select = {"Statement": f"SELECT * FROM {name}.byg WHERE g = 'ann' AND pk = 'bob'"}
    (outcome,) = through_lagging_routers(world, ANN, [("ExecuteStatement", select)], recreate)
    assert denial(outcome)


def test_a_table_that_the_router_does_not_know_is_judged_by_its_key(world):
    sent = list(requests(name := new_name(), "ann", "bob"))
    assert all(map(denial, through_lagging_routers(world, ANN, sent, lambda: world.create(name))))


def test_a_table_that_the_router_does_not_know_allows_by_its_tags(world):
    sent = [*requests(name := new_name(), "a"), ("DescribeTable", {"TableName": name})]
    outcomes = through_lagging_routers(world, TEAM_RED, sent, lambda: world.create(name, Tags=RED))
    assert not any(map(denial, outcomes))
    assert outcomes[-1].members["Table"]["TableName"] == name


def test_a_resource_policy_holds_from_the_first_request(world):
    sent = list(requests(name := new_name(), "a"))
    reads_and_writes = ["dynamodb:*Item", "dynamodb:Query", "dynamodb:PartiQL*"]
    policy = document(deny(reads_and_writes, TABLES + name, Principal="*"))
    outcomes = through_lagging_routers(
        world, ROOT, sent, lambda: world.create(name, ResourcePolicy=policy)
    )
    assert all(map(denial, outcomes))


def test_only_the_root_can_delete_a_policy_that_denies_everybody(world):
    table = world.create(new_name(), **STREAM)
    for arn in (table["TableArn"], table["LatestStreamArn"]):
        policy = document(deny("dynamodb:*", arn, Principal="*"))
        world.ok(
            "PutResourcePolicy",
            ResourceArn=arn,
            Policy=policy,
            ConfirmRemoveSelfResourceAccess=True,
        )
        assert denial(world.call(ROOT, "GetResourcePolicy", {"ResourceArn": arn}))
        assert denial(world.call(user(allow()), "DeleteResourcePolicy", {"ResourceArn": arn}))
        world.ok("DeleteResourcePolicy", ResourceArn=arn)


def iterator_of(world, arn):
    (shard,) = world.ok("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
    found = world.ok(
        "GetShardIterator",
        StreamArn=arn,
        ShardId=shard["ShardId"],
        ShardIteratorType="TRIM_HORIZON",
    )
    return decode_iterator(found["ShardIterator"], 0)


def test_an_iterator_cannot_be_pointed_at_another_table(world, monkeypatch):
    now = world.services.wall_clock()
    monkeypatch.setattr(
        world.services, "wall_clock", lambda: now
    )  # so the streams share their label
    arns = [world.create(new_name(), **STREAM)["LatestStreamArn"] for _ in range(2)]
    own, foreign = (iterator_of(world, arn) for arn in arns)
    assert own.label == foreign.label
    reader = user(allow("*", arns[0]))
    codes = [
        world.call(reader, "GetRecords", {"ShardIterator": encode_iterator(each)}).code
        for each in (own, foreign, replace(foreign, table_id=own.table_id))
    ]
    assert codes == ["", "AccessDeniedException", "ResourceNotFoundException"]


def test_following_a_stream_needs_three_actions_for_as_long_as_it_lasts(world):
    arn = world.create(name := new_name(), **STREAM)["LatestStreamArn"]
    actions = ["dynamodb:DescribeStream", "dynamodb:GetShardIterator", "dynamodb:GetRecords"]

    async def batches_read(*callers):
        """The caller's policies change before each batch."""
        context, count = Context(None), 0
        async with aclosing(
            world.routers[HERE].follow_stream(arn, "TRIM_HORIZON", {}, context)
        ) as batches:
            with suppress(AccessDeniedError):
                for who in callers:
                    context.who = who
                    await world.ask(ROOT, "PutItem", {"TableName": name, "Item": key(new_name())})
                    await anext(batches)
                    count += 1
        return count

    for action in actions:
        assert world.run(batches_read(user(allow(), deny(action)))) == 0
    reader = user(allow(actions, arn))
    assert world.run(batches_read(reader, reader, user())) == 2


def test_a_next_token_carries_no_permission(world):
    world.create(name := new_name(), "SS")
    for owner, sort in ((owner, sort) for owner in ("ann", "bob") for sort in "12"):
        world.ok("PutItem", TableName=name, Item=key(owner) | {"sk": {"S": sort}})

    def second_page(owner):
        request = {"Statement": f"SELECT * FROM {name} WHERE pk = '{owner}'", "Limit": 1}
        return request | {"NextToken": world.ok("ExecuteStatement", **request)["NextToken"]}

    assert denial(world.call(ANN, "ExecuteStatement", second_page("bob")))
    own = second_page("ann")
    assert world.call(ANN, "ExecuteStatement", own).members["Items"]
    moved = base64.urlsafe_b64decode(own["NextToken"]).replace(b"ann", b"bob")
    own["NextToken"] = base64.urlsafe_b64encode(moved).decode()
    assert world.call(ANN, "ExecuteStatement", own).message == "NextToken does not match request"


def test_a_denied_caller_neither_uses_nor_learns_of_a_request_token(world):
    world.create(name := new_name())

    def put(who, text):
        items = [{"Put": {"TableName": name, "Item": key(text)}}]
        return world.call(
            who, "TransactWriteItems", {"TransactItems": items, "ClientRequestToken": name}
        )

    refused = put(ANN, "eve")
    assert denial(refused)
    assert not put(ROOT, "bob").code
    assert put(ANN, "bob") == put(ANN, "eve") == refused


def large_writes(name, item):
    item = {f"a{n}": {"S": "12345"} for n in range(VALUES_AT_ONCE)} | item
    yield "PutItem", {"TableName": name, "Item": item}
    yield "BatchWriteItem", {"RequestItems": {name: [{"PutRequest": {"Item": item}}]}}
    yield "TransactWriteItems", {"TransactItems": [{"Put": {"TableName": name, "Item": item}}]}


def test_bodies_that_are_read_in_steps_have_their_condition_keys(world, monkeypatch):
    world.create(name := new_name())
    clerk = user(only("Attributes", "pk", "a*"))
    for who, forbidden in ((ANN, key("bob")), (clerk, key("ann") | {"pay": {"N": "1"}})):
        for operation, request in large_writes(name, forbidden):
            assert denial(world.call(who, operation, request)), operation
            # Of a member that comes twice, the later one is stored.
            twice = json.dumps(request).replace('"a0"', '"pk": {"S": "ann"}, "a0"')
            assert denial(world.call(who, operation, twice)), operation
        assert not any(world.call(who, *each).code for each in large_writes(name, key("ann")))
    monkeypatch.setattr(item_keys, "ATTRIBUTE_NAMES_MAX", VALUES_AT_ONCE)
    assert "too many to check" in world.call(clerk, *next(large_writes(name, key("ann")))).message


def test_an_oversized_batch_is_told_so_before_the_denial(world):
    puts = [{"PutRequest": {"Item": key(str(n))}} for n in range(13)]
    outcome = world.call(user(), "BatchWriteItem", {"RequestItems": {"one": puts, "two": puts}})
    assert outcome.message == "Too many items requested for the BatchWriteItem call"


def test_a_key_that_cannot_be_computed_stops_only_the_callers_whose_policy_asks(world, monkeypatch):
    def fail(_keys):
        raise ValidationError("unreadable")

    for each in item_keys._KEYS:
        monkeypatch.setitem(item_keys._KEYS, each, fail)
    world.create(name := new_name())
    asks_elsewhere = user(allow(), only("Attributes", "a") | deny("*", TABLES + "other"))
    for request in requests(name, "ann"):
        assert "unreadable" in str(world.call(user(only("Attributes", "*")), *request))
        assert "unreadable" not in str(world.call(asks_elsewhere, *request))


def test_under_report_a_denial_is_counted_once_and_the_call_is_served(world, monkeypatch):
    world.create(name := new_name())
    access = world.services.access
    monkeypatch.setattr(access, "mode", AuthMode.REPORT)
    sent = [*requests(name, "a", "b"), *requests("nowhere", "a")]
    assert not any(denial(world.call(user(), *each)) for each in sent)
    assert access.refusals["report", "AccessDeniedException"] == len(sent)
