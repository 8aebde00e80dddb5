"""AWS's query protocol. A request is a form whose `Version` and `Action` name the operation; an answer is XML."""

import re
from collections.abc import Mapping
from typing import Any, Final

from datamodel.errors import DynamoDBError
from datamodel.protocols import forms
from datamodel.protocols.base import Failure, WireProtocol
from datamodel.protocols.errors import InvalidAction, fault_side, status_and_code
from datamodel.protocols.shapes import Model
from datamodel.protocols.steps import Steps
from datamodel.protocols.writing import Xml, write_output, write_texts, write_untyped

_XML: Final = Xml()


class Query(WireProtocol):
    """The query protocol.

    Attributes:
        version: The version of the service's API. Nothing else in a form identifies the service.
    """

    content_type = b"text/xml"

    def __init__(self, documentation_url: str, version: str, bytes_max: int | None = None) -> None:
        """Create it.

        Args:
            documentation_url: The XML namespace of answers, up to the version.
            version: Such as `2010-05-08`.
            bytes_max: How many bytes of a form are searched for its version and action. None means all.
        """
        self.version = version
        self._namespace = f"{documentation_url}/{version}/"
        self._bytes_max = bytes_max

    def has_version(self, form: bytes) -> bool:
        """Return whether a form names this service's version. Any bytes are safe to pass."""
        return f"&Version={self.version}&".encode() in self._searched(form)

    def operation_in_form(self, form: bytes) -> str:
        """Return the action of a form without decoding it; empty if it has none. Any bytes are safe to pass."""
        action = re.search(rb"&Action=(\w{1,128})&", self._searched(form))
        return action[1].decode() if action else ""

    def _searched(self, form: bytes) -> bytes:
        return b"&%b&" % form[: self._bytes_max]

    def unknown_operation(self, model: Model, operation: str) -> InvalidAction:
        """Return the error for an operation that has no handler."""
        if operation in model.operations:
            return InvalidAction(f"Quorate does not support {operation}.")
        return _not_found(operation, self.version)

    def decode(self, model: Model, operation: str, body: bytes) -> Steps[Any]:
        """See `WireProtocol`."""
        return forms.decode(model.shapes, model.operations[operation]["input"], body)

    def decode_strictly(self, model: Model, operation: str, body: bytes) -> dict[str, Any]:
        """Return the members of a small form by the stricter rules of `forms.take_members`.

        Raises:
            MalformedInput: The body is not a form within the limits, or a value has the wrong type.
            InvalidAction: The form names another action or version.
        """
        fields = forms.distinct_fields(body)
        version = fields.get("Version", "NO_VERSION_SPECIFIED")
        if (fields.get("Action"), version) != (operation, self.version):
            raise _not_found(operation, version)
        shape = model.operations[operation].get("input")
        return {} if shape is None else forms.take_members(model.shapes, shape, fields)

    def encode(
        self, model: Model, operation: str, answer: Mapping[str, Any], request_id: bytes
    ) -> Steps[bytes]:
        """See `WireProtocol`."""
        result = None
        if "output" in model.operations[operation]:
            result = yield from write_output(_XML, model, operation, answer)
        return self._response(operation, result, request_id)

    def encode_untyped(
        self, operation: str, answer: Mapping[str, Any] | None, request_id: bytes
    ) -> bytes:
        """Return the body of a successful answer for a service whose model has no output shapes.

        `answer` is as `writing.write_untyped` takes it, or None for an operation without output.
        """
        result = None if answer is None else write_untyped(_XML, answer)
        return self._response(operation, result, request_id)

    def encode_error(self, error: DynamoDBError, request_id: bytes) -> Failure:
        """See `WireProtocol`."""
        status, code = status_and_code(error)
        fault = write_texts(
            _XML, {"Type": fault_side(status), "Code": code, "Message": error.message}
        )
        content = {"Error": fault, "RequestId": request_id}
        return Failure(status, self._document("ErrorResponse", content))

    def _response(self, operation: str, result: bytes | None, request_id: bytes) -> bytes:
        content = {} if result is None else {f"{operation}Result": result}
        content["ResponseMetadata"] = _XML.structure({"RequestId": request_id})
        return self._document(f"{operation}Response", content)

    def _document(self, root: str, content: Mapping[str, bytes]) -> bytes:
        start, end = f'<{root} xmlns="{self._namespace}">', f"</{root}>\n"
        return start.encode() + _XML.structure(content) + end.encode()


def _not_found(operation: str, version: str) -> InvalidAction:
    return InvalidAction(f"Could not find operation {operation[:128]} for version {version[:64]}")
