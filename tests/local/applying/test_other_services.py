"""`quorate apply` with Kinesis and an outside key service, as moto serves them, and under permissions."""

from contextlib import closing

import boto3
import pytest

from tests.local.applying.templates import index, template
from tests.support.servers.key_servers import MotoKms
from tests.support.servers.s3_servers import running

pytestmark = pytest.mark.needs("moto_server")

ORDERS = {"TableName": "orders"}


@pytest.fixture(scope="module")
def moto(tmp_path_factory):
    with running(MotoKms(tmp_path_factory.mktemp("moto"))) as server:
        yield server


@pytest.fixture(scope="module")
def flags(moto):
    return "--auth=enforce", f"--trigger-endpoints=kinesis={moto.endpoint}", *moto.flags


@pytest.fixture
def sign_as(environment, monkeypatch):
    def sign(database):
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", database.client_options["aws_access_key_id"])
        monkeypatch.setenv(
            "AWS_SECRET_ACCESS_KEY", database.client_options["aws_secret_access_key"]
        )

    return sign


def test_a_kinesis_destination_is_set_exchanged_and_taken_back(
    db, client, moto, sign_as, apply, converge
):
    def written(name, precision="MILLISECOND"):
        arn = f"arn:aws:kinesis:us-east-1:123456789012:stream/{name}"
        stream = {"StreamArn": arn, "ApproximateCreationDateTimePrecision": precision}
        return template(KinesisStreamSpecification=stream)

    def active():
        listed = client.describe_kinesis_streaming_destination(**ORDERS)[
            "KinesisDataStreamDestinations"
        ]
        return [
            (it["StreamArn"].rpartition("/")[2], it["ApproximateCreationDateTimePrecision"])
            for it in listed
            if it["DestinationStatus"] == "ACTIVE"
        ]

    sign_as(db)
    with closing(
        boto3.client("kinesis", **db.client_options | {"endpoint_url": moto.endpoint})
    ) as kinesis:
        for name in ("one", "two"):
            kinesis.create_stream(StreamName=name, ShardCount=1)
    for wanted in (("one", "MILLISECOND"), ("one", "MICROSECOND"), ("two", "MICROSECOND")):
        converge(written(*wanted), "--accept-loss=orders")
        assert active() == [wanted]
    converge(template(), "--accept-loss=orders")
    assert active() == []
    result = apply(written("missing"), "--yes")
    assert (result.code, result.sent.count("EnableKinesisStreamingDestination")) == (1, 1)
    assert "--leave-out kinesis goes on without it" in result.err


def test_a_key_of_an_outside_service_needs_its_flag(db, client, moto, sign_as, apply, converge):
    sign_as(db)
    for key in (moto.new_key(), moto.new_key()):
        written = template(SSESpecification={"SSEEnabled": True, "KMSMasterKeyId": key})
        assert "give --outside-keys" in apply(written).out
        converge(written, "--outside-keys")
        assert client.describe_table(**ORDERS)["Table"]["SSEDescription"]["KMSMasterKeyArn"] == key


def test_a_user_needs_no_permission_for_other_tables_or_other_settings(
    db, sign_as, apply, converge
):
    assert "UnrecognizedClientException" in apply(template()).err
    actions = ("DescribeTable", "ListTagsOfResource", "TagResource", "CreateTable", "UpdateTable")
    statement = {
        "Effect": "Allow",
        "Action": [f"dynamodb:{each}" for each in actions],
        "Resource": "arn:aws:dynamodb:*:*:table/orders",
    }
    sign_as(db.create_user("deployer", {"Version": "2012-10-17", "Statement": statement}))
    converge(template(), "--stack=shop")
    converge(template(index("one")), "--stack=shop")
    assert "may not list tables" in apply(template(index("one")), "--stack=shop").err
    result = apply(
        template(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}),
        "--yes",
        "--stack=shop",
    )
    assert (result.code, result.sent, "dynamodb:DescribeContinuousBackups" in result.err) == (
        1,
        [],
        True,
    )
