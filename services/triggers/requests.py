"""Decodes and checks the requests of Lambda. `service_model.json` comes from `datamodel.api.generate`."""

import importlib.resources
import json
import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import parse_qs

import msgspec

from catalog.triggers.rows import Members
from datamodel.api.shape_checks import checked_members
from services.triggers.errors import InvalidContent, InvalidValue, TooLarge

PAYLOAD_BYTES_MAX: Final = 6 << 20
"""AWS's limit for an event, and for a function's answer."""
VALUES_MAX: Final = 20_000
"""The most JSON values of a request, estimated by its commas.

They are checked on the router's event loop, and no real request comes near this.
"""
TAGS_MAX: Final = 50
"""AWS's limit for the tags of one resource."""

_MODEL: Final[dict[str, Any]] = json.loads(
    importlib.resources.files(__package__).joinpath("service_model.json").read_bytes()
)
_SHAPES: Final = _MODEL["shapes"] | {
    # In the order of the service's message.
    "EventSourcePosition": {"type": "string", "enum": ["LATEST", "AT_TIMESTAMP", "TRIM_HORIZON"]},
    "UUIDString": {"type": "string"},
}
_IN_QUERY: Final = (
    *("Arn", "CompatibleArchitecture", "CompatibleRuntime", "EventSourceArn", "FunctionName"),
    *("FunctionVersion", "Marker", "MaxItems", "Qualifier"),
)
_NUMBERS: Final = ("MaxItems", "VersionNumber")


def decode(operation: str, in_head: Mapping[str, str], query: bytes, body: bytes) -> Members:
    """Return the members of a request, given those in its path and headers. Invoke's payload is only checked."""
    if operation == "Invoke":
        if len(body) > PAYLOAD_BYTES_MAX:
            raise TooLarge(
                f"Request must be smaller than {PAYLOAD_BYTES_MAX} bytes for the InvokeFunction operation"
            )
        _json(body, msgspec.Raw)
        body = b""
    if body.count(b",") > VALUES_MAX:
        raise InvalidValue(f"The request has more than {VALUES_MAX} values")
    members: Members = _json(body, dict)
    for name, values in parse_qs(query.decode("latin-1")).items():
        if name == "tagKeys":
            members["TagKeys"] = values
        elif name in _IN_QUERY:
            members[name] = _typed(name, values[-1])
    members |= {name: _typed(name, text) for name, text in in_head.items()}
    return checked_members(
        _SHAPES, _MODEL["operations"][operation]["input"], msgspec.json.encode(members)
    )


def _typed(member: str, text: str) -> int | str:
    return int(text) if member in _NUMBERS and re.fullmatch(r"-?[0-9]{1,18}", text) else text


def _json(body: bytes, kind: type) -> Any:
    try:
        return msgspec.json.decode(body or b"{}", type=kind)
    except (ValueError, RecursionError) as error:
        raise InvalidContent(f"Could not parse request body into json: {error}") from None


def checked_tags(tags: dict[str, str]) -> dict[str, str]:
    """Return all tags of a resource, or raise `InvalidValue`."""
    if len(tags) > TAGS_MAX:
        raise InvalidValue("Number of tags exceeds resource tag limit.")
    if any(not 0 < len(key) <= 128 or key.lower().startswith("aws:") for key in tags):
        raise InvalidValue("A tag's key has 1 to 128 characters, and does not begin with aws:")
    return tags
