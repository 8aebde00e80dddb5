"""Turns a call of an admin's gRPC service into an audit event."""

from collections.abc import Callable
from typing import Final

from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from admin.control.access.gate import AdminCall
from catalog.access_rows import AuthMode
from datamodel.errors import DynamoDBError
from datamodel.signatures.claims import read_claim
from proto import admin_pb2
from runtime.audit.events import (
    OWN_SOURCE,
    TEXT_LENGTH_MAX,
    Event,
    details,
    error_fields,
    unknown_identity,
    user_identity,
)
from runtime.audit.trail import Trail

REPEAT_S: Final = 900.0
"""Minimum interval between two records of the same console call by the same caller."""
REPEATS_MAX: Final = 1000
"""Maximum number of console calls remembered to suppress repeats. At this number all are forgotten."""

_OF_THE_PAST: Final = ("ChooseMoment", "ReadChanges", "ReadItemHistory", "ReadItems")
_READING: Final = frozenset(
    {
        *_OF_THE_PAST,
        "Advise",
        "ClusterStatus",
        "CollectBundle",
        "CompareRegions",
        "DescribeAccess",
        "DescribeEncryption",
        "DescribeErasures",
        "Diagnose",
        "HotPartitions",
        "ListBackups",
        "ReadAuditTable",
        "Regions",
        "SlowRequests",
        "Usage",
        "VerifyBackup",
    }
)
_KEYS_OF_ITEMS: Final = ("key", "partitionKeys", "prefixes", "after")
"""The members of requests that hold keys of items. The trail has those only from routers, with `--audit-items`."""


def record_call(trail: Trail, records_while_open: bool, call: AdminCall) -> None:
    """Record a call that has ended. A change of the mode is recorded even if it begins in the mode `open`."""
    if call.mode is AuthMode.OPEN and not records_while_open and call.method != "SetAuthMode":
        return
    request = call.request
    parameters = details(MessageToDict(request) if isinstance(request, Message) else request)
    if parameters and call.method in (*_OF_THE_PAST, "Erase", "ReadAuditTable"):
        parameters = {name: each for name, each in parameters.items() if name not in _KEYS_OF_ITEMS}
    event = {
        "userIdentity": _identity(call),
        "eventSource": OWN_SOURCE,
        "eventName": call.method,
        "sourceIPAddress": call.source_ip,
        "userAgent": call.user_agent[:TEXT_LENGTH_MAX],
        "requestParameters": parameters or None,
        "responseElements": None,
        "readOnly": call.method in _READING,
    }
    is_anonymous = call.principal is None and call.request is None
    trail.record(event | _outcome(call), is_anonymous=is_anonymous)


class Recorder:
    """Records calls, but leaves out the successes that an open page of the console repeats."""

    def __init__(self, trail: Trail, records_while_open: bool, now: Callable[[], float]) -> None:
        self._trail = trail
        self._records_while_open = records_while_open
        self._now = now
        self._seen: set[tuple[object, ...]] = set()
        self._seen_since = now()

    def observe(self, call: AdminCall) -> None:
        """Record a call that has ended. This is one of the gate's observers."""
        if call.is_of_console and call.failure is None:
            if self._now() - self._seen_since >= REPEAT_S or len(self._seen) >= REPEATS_MAX:
                self._seen_since = self._now()
                self._seen.clear()
            who = call.source_ip, repr(_identity(call))
            kind = (*who, call.signed.path, call.signed.payload_hash)
            if kind in self._seen:
                return
            self._seen.add(kind)
        record_call(self._trail, self._records_while_open, call)

    def record_verification(
        self, record: admin_pb2.Verification, mode: AuthMode, call: AdminCall | None
    ) -> None:
        """Record how the verification of one backup has ended. `call` is None for a scheduled one."""
        if mode is AuthMode.OPEN and not self._records_while_open:
            return
        service = {"type": "AWSService", "invokedBy": OWN_SOURCE}
        event = {
            "eventType": "AwsServiceEvent",
            "userIdentity": service if call is None else _identity(call),
            "eventSource": OWN_SOURCE,
            "eventName": "BackupVerification",
            "sourceIPAddress": "" if call is None else call.source_ip,
            "serviceEventDetails": details(MessageToDict(record)),
            "readOnly": True,
        }
        self._trail.record(event)


def _identity(call: AdminCall) -> Event:
    if call.principal is not None:
        return user_identity(call.principal)
    try:
        return unknown_identity(read_claim(call.signed).signer.access_key_id)
    except DynamoDBError:
        return unknown_identity("")


def _outcome(call: AdminCall) -> Event:
    if call.refusal is not None and (call.is_refused or call.request is None):
        return error_fields(call.refusal) | {"additionalEventData": {"refused": "wholly"}}
    outcome: Event = {}
    if call.failure is not None:
        outcome["errorCode"], message = call.failure
        # SetAuthMode checks signatures itself, and its refusal may quote one.
        if call.principal is not None or call.method != "SetAuthMode":
            outcome["errorMessage"] = message[:TEXT_LENGTH_MAX]
    if call.refusal is not None:
        outcome["additionalEventData"] = {"wouldBeRefused": error_fields(call.refusal)}
    return outcome
