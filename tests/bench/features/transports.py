"""The ways to a router. Requests are encoded before a turn, and answers are decoded after it."""

import re
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from queue import SimpleQueue
from typing import Any
from urllib.parse import urlsplit

import grpc
import msgspec

from proto import dynamodb_pb2
from proto.wire.translate import from_members, to_members
from router.transports.http_connection import IDLE_TIMEOUT_S
from router.transports.recognition import target_of
from tests.bench.capacity.load import Pool, send
from tests.bench.capacity.system import connected
from tests.bench.features.store import IN_FLIGHT_MAX, in_groups
from tests.support.dax import PythonClient

Members = dict[str, Any]
_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)
_NOT_NOW = re.compile(rb'Throttling|ThroughputExceeded|ServiceUnavailable|"UnprocessedItems":\{"')
REPEATING_S_MAX = 120


def _whole_answer_in(received: bytearray) -> bytes | None:
    if (end := received.find(b"\r\n\r\n")) < 0:
        return None
    return received if len(received) >= end + 4 + int(_LENGTH.search(received)[1]) else None


class Http:
    """AWS's JSON. Like an SDK it repeats what was refused for load, and `repeated` counts that."""

    def __init__(self, stack: ExitStack, url: str) -> None:
        self._port, self.repeated = urlsplit(url).port, 0
        self._stack = stack.enter_context(ExitStack())
        self.reconnect()

    def reconnect(self) -> None:
        """Replace the connections, which the router closes if they are long idle."""
        self._stack.close()
        sockets = (connected(self._port) for _ in range(IN_FLIGHT_MAX))
        self._pool = self._stack.enter_context(closing(Pool(sockets, _whole_answer_in)))
        self._connected_at = time.monotonic()

    def encode(self, operation: str, members: Members) -> bytes:
        body = msgspec.json.encode(members)
        return (
            f"POST / HTTP/1.1\r\nHost: 127.0.0.1:{self._port}\r\nX-Amz-Target: {target_of(operation)}\r\n"
            f"Content-Type: application/x-amz-json-1.0\r\nContent-Length: {len(body)}\r\n\r\n"
        ).encode() + body

    def ask(self, requests: Sequence[bytes], in_flight: int) -> list[bytes]:
        if time.monotonic() - self._connected_at > IDLE_TIMEOUT_S / 2:
            self.reconnect()  # one cluster waits while the other is filled
        bodies, left = [b""] * len(requests), range(len(requests))
        deadline = time.monotonic() + REPEATING_S_MAX
        while True:
            results, refused = send(self._pool, [requests[at] for at in left], in_flight), []
            for at, result in zip(left, results, strict=True):
                head, _, bodies[at] = result.answer.partition(b"\r\n\r\n")
                if _NOT_NOW.search(bodies[at], 0, 200) and time.monotonic() < deadline:
                    refused.append(at)
                else:
                    assert head.startswith(b"HTTP/1.1 200"), bodies[at]
            if not (left := refused):
                return bodies
            self.repeated += len(refused)
            time.sleep(0.05)

    def decode(self, answer: bytes) -> Members:
        return msgspec.json.decode(answer)


class Grpc:
    """A call for each request, with messages of protobuf."""

    def __init__(self, stack: ExitStack, address: str) -> None:
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self._channel = stack.enter_context(grpc.insecure_channel(address, options))

    def encode(self, operation: str, members: Members) -> tuple[str, bytes]:
        message = from_members(members, getattr(dynamodb_pb2, f"{operation}Request"))
        return operation, message.SerializeToString()

    def ask(self, requests: Sequence[tuple[str, bytes]], in_flight: int) -> list[tuple[str, bytes]]:
        operation, ended, calls = requests[0][0], SimpleQueue(), []
        method = self._channel.unary_unary(f"/quorate.v1.DynamoDB/{operation}")
        for _, message in requests:
            if len(calls) >= in_flight:
                ended.get()
            calls.append(method.future(message, timeout=60))
            calls[-1].add_done_callback(ended.put)
        return [(operation, each.result()) for each in calls]

    def decode(self, answer: tuple[str, bytes]) -> Members:
        operation, message = answer
        return to_members(getattr(dynamodb_pb2, f"{operation}Response").FromString(message))


class Pipeline(Grpc):
    """One call of gRPC for all requests. Those in flight travel in one message."""

    _FIELD = "message"

    def ask(self, requests: Sequence[tuple[str, bytes]], in_flight: int) -> list[tuple[str, bytes]]:
        calls = [
            dynamodb_pb2.PipelineCall(id=number, operation=operation, **{self._FIELD: message})
            for number, (operation, message) in enumerate(requests)
        ]
        unsent, answers = SimpleQueue(), {}
        method = self._channel.stream_stream("/quorate.v1.DynamoDB/Pipeline")
        received = method(iter(unsent.get, None), timeout=120)
        try:
            for some in in_groups(calls, in_flight):
                unsent.put(dynamodb_pb2.PipelineRequest(calls=some).SerializeToString())
                while len(answers) <= some[-1].id:
                    for each in dynamodb_pb2.PipelineResponse.FromString(next(received)).answers:
                        assert not each.HasField("error"), each.error
                        answers[each.id] = getattr(each, self._FIELD)
        finally:
            unsent.put(None)
        return [(each.operation, answers[each.id]) for each in calls]


class JsonPipeline(Pipeline):
    """The same with AWS's JSON in place of messages, as the Python client sends it."""

    _FIELD = "json"

    def encode(self, operation: str, members: Members) -> tuple[str, bytes]:
        return operation, msgspec.json.encode(members)

    def decode(self, answer: tuple[str, bytes]) -> Members:
        return msgspec.json.decode(answer[1])


class Dax:
    """AWS's client for Python, with one request in flight."""

    def __init__(self, stack: ExitStack, url: str) -> None:
        self._client = stack.enter_context(closing(PythonClient(url)))

    def encode(self, operation: str, members: Members) -> tuple[str, str]:
        return operation, msgspec.json.encode(members).decode()

    def ask(self, requests: Sequence[tuple[str, str]], in_flight: int) -> list[Members]:
        outcomes = [self._client.send(*each) for each in requests]
        for each in outcomes:
            assert not each.code, each
        return [each.members for each in outcomes]

    def decode(self, answer: Members) -> Members:
        return answer
