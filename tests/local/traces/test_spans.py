"""The spans of requests to a router and one storage node, in one process. `test_traces.py` has the followers."""

import asyncio
import json
import random
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from proto.wire.features import TRACES
from quorate._local.flags import parse_flags
from router.context import RequestContext
from router.dispatch import Dispatcher
from router.tracing.sampling import TRACES_PER_SECOND_MAX, sampling
from runtime.process.platform import Platform
from runtime.tracing.otlp import encode_request
from runtime.tracing.spans import Tracer
from tests.local.database import HERE, Database, on_loop, started
from tests.local.strong_tables.in_process import make_strong
from tests.local.traces.collector import decode, shape, trace_id, traceparent
from tests.support.strong_tables import REGIONS_FLAG

SECRET = "hunter2"
KEY = {"pk": {"S": SECRET}}
LOGGED = ("ask Write", [("serve Write", [("sync log", [])])])


class Asking(RequestContext):
    """A client with a `traceparent`."""

    def __init__(self, header: str) -> None:
        super().__init__(b"R" * 52)
        self._header = header.encode()

    def trace_header(self) -> bytes:
        return self._header


class Traced(Database):
    """A database whose spans are kept in `encoded`."""

    def __init__(self, *arguments) -> None:
        self.encoded = []
        chance = random.Random()
        tracer = Tracer(time.time, chance, self.encoded.append)
        machine = Platform(
            now=time.monotonic, wall_clock=time.time, random_bytes=chance.randbytes, tracer=tracer
        )
        flags = parse_flags(arguments)
        flags.trace_sample = 0.0
        super().__init__(flags, machine)

    async def spans_of(self, operation, **members):
        """The spans of a request whose client samples it."""
        self.encoded.clear()
        done = asyncio.get_running_loop().create_future()
        body, context = json.dumps(members).encode(), Asking(traceparent(5))
        self.dispatch(HERE, operation, body, context, lambda *reply: done.set_result(reply))
        await done
        body = encode_request({}, self.encoded)
        assert SECRET.encode() not in body
        spans = decode(body)
        assert {span.trace for span in spans} <= {trace_id(5)}
        return spans


@asynccontextmanager
async def traced(*arguments):
    database = Traced(*arguments)
    await database.start()
    try:
        await database.create()
        yield database
    finally:
        await database.stop()


@on_loop
async def test_each_call_to_a_partition_is_a_span_below_the_requests():
    async with traced() as database:
        spans = await database.spans_of("PutItem", TableName="items", Item=KEY)
        assert shape(spans) == [("DynamoDB/PutItem", [LOGGED])]
        sync, serve, ask, root = spans
        assert root.start_ns <= ask.start_ns <= serve.start_ns <= sync.start_ns
        assert sync.end_ns <= serve.end_ns <= ask.end_ns <= root.end_ns
        assert root.attributes == {
            "rpc.service": "DynamoDB",
            "rpc.method": "PutItem",
            "aws.request_id": "R" * 52,
            "http.response.status_code": 200,
        }
        place = {
            "quorate.partition": ask.attributes["quorate.partition"],
            "quorate.answer": "Written",
        }
        assert ask.attributes == {**place, "db.collection.name": "items", "quorate.attempts": 1}
        assert serve.attributes == {**place, "quorate.role": "leader"}

        one = {"TableName": "items", "Key": KEY}
        for operation, members, kind in (
            ("GetItem", one, "Get"),
            ("BatchGetItem", {"RequestItems": {"items": {"Keys": [KEY]}}}, "GetEach"),
            ("TransactGetItems", {"TransactItems": [{"Get": one}]}, "GetTogether"),
            ("ExecuteStatement", {"Statement": f"SELECT * FROM items WHERE pk = '{SECRET}'"}, None),
        ):
            ((root_name, [(asked, [(served, [])])]),) = shape(
                await database.spans_of(operation, **members)
            )
            kind = kind or asked.removeprefix("ask ")
            assert (root_name, asked, served) == (
                f"DynamoDB/{operation}",
                f"ask {kind}",
                f"serve {kind}",
            )
        spans = await database.spans_of("TransactWriteItems", TransactItems=[{"Delete": one}])
        assert shape(spans) == [("DynamoDB/TransactWriteItems", [LOGGED])]

        database.encoded.clear()
        await database.put("untraced")
        assert await database.keys() == ["untraced"]
        assert not database.encoded


