"""A watch goes back and forth between the previous release and this one with its resume token."""

import grpc

from proto.dynamodb_pb2 import WatchRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from router.streams.positions import COMPLETE
from router.streams.resume_tokens import Progress
from tests.conformance.tables import create_request
from tests.local.database import STREAM
from tests.local.process import running_local
from tests.support.enforcing import Server
from tests.upgrade.releases import PREVIOUS, check_out, python_of

TABLE = create_request("items", "S", Tags=[{"Key": "quorate:partitions", "Value": "4"}], **STREAM)


def test_each_release_goes_on_from_the_others_token(tmp_path):
    check_out(PREVIOUS, tmp_path / "old")
    old = python_of(tmp_path / "old")
    request = WatchRequest(start="TRIM_HORIZON", heartbeat_ms=500)
    # The first two turns leave some partitions without a record.
    for turn, (python, count) in enumerate([(old, 1), ("", 1), (old, 20), ("", 20)]):
        with (
            running_local(f"--data-dir={tmp_path / 'data'}", python=python) as local,
            grpc.insecure_channel(local.grpc) as channel,
        ):
            client = Server(local.http, local.grpc).client("dynamodb")
            if not turn:
                made = client.create_table(**TABLE)["TableDescription"]
                request.stream_arn = made["LatestStreamArn"]
            written, seen = [f"{turn}-{number:02}" for number in range(count)], []
            for key in written:
                client.put_item(TableName="items", Item={"pk": {"S": key}})
            call = DynamoDBStub(channel).Watch(request, 60)
            assert next(call).heartbeat_ms == 500
            while len(seen) < count:
                message = next(call)
                seen += [each.dynamodb.keys.attributes["pk"].s for each in message.records]
                request.resume_token = message.resume_token
            assert sorted(seen) == written
            positions = Progress("", request.resume_token).positions
            assert COMPLETE.items() <= positions.items()
