"""The awkward source has the habits that the tests of moving rely on it for."""

from collections import Counter
from contextlib import closing
from dataclasses import replace
from threading import Event

import pytest

from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint, Refused
from runtime.process.key_files import KeyPair
from tests.support.awkward_source import FRIENDLY, AwkwardSource, Clock, Quirks, serving

DAY_S = 86400


def item(key, number=0):
    return {"pk": {"S": str(key)}, "n": {"N": str(number)}}


def source_of(quirks, **table):
    aws = AwkwardSource(1, quirks, Clock(speed=0))
    return aws, aws.create_table("t", **table), aws.endpoint().streams()


def iterator_of(streams, table, shard, kind="TRIM_HORIZON", **more):
    request = {"StreamArn": table.stream.arn, "ShardId": shard.id, "ShardIteratorType": kind}
    return streams.call("GetShardIterator", request | more)["ShardIterator"]


def pages_of(streams, iterator):
    """The pages of a closed shard."""
    while iterator:
        page = streams.call("GetRecords", {"ShardIterator": iterator})
        iterator = page.get("NextShardIterator")
        yield page


def listed(streams, table, **more):
    request = {"StreamArn": table.stream.arn, **more}
    return streams.call("DescribeStream", request)["StreamDescription"]


def test_shards_in_the_order_of_their_lineage_have_each_change_once_among_awkward_pages():
    aws, table, streams = source_of(Quirks())
    for number in range(600):
        table.put(item(number % 30, number))
        aws.clock.advance(0.01)
        if number % 100 == 0:
            table.stream.split()
    table.disable_stream()
    aws.clock.advance(1)
    seen, last, lengths = Counter(), {}, set()
    for shard in table.stream.shards.values():
        pages = list(pages_of(streams, iterator_of(streams, table, shard)))
        seen["last page has records"] += bool(pages[-1]["Records"])
        seen["last page is empty"] += not pages[-1]["Records"]
        seen["empty before records"] += not pages[0]["Records"] and bool(shard.records)
        changes = [record["dynamodb"] for page in pages for record in page["Records"]]
        numbers = [each["SequenceNumber"] for each in changes]
        assert numbers == sorted(numbers, key=int)
        seen["texts sort wrongly"] += numbers != sorted(numbers)
        lengths |= set(map(len, numbers))
        for change in changes:
            key = change["Keys"]["pk"]["S"]
            assert change.get("OldImage") == last.get(key)
            assert change["ApproximateCreationDateTime"] % 1 == 0
            last[key] = change["NewImage"]
    assert all(seen.values()), seen
    assert 21 <= min(lengths) < max(lengths) == 40
    assert [last[key] for key in sorted(last)] == table.items()


def test_listings_are_paged_late_limited_and_sometimes_empty():
    aws, table, streams = source_of(replace(FRIENDLY, shards=130, child_delay_s=5))
    first = listed(streams, table)
    rest = listed(streams, table, ExclusiveStartShardId=first["LastEvaluatedShardId"])
    assert (len(first["Shards"]), len(rest["Shards"])) == (100, 30)
    assert "LastEvaluatedShardId" not in rest
    parent = table.stream.split()[0].parent
    of_parent = {"Type": "CHILD_SHARDS", "ShardId": parent.id}
    assert listed(streams, table, ShardFilter=of_parent)["Shards"] == []
    aws.clock.advance(5)
    assert len(listed(streams, table, ShardFilter=of_parent)["Shards"]) == 2
    aws.quirks = replace(aws.quirks, empty_listing_chance=1, listings_per_s=10)
    assert all(listed(streams, table)["Shards"] == [] for _ in range(10))
    assert "ThrottlingException" in {call.error for call in aws.calls}


