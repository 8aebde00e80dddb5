"""The tab Stream begins with the newest records, however long the stream is."""

from contextlib import closing

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import expect

from tests.browser.tables.using import create_table, field, key, rows
from tests.support.enforcing import running_with_root_key

HEADER = "x-quorate-records-back"
STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}}


@pytest.fixture(scope="module")
def server(browser):
    """One whose clock may be moved, since records tell their times in whole seconds."""
    with running_with_root_key() as running:
        yield running


@pytest.fixture
def dynamodb(server):
    with closing(server.client("dynamodb")) as client:
        yield client


def put(dynamodb, table, numbers):
    for start in range(0, len(numbers), 25):
        puts = [{"PutRequest": {"Item": key("a", n)}} for n in numbers[start : start + 25]]
        assert not dynamodb.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]


def test_an_edit_after_6000_inserts_is_at_the_top(console, server, dynamodb):
    def edit(name):
        server.advance_clock(60)
        dynamodb.put_item(TableName="long", Item=key("a", 7) | {name: {"S": "x"}})

    create_table(dynamodb, "long", **STREAM)
    put(dynamodb, "long", range(6000))
    edit("colour")
    page = console.open("tables/long?tab=stream")
    records = rows(page, "Records")
    expect(records.first).to_contain_text("colour")
    expect(records.nth(1).get_by_role("cell")).to_contain_text(["Insert", "5999"])
    expect(page.get_by_text("1–25 of 50")).to_be_visible()

    # More comes between two rounds than a round reads.
    field(page, "Follow").uncheck()
    put(dynamodb, "long", range(6000, 9500))
    edit("shape")
    field(page, "Follow").check()
    expect(records.first).to_contain_text("shape")
    expect(records.nth(1)).to_contain_text("9499")
    expect(page.get_by_text("could not find")).to_have_count(0)


def test_a_dropped_header_does_not_make_a_stream_look_empty(console, dynamodb):
    create_table(dynamodb, "proxied", key("a"), **STREAM)
    page = console.open("nowhere")
    page.evaluate(
        """async () => {
            const { Follower } = await import("./pages/tables/follower.js");
            const poll = Follower.prototype.poll;
            Follower.prototype.poll = function (options) {
                const streams = (this.plain ??= this.streams);
                this.streams = (operation, request, { signal }) => streams(operation, request, { signal });
                return poll.call(this, options);
            };
        }"""
    )
    console.open("tables/proxied?tab=stream")
    expect(page.get_by_text(f"A proxy must pass on the header {HEADER}")).to_be_visible()
    expect(page.get_by_text("No records yet")).to_have_count(0)


def test_the_header_counts_records_and_not_writes_that_changed_nothing(server, dynamodb):
    create_table(dynamodb, "sparse", **STREAM)
    put(dynamodb, "sparse", range(5))
    for _ in range(40):
        put(dynamodb, "sparse", range(5))
    put(dynamodb, "sparse", [5])
    arn = dynamodb.describe_table(TableName="sparse")["Table"]["LatestStreamArn"]

    def newest(back):
        with closing(server.client("dynamodbstreams")) as streams:
            streams.meta.events.register(
                "before-sign", lambda request, **_: request.headers.add_header(HEADER, back)
            )
            found = []
            for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
                iterator = streams.get_shard_iterator(
                    StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="LATEST"
                )["ShardIterator"]
                found += streams.get_records(ShardIterator=iterator)["Records"]
            return [int(record["dynamodb"]["Keys"]["sk"]["N"]) for record in found]

    everything = newest("999")
    assert sorted(everything) == list(range(6))
    for back in (0, 1, 2, 6):
        assert newest(str(back)) == everything[6 - back :]
    for back in ("1000", "-1", "x"):
        with pytest.raises(ClientError, match="must be from 0 to 999"):
            newest(back)
