"""Transports over gRPC's method `Pipeline`: with messages, with JSON, and through the Python client."""

import json
from contextlib import suppress
from itertools import count
from queue import SimpleQueue

from datamodel.api.operations import IMPLEMENTED_OPERATIONS
from proto import dynamodb_pb2
from proto.wire.translate import from_members, to_members
from quorate._client.values import converter, decode_answer, encode_request, plain, typed
from quorate.client import Client
from quorate.errors import ServiceError
from tests.conformance.transports import GrpcTransport, Outcome, outcome_of


class MessagePipeline(GrpcTransport):
    """Serialized messages in one stream, which the first request opens."""

    name = "pipeline"

    def __init__(self, address: str) -> None:
        super().__init__(address)
        self._requests, self._answers, self._ids = SimpleQueue(), None, count(1)

    def exchange(self, **call):
        if self._answers is None:
            self._answers = self._stub.Pipeline(iter(self._requests.get, None))
            assert not next(self._answers).answers
        number = next(self._ids)
        self._requests.put(dynamodb_pb2.PipelineRequest(calls=[{"id": number, **call}]))
        (answer,) = next(self._answers).answers
        assert answer.id == number
        return answer

    def send(self, operation: str, body: str) -> Outcome:
        request = from_members(json.loads(body), getattr(dynamodb_pb2, f"{operation}Request"))
        answer = self.exchange(operation=operation, message=request.SerializeToString())
        if answer.HasField("error"):
            return outcome_of(dynamodb_pb2.ErrorDetail.FromString(answer.message))
        return Outcome(
            to_members(getattr(dynamodb_pb2, f"{operation}Response").FromString(answer.message))
        )

    def close(self) -> None:
        self._requests.put(None)
        super().close()


class JsonPipeline(MessagePipeline):
    """AWS's JSON in one stream."""

    name = "json-pipeline"
    shows_empty_lists = True

    @staticmethod
    def can_send(operation: str, body: str) -> bool:
        return operation in IMPLEMENTED_OPERATIONS and body.encode(errors="ignore").decode() == body

    def send(self, operation: str, body: str) -> Outcome:
        answer = self.exchange(operation=operation, json=body)
        members = json.loads(answer.json or "{}")
        if answer.HasField("error"):
            members = {
                k: v for k, v in members.items() if k not in ("__type", "message", "Message")
            }
        return Outcome(members, answer.error.code, answer.error.message)


def _in_order(value):
    """Return JSON with the members of its sets sorted, since Python's sets forget their order."""
    if isinstance(value, dict):
        return {
            name: sorted(each)
            if name in ("SS", "NS", "BS") and isinstance(each, list)
            else _in_order(each)
            for name, each in value.items()
        }
    return [_in_order(each) for each in value] if isinstance(value, list) else value


def _as_answered(value):
    """Return a plain value as DynamoDB writes it, with no exponents and its sets in order."""
    ((kind, content),) = typed(value).items()
    match kind:
        case "M":
            content = {name: _as_answered(each) for name, each in value.items()}
        case "L":
            content = [_as_answered(each) for each in value]
        case "N":
            content = f"{value:f}"
        case "SS" | "NS" | "BS":
            content = [_as_answered(each)[kind[0]] for each in sorted(value)]
    return {kind: content}


class _ClientWithoutRepeats(Client):
    """Raises the first error. The model provokes throttling that no repeat would outlast."""

    def _send(self, step):
        outcome = super()._send(step)
        if not isinstance(outcome, Exception) and outcome.HasField("error"):
            decode_answer(step.operation, outcome)
        return outcome


class ClientTransport:
    """`quorate.client.Client`, with plain values both ways."""

    name = "client"
    shows_empty_lists = True

    def __init__(self, address: str) -> None:
        self._client = _ClientWithoutRepeats(address)
        self.close = self._client.close

    @staticmethod
    def can_send(operation: str, body: str) -> bool:
        """Whether plain values say the same as the JSON."""
        with suppress(
            ValueError, TypeError, KeyError, AttributeError, ArithmeticError, RecursionError
        ):
            members = json.loads(body)
            said = encode_request(
                operation, converter(f"{operation}Request", plain)(members)
            ).encode()
            return json.dumps(_in_order(json.loads(said))) == json.dumps(_in_order(members))
        return False

    def send(self, operation: str, body: str) -> Outcome:
        members = converter(f"{operation}Request", plain)(json.loads(body))
        try:
            answer = self._client.call(operation, **members)
        except ServiceError as error:
            for holder in (error.members, *error.members.get("CancellationReasons", ())):
                if "Item" in holder:
                    holder["Item"] = _as_answered(holder["Item"])["M"]
            return Outcome(error.members, error.code, error.message)
        return Outcome(converter(f"{operation}Response", _as_answered)(answer))


OVER_GRPC = {
    each.name: each for each in (GrpcTransport, MessagePipeline, JsonPipeline, ClientTransport)
}
