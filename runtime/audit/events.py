"""Builds the parts of CloudTrail's records, and encodes a record as one line of bounded size."""

import json
import re
from base64 import b64encode
from math import isfinite
from typing import Any, Final, TypeAlias

import msgspec

from datamodel.errors import DynamoDBError
from datamodel.formatting import iso_time
from datamodel.policies.principals import Principal, PrincipalKind
from datamodel.protocols.forms import FORM_BYTES_MAX
from datamodel.signatures.claims import loggable_key_id, loggable_message

Event: TypeAlias = dict[str, Any]

OWN_SOURCE: Final = "quorate"
"""The `eventSource` of operations that belong to no AWS service."""
EVENT_BYTES_MAX: Final = 256 << 10
"""Maximum size of an encoded event. A larger one loses its parameters and its response."""
DETAIL_SIZE_MAX: Final = 100_000
"""About this many characters of a call's parameters, and of its response, are kept."""
DETAIL_DEPTH_MAX: Final = 12
STRING_LENGTH_MAX: Final = 24_000
"""Maximum length of one parameter. The largest resource policy fits."""
TEXT_LENGTH_MAX: Final = 1024
"""Maximum length of a user agent or an error message, as in CloudTrail."""
CUT: Final = "[cut]"

_VALUE_SIZE: Final = 16  # what a value counts beside its text, which bounds the number of values
_SECRET_MEMBERS: Final = re.compile(r"Secret|Password|WebIdentityToken|TokenCode|Assertion")
_IDENTITY_TYPES: Final = {
    PrincipalKind.ROOT: "Root",
    PrincipalKind.USER: "IAMUser",
    PrincipalKind.ASSUMED_ROLE: "AssumedRole",
    PrincipalKind.WEB_IDENTITY: "WebIdentityUser",
}


class Attributes(dict[str, Any]):
    """Values by names that a user chose. `details` keeps these names as they are."""


def unknown_identity(claimed_key_id: str) -> Event:
    """Return `userIdentity` of a caller that has proven nothing."""
    is_shown = loggable_key_id(claimed_key_id)
    return {"type": "Unknown"} | ({"accessKeyId": claimed_key_id} if is_shown else {})


def user_identity(principal: Principal) -> Event:
    """Return `userIdentity` of an authenticated caller."""
    identity: Event = {"type": _IDENTITY_TYPES[principal.kind], "principalId": principal.user_id}
    if principal.kind is PrincipalKind.WEB_IDENTITY:
        return identity | {"userName": principal.name, "identityProvider": principal.arn}
    identity |= {
        "arn": principal.arn,
        "accountId": principal.account_id,
        "accessKeyId": principal.access_key_id,
    }
    if principal.kind is PrincipalKind.USER:
        identity["userName"] = principal.name
    if principal.is_temporary:
        identity["sessionContext"] = _session_context(principal)
    return identity


def _session_context(principal: Principal) -> Event:
    created = iso_time(principal.issued_at or 0)
    context: Event = {"attributes": {"creationDate": created, "mfaAuthenticated": "false"}}
    if principal.role_arn is not None:
        context["sessionIssuer"] = {
            "type": "Role",
            "principalId": principal.role_id,
            "arn": principal.role_arn,
            "accountId": principal.account_id,
            "userName": principal.role_arn.rpartition("/")[2],
        }
    if provider := principal.condition_keys.get("aws:federatedprovider"):
        context["webIdFederationData"] = {"federatedProvider": provider, "attributes": {}}
    if source := principal.condition_keys.get("aws:sourceidentity"):
        context["sourceIdentity"] = source
    return context


def error_fields(error: DynamoDBError, code: str = "") -> Event:
    """Return `errorCode` and `errorMessage`. `code` replaces the error's own."""
    code = (code or error.code).replace("AccessDeniedException", "AccessDenied")
    message = loggable_message(error)[:TEXT_LENGTH_MAX]
    return {"errorCode": code} | ({"errorMessage": message} if message else {})


def details(value: Any) -> Any:
    """Copy parameters or a response with CloudTrail's spelling of names, without secrets, and in bounded time."""
    return _Copier().copy(value, 0)


class _Copier:
    def __init__(self) -> None:
        self._left = DETAIL_SIZE_MAX

    def copy(self, value: Any, depth: int) -> Any:
        self._left -= _VALUE_SIZE
        match value:
            case float() if not isfinite(value):  # JSON has no such number
                return str(value)
            case None | bool() | int() | float():
                return value
            case str():
                if STRING_LENGTH_MAX < len(value) <= FORM_BYTES_MAX:
                    # IAM's quotas ignore blanks, so padding could hide a valid policy behind the cut.
                    value = " ".join(value.split())
                self._left -= min(len(value), STRING_LENGTH_MAX)
                return value if len(value) <= STRING_LENGTH_MAX else value[:STRING_LENGTH_MAX] + CUT
            case bytes():
                return self.copy(b64encode(value[:STRING_LENGTH_MAX]).decode(), depth)
            case msgspec.Struct():
                return self.copy(msgspec.structs.asdict(value), depth)
            case dict() if depth < DETAIL_DEPTH_MAX:
                return self._members(value, depth + 1)
            case list() | tuple() if depth < DETAIL_DEPTH_MAX:
                return self._elements(value, depth + 1)
        return CUT

    def _members(self, members: dict[str, Any], depth: int) -> Event:
        copied: Event = {}
        for name, value in members.items():
            if self._left <= 0:
                return copied | {CUT: CUT}
            name = self.copy(name, depth)
            if isinstance(members, Attributes):
                copied[name] = self.copy(value, depth)
            elif value is not None and not _SECRET_MEMBERS.search(name):
                copied[name[:1].lower() + name[1:]] = self.copy(value, depth)
        return copied

    def _elements(self, elements: list[Any] | tuple[Any, ...], depth: int) -> list[Any]:
        copied: list[Any] = []
        for element in elements:
            if self._left <= 0:
                return [*copied, CUT]
            copied.append(self.copy(element, depth))
        return copied


def encode_event(event: Event) -> bytes:
    """Return an event as a line of printable ASCII, so that no user's text can control a terminal."""
    line = json.dumps(event, separators=(",", ":"))
    if len(line) >= EVENT_BYTES_MAX:
        shorter = event | {"requestParameters": {CUT: CUT}, "responseElements": None}
        line = json.dumps(shorter, separators=(",", ":"))
    return f"{line}\n".encode()
