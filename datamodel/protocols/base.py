"""The interface of a wire protocol, as one service speaks it."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, NamedTuple

from datamodel.errors import DynamoDBError
from datamodel.protocols.shapes import Model
from datamodel.protocols.steps import Steps


class Failure(NamedTuple):
    """An error as it is sent. `query_error` and `error_type` are `x-amzn-` headers, or empty."""

    status: int
    body: bytes
    query_error: bytes = b""
    error_type: bytes = b""


class WireProtocol(ABC):
    """One protocol with the names that one service has in it.

    Operations are named without their service, as in `GetMetricData`. Members are those of the service model, with
    times as Unix seconds. Each subclass also has a method that finds the operation in a request. What that method
    takes (a header, a form, a path) depends on the protocol.

    Attributes:
        content_type: The media type of answers.
    """

    content_type: bytes

    @abstractmethod
    def decode(self, model: Model, operation: str, body: bytes) -> Steps[Any]:
        """Return the members of a request. Their types and constraints are not checked yet.

        Raises:
            MalformedInput: The body is not valid in this protocol.
            RequestTooLarge: The body has too many values.
        """

    @abstractmethod
    def encode(
        self, model: Model, operation: str, answer: Mapping[str, Any], request_id: bytes
    ) -> Steps[bytes]:
        """Return the body of a successful answer. Members that are None are left out."""

    @abstractmethod
    def encode_error(self, error: DynamoDBError, request_id: bytes) -> Failure:
        """Return a service's own error, or a common one such as a wrong signature, as it is sent."""