@on_loop
async def test_a_refusal_is_told_by_its_code_alone():
    async with traced() as database:
        spans = await database.spans_of(
            "PutItem",
            TableName="items",
            Item=KEY,
            ConditionExpression=f"attribute_exists({SECRET})",
        )
        assert shape(spans) == [("DynamoDB/PutItem", [("ask Write", [("serve Write", [])])])]
        codes = {span.attributes["quorate.refusal"] for span in spans}
        assert codes == {"ConditionalCheckFailedException"}
        assert not any(span.is_error for span in spans)

        (root,) = await database.spans_of("GetItem", TableName=f"{SECRET}!", Key=KEY)
        assert root.attributes["quorate.refusal"] == "ValidationException"
        assert not await database.spans_of(SECRET)

        database.router(HERE).client._stopped = True
        spans = await database.spans_of("GetItem", TableName="items", Key=KEY)
        assert [(span.is_error, span.attributes["error.type"]) for span in spans] == [
            (True, "Unavailable"),
            (True, "ServiceUnavailable"),
        ]


@on_loop
async def test_without_a_collector_nothing_stands_in_the_way():
    async with started() as database:
        assert database.router(HERE).dispatch.__func__ is Dispatcher.dispatch
        await database.create()
        (link,) = database.router(HERE).client._map.nodes.values()
        assert not link.features & TRACES


class Sampled:
    """The sampling before a dispatcher that only notes which way each request came. A request takes `step_s`."""

    def __init__(self, share: float | None, step_s: float = 1.0) -> None:
        self.traced, self.time_s, self._step_s = [], 0.0, step_s
        services = SimpleNamespace(now=lambda: self.time_s, with_clients=lambda _: None)
        dispatcher = SimpleNamespace(
            dispatch=lambda *_: self.traced.append(False),
            dispatch_with=lambda *_: self.traced.append(True),
        )
        tracer = Tracer(float, random.Random(4), print)
        self._dispatch = sampling(tracer, share, services, dispatcher)

    def count(self, requests: int, header: str = "") -> int:
        self.traced.clear()
        context = Asking(header)
        for _ in range(requests):
            self.time_s += self._step_s
            self._dispatch("GetItem", b"", context, print)
        assert len(self.traced) == requests
        return sum(self.traced)


@pytest.mark.parametrize(
    ("share", "requests", "least", "most"),
    [(0, 500, 0, 0), (1e-320, 500, 0, 0), (0.01, 30_000, 240, 360), (0.5, 1000, 440, 560), (1, 100, 100, 100)],
)  # fmt: skip
def test_the_sample_has_its_share(share, requests, least, most):
    assert least <= Sampled(share).count(requests) <= most


def test_the_default_sample_is_a_hundredth_and_ten_a_second_at_most():
    assert 240 <= Sampled(None).count(30_000) <= 360
    assert 27 <= Sampled(None, step_s=1 / 20_000).count(60_000) <= 30
    assert 520 <= Sampled(0.01, step_s=1 / 10_000).count(60_000) <= 680
    assert Sampled(None, step_s=0.0).count(50, traceparent(1)) == 50


def test_a_client_decides_unless_its_header_is_malformed():
    assert Sampled(0).count(5, traceparent(1)) == 5
    assert Sampled(1).count(5, traceparent(1, "00")) == 0
    assert Sampled(1).count(5, traceparent(1, "02")) == 0
    assert Sampled(1).count(5, "nonsense") == 5
    assert Sampled(0).count(5, traceparent(0)) == 0


def test_clients_cannot_ask_for_more_traces_than_the_limit():
    router = Sampled(0, step_s=0.0)
    assert router.count(TRACES_PER_SECOND_MAX + 50, traceparent(1)) == TRACES_PER_SECOND_MAX
    router.time_s += 1
    assert router.count(3, traceparent(1)) == 3


@on_loop
async def test_a_request_on_a_strong_table_is_traced_into_the_stretch_cluster():
    async with traced(REGIONS_FLAG) as database:
        await make_strong(database)
        spans = await database.spans_of("PutItem", TableName="items", Item=KEY)
        assert "serve Write" in [span.name for span in spans]
        asked = [span for span in spans if span.name == "ask Write"]
        assert {span.attributes["db.collection.name"] for span in asked} == {"items"}
