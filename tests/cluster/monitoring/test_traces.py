"""Traces of a real cluster of three storage nodes, as a collector gets them. The tests run in their order."""

import os
from unittest import mock

import grpc
import pytest

from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from tests.cluster.harness import http_get, running_cluster
from tests.conformance.tables import create_request
from tests.local.traces.collector import CLIENT_SPAN, children, collecting, shape, traceparent
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(900)

TIMEOUT_S = 120
SECRET = "hunter2"
SYNC = ("sync log", [])
FOLLOWED = ("follow Write", [SYNC])


def write_shape(operation: str, followers: int = 2) -> list:
    served = ("serve Write", [*[FOLLOWED] * followers, SYNC])
    return [(f"DynamoDB/{operation}", [("ask Write", [served])])]


class Scene:
    """A cluster with a table `orders`, and its collector."""

    def __init__(self, cluster, collector) -> None:
        self.cluster, self.collector = cluster, collector
        self.db = cluster.client()
        self._header = ""
        self._number = 0
        self.db.meta.events.register("before-sign.dynamodb", self._add_header)
        self.db.create_table(**create_request("orders", "S"))
        self.db.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})

    def _add_header(self, request, **_) -> None:
        if self._header:
            request.headers["TraceParent"] = self._header

    def put(self, key: str = SECRET, size: int = 10) -> dict:
        item = {"pk": {"S": key}, SECRET: {"S": SECRET * size}}
        return self.db.put_item(TableName="orders", Item=item)

    def put_by_grpc(self) -> None:
        request = dynamodb_pb2.PutItemRequest(table_name="orders")
        request.item.attributes["pk"].s = SECRET
        with grpc.insecure_channel(self.cluster.grpc) as channel:
            stub = dynamodb_pb2_grpc.DynamoDBStub(channel)
            stub.PutItem(request, metadata=[("traceparent", self._header)])

    def trace(self, act, expected: list):
        """The spans of what `act` asks for, and its result. A retry on a starved machine has another shape."""
        for _ in range(5):
            self._number += 1
            self._header = traceparent(self._number)
            result = act()
            self._header = ""
            try:
                wait_until(lambda: shape(self.collector.trace(self._number)) == expected, 15, "")
                break
            except AssertionError:
                print("another shape:", shape(self.collector.trace(self._number)))
        spans = self.collector.trace(self._number)
        assert shape(spans) == expected
        assert not any(SECRET.encode() in body for _, _, body in self.collector.posts)
        return spans, result

    def counted(self, name: str, what: str) -> float:
        text = http_get(self.cluster.process(name)["metrics"], 30)[1]
        return float(text.partition(f"\nquorate_trace_spans_{what}_total ")[2].split()[0])


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with collecting() as collector:
        variables = {"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, "QUORATE_HISTORY_DAYS": "0"}
        flags = ("--no-restart", "--trace-sample=0")
        with (
            mock.patch.dict(os.environ, variables),
            running_cluster(tmp_path_factory.mktemp("traces"), *flags) as cluster,
        ):
            yield Scene(cluster, collector)


def named(spans, name):
    return [span for span in spans if span.name == name]


def test_a_put_is_one_trace_through_router_leader_and_both_followers(scene):
    spans, answer = scene.trace(scene.put, write_shape("PutItem"))
    (root,), (ask,) = children(spans, CLIENT_SPAN), named(spans, "ask Write")
    (serve,), follows = named(spans, "serve Write"), named(spans, "follow Write")
    assert len({span.id for span in spans}) == len(spans) == 8
    assert root.attributes["aws.request_id"] == answer["ResponseMetadata"]["RequestId"]
    assert root.resource["service.name"] == "quorate-router"
    assert serve.process == scene.cluster.leader_of(ask.attributes["quorate.partition"])
    nodes = {process["name"] for process in scene.cluster.processes("storagenode")}
    assert {span.process for span in (serve, *follows)} == nodes
    assert [span.attributes["quorate.role"] for span in follows] == ["follower"] * 2
    by_id = {span.id: span for span in spans}
    for span in spans:
        assert span is root or by_id[span.parent].start_ns <= span.start_ns <= span.end_ns
    syncs = named(spans, "sync log")
    assert all(sync.process == by_id[sync.parent].process for sync in syncs)
    assert sum(sync.end_ns <= serve.end_ns for sync in syncs) >= 2, "a majority had it on disk"
    assert serve.end_ns <= ask.end_ns <= root.end_ns
    for span in sorted(spans, key=lambda span: span.start_ns):
        since_ms, ms = (span.start_ns - root.start_ns) / 1e6, (span.end_ns - span.start_ns) / 1e6
        print(f"{span.name:18} {span.process:16} at {since_ms:7.2f} ms for {ms:7.2f} ms")


def test_large_items_grpc_and_reads(scene):
    scene.trace(lambda: scene.put(size=55_000), write_shape("PutItem"))
    scene.trace(scene.put_by_grpc, write_shape("PutItem"))
    spans, answer = scene.trace(
        lambda: scene.db.get_item(
            TableName="orders", Key={"pk": {"S": SECRET}}, ConsistentRead=True
        ),
        [("DynamoDB/GetItem", [("ask Get", [("serve Get", [])])])],
    )
    assert answer["Item"] == {"pk": {"S": SECRET}}
    assert named(spans, "serve Get")[0].attributes["quorate.role"] == "leader"


def test_requests_are_served_while_the_collector_hangs(scene):
    scene.collector.answers.clear()
    posts = len(scene.collector.posts)
    scene._header = traceparent(1000)
    scene.put()
    wait_until(lambda: len(scene.collector.posts) >= posts + 4, TIMEOUT_S, "all processes post")
    for number in range(20):
        scene.put(str(number))
    scene._header = ""
    assert not scene.collector.trace(1000)
    scene.collector.answers.set()

    def roots():
        return {span.id for span in children(scene.collector.trace(1000), CLIENT_SPAN)}

    wait_until(lambda: len(roots()) >= 21, TIMEOUT_S, "the spans arrive afterwards")
    assert scene.counted(scene.cluster.processes("router")[0]["name"], "exported") > 0


def test_a_node_without_traces_is_told_nothing_and_a_new_leader_is_traced(scene):
    cluster = scene.cluster
    spans, _ = scene.trace(scene.put, write_shape("PutItem"))
    leader = named(spans, "serve Write")[0].process
    cluster.kill(leader)
    scene.trace(scene.put, write_shape("PutItem", followers=1))
    with mock.patch.dict(os.environ, QUORATE_TRACE_ENDPOINT="off"):
        cluster.restart(leader)
    cluster.wait_process_ready(leader, TIMEOUT_S)
    scene.collector.spans.clear()
    scene._header = traceparent(2000)
    for number in range(20):
        scene.put(str(number))
    scene._header = ""
    router = cluster.processes("router")[0]["name"]
    cluster.terminate(router)
    assert len(children(scene.collector.trace(2000), CLIENT_SPAN)) >= 20, "sent when it stopped"
    assert leader not in {span.process for span in scene.collector.spans}
    log = cluster.log_path.read_text()
    assert log.count("traces are on") == 4
    assert "unexpected message" not in log
    assert "bad frame" not in log
