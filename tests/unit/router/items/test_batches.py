"""BatchGetItem and BatchWriteItem over partition groups in memory."""

import pytest

from proto.wire.messages import GetEach, OutcomeUnknown, Unavailable, Write, WrongPartition
from proto.wire.transaction_messages import PREPARE, TransactionStep
from router.operations import batch_write_item
from tests.unit.router.harness import Harness, partitions, table


def unavailable(request_id):
    return Unavailable(request_id, "down")


def unknown(request_id):
    return OutcomeUnknown(request_id, "lost")


@pytest.fixture
def harness():
    return (
        Harness()
        .add_table()
        .add_table(table("Ranged", sort="N", table_id=301), count=4, first_group=10)
    )


def batch_get(harness, status=200, **request_items):
    answer = harness.request("BatchGetItem", {"RequestItems": request_items})
    assert answer[0] == status, answer[1]
    return answer[1]


def batch_write(harness, status=200, **request_items):
    answer = harness.request("BatchWriteItem", {"RequestItems": request_items})
    assert answer[0] == status, answer[1]
    return answer[1]


def put(pk, **attributes):
    return {"PutRequest": {"Item": {"pk": {"S": pk}, **attributes}}}


def delete(pk):
    return {"DeleteRequest": {"Key": {"pk": {"S": pk}}}}


def key(pk):
    return {"pk": {"S": pk}}


def ranged(pk, sk):
    return {"pk": {"S": pk}, "sk": {"N": str(sk)}}


def test_writes_and_reads_across_tables_and_partitions(harness):
    items = [ranged(f"p{i}", i) for i in range(20)]
    answer = batch_write(
        harness,
        Things=[put("a", x={"N": "1.0"}), put("b")],
        Ranged=[{"PutRequest": {"Item": item}} for item in items],
    )
    assert answer == {"UnprocessedItems": {}}
    groups = {r.group for r in harness.storage.requests if isinstance(r, Write)}
    assert groups >= {1, 10, 11, 12, 13}
    answer = batch_get(
        harness,
        Things={"Keys": [key("b"), key("none"), key("a")]},
        Ranged={"Keys": items, "ConsistentRead": True},
    )
    assert answer == {
        "Responses": {"Things": [key("b"), {**key("a"), "x": {"N": "1"}}], "Ranged": items},
        "UnprocessedKeys": {},
    }
    asked = [r for r in harness.storage.requests if isinstance(r, GetEach)]
    assert sorted(r.strong for r in asked) == [False] + [True] * 4
    assert sum(len(r.keys) for r in asked) == 23
    batch_write(harness, Things=[delete("a"), put("c")])
    assert batch_get(harness, Things={"Keys": [key("a"), key("c")]})["Responses"] == {
        "Things": [key("c")]
    }


def test_a_partition_gets_one_message(harness):
    batch_write(harness, Things=[put("a"), put("b"), delete("c")])
    (write,) = [r for r in harness.storage.requests if isinstance(r, Write)]
    assert write.each
    assert len(write.actions) == 3


def test_actions_that_fail_leave_the_others_alone(harness):
    batch_write(harness, Things=[put("a", x={"S": "old"})])
    prepare = TransactionStep(PREPARE, b"t" * 16, primary=b"elsewhere")
    harness.storage.answers(Write(0, 1, b"", harness.storage.requests[-1].actions, step=prepare))
    answer = batch_write(harness, Things=[put("b"), delete("a"), put("c")])
    assert answer == {"UnprocessedItems": {"Things": [delete("a")]}}
    found = batch_get(harness, Things={"Keys": [key(name) for name in "abc"]})
    assert found["Responses"]["Things"] == [{**key("a"), "x": {"S": "old"}}, key("b"), key("c")]


def test_large_items_travel_in_several_messages(harness, monkeypatch):
    monkeypatch.setattr(batch_write_item, "PIECE_BYTES_MAX", 1000)
    large = {"S": "x" * 280}
    batch_write(harness, Things=[put(name, x=large) for name in "abcdefg"])
    writes = [r for r in harness.storage.requests if isinstance(r, Write)]
    assert [len(write.actions) for write in writes] == [3, 3, 1]
    assert len({write.request_id for write in writes}) == 3


