"""Tags of streams."""

import asyncio
from dataclasses import replace

import msgspec
import pytest

from catalog.rows import StreamRow
from catalog.stored_rows import parse_row, row_item
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import KeySchema
from tests.unit.router.table_operations_harness import ARN, run

STREAM = StreamRow(
    256, "2026-01-01T00:00:00.000", "orders", "NEW_IMAGE", KeySchema("pk", "S"), "ENABLED", 5
)
STREAM_ARN = f"{ARN}orders/stream/{STREAM.label}"


def test_a_streams_row_without_tags_is_as_it_was_before_there_were_any():
    assert "tags" not in row_item(STREAM)
    tagged = replace(STREAM, tags=(("a", ""), ("b", "2")))
    for each in (STREAM, tagged):
        assert parse_row(decode_item(msgspec.json.encode(row_item(each)))) == each


def test_tags_of_a_stream_that_are_changed_at_once():
    async def scenario(router):
        router.cluster.put(replace(STREAM, tags=(("old", "1"),)))
        await asyncio.gather(
            router.ok("UntagResource", ResourceArn=STREAM_ARN, TagKeys=["old"]),
            *(
                router.ok("TagResource", ResourceArn=STREAM_ARN, Tags=[{"Key": key, "Value": key}])
                for key in "dcba"
            ),
        )
        listed = {"Tags": [{"Key": key, "Value": key} for key in "abcd"]}
        assert await router.ok("ListTagsOfResource", ResourceArn=STREAM_ARN) == listed
        router.cluster.is_away = True
        assert await router.ok("ListTagsOfResource", ResourceArn=STREAM_ARN) == listed

    run(scenario)


def test_a_stream_has_fifty_tags_at_most():
    async def scenario(router):
        router.cluster.put(STREAM)
        tags = [{"Key": f"k{number}", "Value": ""} for number in range(51)]
        await router.ok("TagResource", ResourceArn=STREAM_ARN, Tags=tags[:50])
        assert await router.fails("TagResource", ResourceArn=STREAM_ARN, Tags=tags[50:]) == (
            400,
            "ValidationException",
            "Number of Tags exceed the current limit for the provided ResourceArn",
        )

    run(scenario)


@pytest.mark.parametrize(
    ("operation", "members"),
    [
        ("TagResource", {"Tags": [{"Key": "a", "Value": "b"}]}),
        ("UntagResource", {"TagKeys": ["a"]}),
        ("ListTagsOfResource", {}),
    ],
)
def test_tags_of_a_stream_that_is_gone(operation, members):
    async def scenario(router):
        router.cluster.put(STREAM)
        await router.catalog.wait_for(lambda view: bool(view.streams), 5)
        gone = (
            400,
            "ResourceNotFoundException",
            f"Requested resource not found: ResourceArn: {STREAM_ARN} not found",
        )
        router.cluster.remove(STREAM)
        assert await router.fails(operation, ResourceArn=STREAM_ARN, **members) == gone
        assert await router.fails(operation, ResourceArn=STREAM_ARN, **members) == gone

    run(scenario)
