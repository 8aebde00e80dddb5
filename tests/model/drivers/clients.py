"""The clients for HTTP and gRPC."""

import gzip
import http.client
import json
import zlib

from router.transports.recognition import target_of
from tests.conformance.pipelines import OVER_GRPC, ClientTransport
from tests.conformance.transports import TIMEOUT_S
from tests.model.checking.session import Answer, expect
from tests.model.notations.requests import Members


class HttpClient:
    """One unsigned connection. A request's own checksum chooses its encoding, so a replay sends the same bytes."""

    def __init__(self, address: str) -> None:
        self._connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
        self.close = self._connection.close

    def send(self, operation: str, members: Members) -> Answer:
        body = json.dumps(members, ensure_ascii=False, separators=(",", ":")).encode()
        headers = {
            "X-Amz-Target": target_of(operation),
            "Content-Type": "application/x-amz-json-1.0",
        }
        match zlib.crc32(body) % 8:
            case 0:
                body, headers["Content-Encoding"] = gzip.compress(body, 1), "gzip"
            case 1:
                headers["Accept-Encoding"] = "gzip"
            case 2 | 3 | 4:
                body = json.dumps(members).encode()  # with escapes and blanks
        self._connection.request("POST", "/", body, headers)
        response = self._connection.getresponse()
        data = response.read()
        expect("checksum", response.headers["x-amz-crc32"], str(zlib.crc32(data)))
        answer = json.loads(gzip.decompress(data) if response.headers["Content-Encoding"] else data)
        if response.status == 200:
            return Answer(answer)
        message = answer.pop("message", "") or answer.pop("Message", "")
        return Answer(answer, answer.pop("__type").rpartition("#")[2], message)


class GrpcClient:
    """Unsigned single calls, pipelines and the Python client. A request's checksum chooses among them."""

    def __init__(self, address: str) -> None:
        self._transports = [kind(address) for kind in OVER_GRPC.values()]

    def close(self) -> None:
        for each in self._transports:
            each.close()

    def send(self, operation: str, members: Members) -> Answer:
        body = json.dumps(members)
        transport = self._transports[zlib.crc32(body.encode()) % len(self._transports)]
        if isinstance(transport, ClientTransport) and not transport.can_send(operation, body):
            transport = self._transports[0]
        outcome = transport.send(operation, body)
        return Answer(outcome.members, outcome.code, outcome.message, outcome.is_cut)
