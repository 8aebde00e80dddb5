"""`quorate.client` against a real cluster: answers beyond gRPC's default limit, and the details of errors."""

import grpc
import pytest

from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from quorate.client import CHANNEL_OPTIONS, error_detail
from tests.cluster.fault_table import create_table
from tests.cluster.workload import WireClient

GRPC_DEFAULT_BYTES_MAX = 4 << 20


@pytest.fixture
def dynamodb(cluster):
    with grpc.insecure_channel(cluster.grpc, options=CHANNEL_OPTIONS) as channel:
        yield dynamodb_pb2_grpc.DynamoDBStub(channel)


def test_an_answer_of_more_than_4_mb_arrives(cluster, dynamodb):
    client = WireClient(cluster.http)
    request = dynamodb_pb2.BatchGetItemRequest()
    names = [f"public-client-{number}" for number in range(6)]
    for name in names:
        create_table(cluster, 1, name)
        request.request_items[name].consistent_read = True
        for key in "ab":
            item = {"pk": {"S": key}, "pad": {"S": "x" * 360_000}}
            client.call("PutItem", TableName=name, Item=item)
            request.request_items[name].keys.add().attributes["pk"].s = key
    assert dynamodb.BatchGetItem(request, timeout=30).ByteSize() > GRPC_DEFAULT_BYTES_MAX
    for name in names:
        client.call("DeleteTable", TableName=name)
    client.close()


def test_a_failed_call_names_its_exception(dynamodb):
    request = dynamodb_pb2.DescribeTableRequest(table_name="public-client-none")
    with pytest.raises(grpc.RpcError) as failed:
        dynamodb.DescribeTable(request, timeout=30)
    assert error_detail(failed.value).code == "ResourceNotFoundException"
