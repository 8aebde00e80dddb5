"""Turns the body of a CloudWatch request, in any of its three protocols, into checked members."""

from typing import Any, Final

from datamodel.protocols.base import WireProtocol
from datamodel.protocols.errors import RequestTooLarge
from datamodel.protocols.steps import Steps
from services.cloudwatch.api.checks import checked
from services.cloudwatch.api.shapes import MODEL

BODY_BYTES_MAX: Final = 5 << 20
"""The largest body, after decompression. The service documents 1 MB and takes this much."""


def read_request(protocol: WireProtocol, operation: str, body: bytes) -> Steps[dict[str, Any]]:
    """Return the checked members of a request for a supported operation. Raises `QueryError`."""
    if len(body) > BODY_BYTES_MAX:
        raise RequestTooLarge(f"Request size {len(body)} exceeded {BODY_BYTES_MAX} bytes")
    decoded = (yield from protocol.decode(MODEL, operation, body)) if body else {}
    return (yield from checked(operation, decoded))