def test_items_of_a_split_partition_go_where_they_belong_now(harness):
    names = [f"k{n}" for n in range(20)]
    harness.move(partitions(300, 2, 7))
    assert batch_write(harness, Things=[put(name) for name in names]) == {"UnprocessedItems": {}}
    first, *others = [r for r in harness.storage.requests if isinstance(r, Write)]
    assert [write.group for write in others] in ([7, 8], [8, 7])
    # Should the old partition have done it, its parts know.
    assert {write.request_id for write in others} == {first.request_id}
    found = batch_get(harness, Things={"Keys": [key(name) for name in names]})
    assert len(found["Responses"]["Things"]) == 20


def test_what_could_not_be_read_comes_back_as_it_was_asked(harness):
    harness.put({**key("a"), "x": {"S": "1"}}, {**key("b"), "x": {"S": "2"}})
    harness.storage.weather = [unavailable]
    asked = {
        "Keys": [key("a")],
        "ProjectionExpression": "#x",
        "ExpressionAttributeNames": {"#x": "x"},
        "ConsistentRead": True,
    }
    answer = batch_get(harness, Things=asked, Ranged={"Keys": [ranged("p", 1)]})
    assert answer == {
        "Responses": {"Things": [], "Ranged": []},
        "UnprocessedKeys": {"Things": asked},
    }
    again = harness.request("BatchGetItem", {"RequestItems": answer["UnprocessedKeys"]})[1]
    assert again == {"Responses": {"Things": [{"x": {"S": "1"}}]}, "UnprocessedKeys": {}}


def test_what_could_not_be_written_comes_back(harness):
    harness.storage.weather = [unavailable, unknown]
    deleted = {"DeleteRequest": {"Key": ranged("a", 1)}}
    items = [ranged(f"p{i}", i) for i in range(20)]
    answer = batch_write(
        harness,
        Things=[put("a", x={"NULL": True}), put("c")],
        Ranged=[deleted, *({"PutRequest": {"Item": item}} for item in items)],
    )
    left = answer["UnprocessedItems"]
    assert left["Things"] == [put("a", x={"NULL": True}), put("c")]
    assert left["Ranged"][0] == deleted
    assert 1 < len(left["Ranged"]) < 21
    assert batch_write(harness, **answer["UnprocessedItems"]) == {"UnprocessedItems": {}}


@pytest.mark.parametrize(
    ("weather", "status", "code"),
    [
        ([unavailable, unavailable], 503, "ServiceUnavailable"),
        ([unavailable, unknown], 500, "InternalServerError"),
        ([unknown, unavailable], 500, "InternalServerError"),
    ],
)
def test_when_nothing_was_written_the_batch_fails(harness, weather, status, code):
    harness.storage.weather = list(weather)
    item = {"PutRequest": {"Item": ranged("p", 1)}}
    body = batch_write(harness, status, Things=[put("a"), put("b")], Ranged=[item])
    assert body["__type"].endswith(code)


def test_when_nothing_was_read_the_batch_fails(harness):
    harness.storage.weather = [unavailable] * 2
    body = batch_get(
        harness, 503, Things={"Keys": [key("a"), key("b")]}, Ranged={"Keys": [ranged("p", 1)]}
    )
    assert body["__type"].endswith("ServiceUnavailable")


def test_a_moved_partition_is_asked_where_it_is_now(harness):
    harness.put(key("a"))
    harness.move(partitions(300, 1, 7))
    assert batch_get(harness, Things={"Keys": [key("a"), key("b")]}) == {
        "Responses": {"Things": [key("a")]},
        "UnprocessedKeys": {},
    }
    assert [r.group for r in harness.storage.requests if isinstance(r, GetEach)] == [1, 7]


def test_a_repeated_put_keeps_its_request_id(harness):
    harness.storage.weather = [lambda request_id: WrongPartition(request_id, 1)]
    assert batch_write(harness, Things=[put("a")]) == {"UnprocessedItems": {}}
    first, second = [r for r in harness.storage.requests if isinstance(r, Write)]
    assert first.request_id == second.request_id


