"""A client and a table on the shared server that checks its callers."""

import uuid
from contextlib import closing

import grpc
import pytest

from proto.dynamodb_pb2 import HelloRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import CHANNEL_OPTIONS, Client, bearer_token
from tests.local.grpc_api.both_clients import BOTH_CLIENTS
from tests.local.grpc_api.relays import Relay
from tests.support.enforcing import ROOT_KEY


@pytest.fixture
def client(enforcing):
    with Client(enforcing.grpc, ROOT_KEY) as opened:
        yield opened


@pytest.fixture(params=BOTH_CLIENTS)
def connect(request):
    """Opens a `Client`, or an `AsyncClient` that is used like one."""
    return BOTH_CLIENTS[request.param]


@pytest.fixture
def relays(enforcing):
    """Two ways to the server, which a client takes for two routers."""
    with closing(Relay(enforcing.grpc)) as one, closing(Relay(enforcing.grpc)) as other:
        yield [one, other]


@pytest.fixture
def table(client):
    """Its keys are the numbers `pk` and `sk`, in three partitions with a stream."""
    name = f"grpc-{uuid.uuid4().hex}"
    client.create_table(
        TableName=name,
        KeySchema=[
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": "sk", "KeyType": "RANGE"},
        ],
        AttributeDefinitions=[
            {"AttributeName": each, "AttributeType": "N"} for each in ("pk", "sk")
        ],
        BillingMode="PAY_PER_REQUEST",
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        Tags=[{"Key": "quorate:partitions", "Value": "3"}],
    )
    client.wait_until_active(name)
    yield name
    client.delete_table(TableName=name)
    client.wait_until_gone(name)


@pytest.fixture
def stub(enforcing):
    """A generated stub that signs nothing."""
    with grpc.insecure_channel(enforcing.grpc, CHANNEL_OPTIONS) as channel:
        yield DynamoDBStub(channel)


@pytest.fixture
def bearer(stub):
    """Makes the metadata for a key; further arguments are those of `bearer_token`."""
    own = stub.Hello(HelloRequest()).cluster_id

    def metadata(key=ROOT_KEY, cluster_id=own, **more):
        return [("authorization", f"Bearer {bearer_token(key, cluster_id, **more)}")]

    return metadata
