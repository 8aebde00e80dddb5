"""A watch goes back and forth between routers of the previous release and of today with its resume token."""

import grpc
import pytest

from proto.dynamodb_pb2 import WatchRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from router.streams.positions import COMPLETE
from router.streams.resume_tokens import Progress
from tests.conformance.tables import create_request
from tests.local.database import STREAM
from tests.upgrade.regions import A, Region, await_replicas, linked
from tests.upgrade.releases import PREVIOUS, check_out

TABLE = create_request("items", "S", Tags=[{"Key": "quorate:partitions", "Value": "4"}], **STREAM)


@pytest.mark.timeout(600)
def test_each_release_goes_on_from_the_others_token(tmp_path):
    check_out(PREVIOUS, old := tmp_path / "old")
    with linked(Region(tmp_path, A, old)) as (cluster,):
        arn = cluster.db.create_table(**TABLE)["TableDescription"]["LatestStreamArn"]
        await_replicas("items", cluster)
        request = WatchRequest(stream_arn=arn, start="TRIM_HORIZON", heartbeat_ms=500)
        cluster.upgrade("storagenode")  # the admin stays, so the cluster version cannot rise
        # The first two turns leave some partitions without a record.
        for turn, count in enumerate([1, 1, 20, 20]):
            if turn:
                (cluster.replace if turn % 2 else cluster.go_back)("router-0")
            written, seen = [f"{turn}-{number:02}" for number in range(count)], []
            for key in written:
                cluster.db.put_item(TableName="items", Item={"pk": {"S": key}})
            with grpc.insecure_channel(cluster.grpc) as channel:
                call = DynamoDBStub(channel).Watch(request, 60)
                assert next(call).heartbeat_ms == 500
                while len(seen) < count:
                    message = next(call)
                    seen += [each.dynamodb.keys.attributes["pk"].s for each in message.records]
                    request.resume_token = message.resume_token
            assert sorted(seen) == written
            positions = Progress("", request.resume_token).positions
            assert COMPLETE.items() <= positions.items()