def test_time_rolls_shards_over_ends_iterators_and_trims_without_a_word():
    aws, table, streams = source_of(FRIENDLY)
    (shard,), began = table.stream.open_shards, aws.clock.now_s()
    table.put(item("old"))
    aws.clock.advance(600)
    table.put(item("new"))
    iterator = iterator_of(streams, table, shard)
    aws.clock.advance(DAY_S - 300)
    with pytest.raises(Refused, match="ExpiredIterator"):
        list(pages_of(streams, iterator))
    assert len(listed(streams, table)["Shards"]) == 7
    number = str(shard.records[0].sequence)
    with pytest.raises(Refused, match="TrimmedDataAccess"):
        iterator_of(streams, table, shard, "AFTER_SEQUENCE_NUMBER", SequenceNumber=number)
    iterator = iterator_of(streams, table, shard, "AT_TIMESTAMP", Timestamp=began - 1)
    (record,) = (each for page in pages_of(streams, iterator) for each in page["Records"])
    assert record["dynamodb"]["NewImage"] == item("new")
    aws.quirks = replace(aws.quirks, has_timestamps=False)
    with pytest.raises(Refused, match="ValidationException"):
        iterator_of(streams, table, shard, "AT_TIMESTAMP", Timestamp=began)
    aws.clock.advance(DAY_S)
    with pytest.raises(Refused, match="ResourceNotFound"):
        iterator_of(streams, table, shard)


@pytest.mark.parametrize(
    ("view", "images"),
    [
        ("KEYS_ONLY", set()),
        ("NEW_IMAGE", {"NewImage"}),
        ("OLD_IMAGE", {"OldImage"}),
        ("NEW_AND_OLD_IMAGES", {"NewImage", "OldImage"}),
    ],
)
def test_records_have_their_view_come_late_and_mark_expiry(view, images):
    aws, table, streams = source_of(replace(FRIENDLY, record_delay_s=1), view=view)
    iterator = iterator_of(streams, table, table.stream.open_shards[0])
    table.time_to_live = "n"
    for number in (1, 1, int(aws.clock.now_s()) - 1):
        table.put(item("a", number))
    assert table.expire() == [{"pk": {"S": "a"}}]
    assert next(pages_of(streams, iterator))["Records"] == []
    table.disable_stream()
    aws.clock.advance(1)
    records = [each for page in pages_of(streams, iterator) for each in page["Records"]]
    assert [each["eventName"] for each in records] == ["INSERT", "MODIFY", "REMOVE"]
    assert {name for name in records[1]["dynamodb"] if name.endswith("Image")} == images
    assert ["userIdentity" in each for each in records] == [False, False, True]


def test_segments_have_each_item_once_and_weak_reads_are_stale():
    aws, table, _ = source_of(Quirks())
    for number in range(300):
        table.put(item(number))
    endpoint, found = aws.endpoint(), []
    assert endpoint.call("GetItem", {"TableName": "t", "Key": {"pk": {"S": "1"}}}) == {}
    for segment in range(3):
        request = {"TableName": "t", "ConsistentRead": True, "Segment": segment, "TotalSegments": 3}
        while "LastEvaluatedKey" in (page := endpoint.call("Scan", request)):
            found += page["Items"]
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"]
        found += page["Items"]
    assert sorted(found, key=lambda each: each["pk"]["S"]) == table.items()


def test_it_is_a_target_over_http_with_conditions_unprocessed_items_and_outages():
    aws, table, _ = source_of(replace(FRIENDLY, unprocessed_chance=1))
    with (
        serving(aws) as url,
        closing(Endpoint(url, aws.region, KeyPair("a", "b"), Event())) as endpoint,
    ):
        puts = [{"PutRequest": {"Item": item(number)}} for number in range(25)]
        left = endpoint.call("BatchWriteItem", {"RequestItems": {"t": puts}})["UnprocessedItems"]
        assert len(left["t"]) + len(table.items()) == 25
        with pytest.raises(Refused, match="duplicates"):
            endpoint.call("BatchWriteItem", {"RequestItems": {"t": puts[:1] * 2}})
        update = {
            "TableName": "t",
            "Key": {"pk": {"S": "new"}},
            "UpdateExpression": "ADD n :one",
            "ConditionExpression": "attribute_not_exists(pk)",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValues": "ALL_NEW",
        }
        assert endpoint.call("UpdateItem", update) == {"Attributes": item("new", 1)}
        with pytest.raises(Refused, match="ConditionalCheckFailed"):
            endpoint.call("UpdateItem", update)
        aws.go_away(3600)
        with pytest.raises(CommandFailed, match="no answer"):
            endpoint.with_retries(0).call("ListTables", {})
        aws.clock.advance(3600)
        assert endpoint.call("ListTables", {}) == {"TableNames": ["t"]}