@pytest.mark.parametrize(
    ("count", "length", "given"), [(10, 389_000, 10), (100, 15_000, 100), (40, 389_000, 20)]
)
def test_one_partition_gives_at_least_what_a_new_table_gives_on_aws(harness, count, length, given):
    keys = [key(f"k{n}") for n in range(count)]
    harness.put(*({**each, "x": {"S": "x" * length}} for each in keys))
    asked = {"Keys": keys, "AttributesToGet": ["pk"]}
    assert batch_get(harness, Things=asked) == {
        "Responses": {"Things": keys[:given]},
        "UnprocessedKeys": {"Things": {**asked, "Keys": keys[given:]}} if given < count else {},
    }


def test_an_answer_has_at_most_sixteen_megabytes():
    harness = Harness().add_table(table("Wide", table_id=400), count=32)
    large = "x" * 400_000
    names = [f"k{n}" for n in range(60)]
    for name in names:
        harness.ok("PutItem", TableName="Wide", Item={**key(name), "x": {"S": large}})
    answer = batch_get(harness, Wide={"Keys": [key(n) for n in names], "AttributesToGet": ["pk"]})
    found = [item["pk"]["S"] for item in answer["Responses"]["Wide"]]
    left = [k["pk"]["S"] for k in answer["UnprocessedKeys"]["Wide"]["Keys"]]
    assert 30 <= len(found) <= 41
    assert sorted(found + left) == sorted(names)


def test_consumed_capacity_is_a_list_with_an_entry_per_table(harness):
    arn = "arn:aws:dynamodb:us-east-1:000000000000:table/Ranged"
    body = harness.request(
        "BatchWriteItem",
        {
            "RequestItems": {
                "Things": [put("a", x={"S": "x" * 1500}), put("b")],
                arn: [{"PutRequest": {"Item": ranged("p", 1)}}],
            },
            "ReturnConsumedCapacity": "INDEXES",
        },
    )[1]
    assert body["ConsumedCapacity"] == [
        {"TableName": "Things", "CapacityUnits": 3.0, "Table": {"CapacityUnits": 3.0}},
        {"TableName": arn, "CapacityUnits": 1.0, "Table": {"CapacityUnits": 1.0}},
    ]
    body = harness.request(
        "BatchGetItem",
        {
            "RequestItems": {
                "Things": {"Keys": [key("a"), key("b"), key("none")]},
                arn: {"Keys": [ranged("p", 1)], "ConsistentRead": True},
            },
            "ReturnConsumedCapacity": "TOTAL",
        },
    )[1]
    assert body["ConsumedCapacity"] == [
        {"TableName": "Things", "CapacityUnits": 1.5},
        {"TableName": arn, "CapacityUnits": 1.0},
    ]
    assert set(body["Responses"]) == {"Things", arn}


def test_a_table_named_twice_answers_under_both_names(harness):
    arn = "arn:aws:dynamodb:us-east-1:000000000000:table/Things"
    harness.put(key("a"), key("b"))
    answer = batch_get(harness, **{arn: {"Keys": [key("a")]}, "Things": {"Keys": [key("b")]}})
    assert answer["Responses"] == {arn: [key("a")], "Things": [key("b")]}
    both = {arn: {"Keys": [key("a")]}, "Things": {"Keys": [key("a"), key("b")]}}
    body = batch_get(harness, 400, **both)
    assert body["message"] == "Provided list of item keys contains duplicates"
    body = batch_write(harness, 400, **{arn: [put("a")], "Things": [delete("a")]})
    assert body["message"] == "Provided list of item keys contains duplicates"


def test_a_missing_table_fails_the_batch_before_anything_is_done(harness):
    before = len(harness.storage.requests)
    body = batch_write(harness, 400, Things=[put("a")], Nowhere=[put("b")])
    assert body["__type"].endswith("ResourceNotFoundException")
    body = batch_get(harness, 400, Things={"Keys": [key("a")]}, Nowhere={"Keys": [key("b")]})
    assert body["__type"].endswith("ResourceNotFoundException")
    assert len(harness.storage.requests) == before


def test_all_writes_go_out_before_the_first_answer(harness):
    asked = []
    harness.storage.call = lambda request, done, *_: asked.append((request, done))
    items = [{"PutRequest": {"Item": ranged(f"p{i}", i)}} for i in range(20)]
    harness.start("BatchWriteItem", {"RequestItems": {"Things": [put("a")], "Ranged": items}})
    assert len(asked) == 5
    for request, done in reversed(asked):
        assert not harness.replies
        done(*harness.storage.answers(request))
    assert harness.replies == [(200, {"UnprocessedItems": {}})]
