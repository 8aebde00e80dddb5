"""A destination is reached only under the name for which its permission was checked."""

import json

import msgspec
import pytest

from catalog.triggers.rows import DestinationRow
from quorate.testing import local
from runtime.cluster.catalog import insert
from tests.local.backups.bucket_jobs import admin_of
from tests.local.database import HERE, on_loop, started
from tests.local.permissions.harness import ACCOUNT, allow, denial, deny, running, user
from tests.support.triggers import create_table, http_function, put

OTHER = "999999999999"


def stream(account):
    return f"arn:aws:kinesis:{HERE}:{account}:stream/payments"


def topic(region=HERE, account=ACCOUNT, partition="aws"):
    return f"arn:{partition}:kafka:{region}:{account}:topic/payments"


@pytest.fixture
def kinesis():
    """The flag for an emulator that has the stream `payments` and ignores ARNs, and its calls of PutRecords."""
    puts = []

    def answer(request):
        if "Records" not in request:
            return 200, json.dumps({"StreamDescription": {"StreamARN": stream(ACCOUNT)}}).encode()
        puts.append(request)
        return 200, json.dumps({"Records": [{}] * len(request["Records"])}).encode()

    with http_function(answer) as url:
        yield f"--trigger-endpoints=kinesis={url}", puts


async def statuses_after_a_put(database):
    await database.run_triggers()
    await database.put(str(database.now()))
    await database.run_triggers()
    described = await database.on_table("DescribeKinesisStreamingDestination")
    return [each["DestinationStatus"] for each in described["KinesisDataStreamDestinations"]]


@on_loop
async def test_a_stream_is_not_reached_under_another_account(kinesis):
    flag, puts = kinesis
    async with started(flag) as database:
        await database.create()
        await database.on_table("EnableKinesisStreamingDestination", StreamArn=stream(OTHER))
        assert (await statuses_after_a_put(database), puts) == (["ENABLE_FAILED"], [])
        await database.on_table("EnableKinesisStreamingDestination", StreamArn=stream(ACCOUNT))
        assert await statuses_after_a_put(database) == ["ENABLE_FAILED", "ACTIVE"]
        assert [each["StreamARN"] for each in puts] == [stream(ACCOUNT)]


@on_loop
async def test_the_account_of_a_destination_from_0_8_0_is_checked_too(kinesis):
    flag, puts = kinesis
    async with started(flag) as database:
        await database.create()
        catalog = admin_of(database).catalog
        stored = {
            "id": "00000000-0000-4000-8000-000000000000",
            "table_id": catalog.view.tables["items"].table_id,
            "table_name": "items",
            "transition": "ENABLING",
            "modified_ms": 0,
            "arn": stream(OTHER),
            "checks_account": False,
        }
        await catalog.write([insert(msgspec.convert(stored, DestinationRow))])
        assert (await statuses_after_a_put(database), puts) == (["ENABLE_FAILED"], [])


@pytest.fixture(scope="module")
def enable():
    """Returns why a user may not send the table `orders` to a topic; None if it may. The cluster has no Kafka."""
    with running() as world:
        world.create("orders")

        def refusal(who, arn):
            request = {"TableName": "orders", "StreamArn": arn}
            outcome = world.call(who, "EnableKinesisStreamingDestination", request)
            assert denial(outcome) or "cannot reach Kafka" in outcome.message
            return denial(outcome)

        yield refusal


@pytest.mark.parametrize(
    "arn", [topic(account=OTHER), topic(region="eu-west-1"), topic(partition="aws-cn")]
)
def test_policies_see_one_canonical_arn_for_a_kafka_topic(enable, arn):
    assert topic() in enable(user(allow(), deny(resource=topic())), arn)
    sandbox = allow(resource=[topic(account=OTHER), topic(region="eu-west-1")])
    assert topic() in enable(user(allow("dynamodb:*"), sandbox), arn)
    assert enable(user(allow("dynamodb:*"), allow(resource=topic())), arn) is None


def test_a_snapshot_needs_the_permission_to_read_all_items(enable):
    no_reader = user(allow(), deny("dynamodb:Scan"))
    some_attributes = allow(
        Condition={"StringEqualsIfExists": {"dynamodb:Select": "SPECIFIC_ATTRIBUTES"}}
    )
    for who in (no_reader, user(some_attributes)):
        assert enable(who, topic()) is None
        assert "dynamodb:Scan" in enable(who, f"{topic()}?snapshot=true")
    assert enable(user(allow()), f"{topic()}?snapshot=true") is None


def test_failures_do_not_reach_a_queue_or_a_bucket_under_another_arn():
    messages = []

    def sqs(request):
        if "QueueName" in request:
            return 200, json.dumps({"QueueUrl": f"http://queues/{ACCOUNT}/failures"}).encode()
        messages.append(request)
        return 200, b'{"MessageId": "1"}'

    with http_function(sqs) as url, local(f"--trigger-endpoints=sqs={url}") as db:
        create_table(client := db.client())

        def add(arn):
            config = {"OnFailure": {"Destination": arn}}
            return db.triggers.add(
                "orders", lambda *_: 1 / 0, MaximumRetryAttempts=0, DestinationConfig=config
            )

        for arn in ("arn:aws-cn:s3:::bucket", f"arn:aws-us-gov:sqs:{HERE}:{ACCOUNT}:failures"):
            with pytest.raises(ValueError, match="must begin with arn:aws:"):
                add(arn)
        uuid = add(f"arn:aws:sqs:{HERE}:{OTHER}:failures")
        put(client, "a")
        db.triggers.wait(raises=False)
        functions = db.lambda_client()
        assert (
            f"of account {ACCOUNT}"
            in functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"]
        )
        assert not messages
        own = {"OnFailure": {"Destination": f"arn:aws:sqs:{HERE}:{ACCOUNT}:failures"}}
        functions.update_event_source_mapping(UUID=uuid, DestinationConfig=own)
        db.triggers.wait(raises=False)
        assert len(messages) == 1
