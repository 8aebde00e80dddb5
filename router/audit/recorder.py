"""Turns the calls that a router has answered into audit events."""

import re
from collections.abc import Iterable
from typing import Any, Final
from xml.etree.ElementTree import Element, fromstring

import msgspec

from catalog.access_rows import AuthMode
from catalog.tables.table_descriptions import table_arn
from datamodel.api.operations import BY_NAME, Access
from datamodel.api.table_names import TABLE_ARN
from datamodel.errors import AccessDeniedError, DynamoDBError
from datamodel.protocols.errors import status_and_code
from router.access.long_calls import LongCall
from router.access_control import REPORT_INTERVAL_S, AccessControl
from router.audit.items import Part, describe_part, failures_of, parts_of
from router.context import Caller
from router.services.table import SERVICES, Audit, AwsService, service_of
from runtime.audit.events import (
    OWN_SOURCE,
    TEXT_LENGTH_MAX,
    Event,
    details,
    error_fields,
    unknown_identity,
    user_identity,
)
from runtime.audit.items import Selection, table_name_in
from runtime.audit.trail import Trail

REPORTED_MAX: Final = 1000
"""Under `report`, item calls that were not asked for get one event a minute for each address, caller, operation and
error. This is the most such combinations that are remembered; others get an event each time."""

_ITEM_OPERATIONS: Final = frozenset(
    {"FollowStream", *(name for name, each in BY_NAME.items() if each.access is not Access.MANAGE)}
    - {"ListStreams", "DescribeStream"}
)
_REPLICATION: Final = AwsService("Replication.", "", (), Audit("", records_answers=True))
"""The calls between regions. They arrive over gRPC only, so they have no row in the table of services."""
_READING: Final = re.compile(r"Describe|List|Simulate|Get(?!SessionToken)")
_SHOWN_RESULTS: Final = re.compile(
    r"\w*(Arn|Id|Name|Date)|Path|Status|Expiration|SourceIdentity|Provider|Audience|SubjectFromWebIdentityToken"
)
"""The answers of IAM and STS hold secrets, so only these values are copied from them."""
_TABLE_NAME: Final = re.compile(r"[\w.-]{3,255}", re.ASCII)


class Recorder:
    """Observes a router's calls."""

    def __init__(self, trail: Trail, items: str, records_while_open: bool) -> None:
        """Create a recorder. `items` is the value of `--audit-items`."""
        self._trail = trail
        self._selection = Selection(items)
        self._records_while_open = records_while_open or bool(items)
        self._reported: set[tuple[str, str, str, str]] = set()
        self._reported_since = 0.0

    def attach(self, access: AccessControl[Caller]) -> None:
        """Begin to observe. Unless some table is selected, a permitted item call costs nothing more."""
        access.observed |= BY_NAME.keys() - _ITEM_OPERATIONS
        access.observed |= {
            each.prefix for each in SERVICES if each.prefix and each.audit.event_source
        }
        if self._selection:
            access.observed |= _ITEM_OPERATIONS
        access.observers.append(self._observe)

    def _observe(self, caller: Caller, answer: bytes, error: DynamoDBError | None) -> None:
        if caller.services.access.is_open and not self._records_while_open:
            return
        if caller.operation in _ITEM_OPERATIONS:
            parts = parts_of(caller)
            if not any(map(self._is_selected, parts)) and not self._is_new_refusal(caller, error):
                return
            fields = self._item_fields(caller, parts, answer)
        else:
            service, name = _service_and_name(caller)
            is_frequent = service is _REPLICATION or name in service.audit.data_operations
            if is_frequent and not self._is_new_refusal(caller, error):
                return
            fields = _management_fields(caller, answer)
        is_anonymous = error is not None and _is_anonymous(caller) and not _was_served(caller)
        self._trail.record(_common_fields(caller, error) | fields, is_anonymous=is_anonymous)

    def _is_new_refusal(self, caller: Caller, error: DynamoDBError | None) -> bool:
        context, services = caller.context, caller.services
        if context.refusal is None:
            return isinstance(error, AccessDeniedError)
        if services.access.mode is not AuthMode.REPORT:
            return True
        # Before the switch, this may be every request of an application.
        if services.now() - self._reported_since >= REPORT_INTERVAL_S:
            self._reported_since = services.now()
            self._reported.clear()
        who = "" if context.principal is None else context.principal.arn
        report = (context.source_ip(), who, caller.operation, context.refusal.code)
        is_new = report not in self._reported
        if len(self._reported) < REPORTED_MAX:
            self._reported.add(report)
        return is_new

    def _is_selected(self, part: Part) -> bool:
        return self._selection.has(part.table_name, is_write=part.is_write)

    def _item_fields(self, caller: Caller, parts: list[Part], answer: bytes) -> Event:
        tables = caller.services.catalog.view.tables
        described = [
            describe_part(part, tables.get(part.table_name) if self._is_selected(part) else None)
            | {"errorCode": failure}
            for part, failure in zip(parts, failures_of(caller, parts, answer), strict=False)
        ]
        parameters: Any = described[0] if described else None
        if described and ("Batch" in caller.operation or "Transact" in caller.operation):
            parameters = {"requestItems": described}
        access = BY_NAME[caller.operation].access if caller.operation in BY_NAME else Access.READ
        return {
            "requestParameters": details(parameters),
            "responseElements": None,
            "readOnly": not any(part.is_write for part in parts)
            if parts
            else access is Access.READ,
            "resources": _resources(caller, (part.reference for part in parts)),
            "eventCategory": "Data",
        }


def _service_and_name(caller: Caller) -> tuple[AwsService, str]:
    service = service_of(caller.operation) or _REPLICATION
    return service, caller.operation.removeprefix(service.prefix)


def _is_anonymous(caller: Caller) -> bool:
    return caller.context.principal is None and not caller.context.is_exempt


def _was_served(caller: Caller) -> bool:
    return isinstance(caller, LongCall) and caller.was_served


def _common_fields(caller: Caller, error: DynamoDBError | None) -> Event:
    context = caller.context
    service, name = _service_and_name(caller)
    principal = (None if context.is_exempt else context.principal) or context.earlier_principal()
    identity = user_identity(principal) if principal else unknown_identity(context.claimed_key_id())
    event: Event = {
        "userIdentity": identity,
        "eventSource": service.audit.event_source or OWN_SOURCE,
        "eventName": name,
        "sourceIPAddress": context.source_ip(),
        "userAgent": context.user_agent()[:TEXT_LENGTH_MAX],
        "requestID": context.request_id.decode(),
    }
    if (endpoint := context.vpc_endpoint()) is not None:
        event |= {"vpcEndpointId": endpoint.id, "vpcId": endpoint.vpc_id}
    if not service.prefix:
        event["apiVersion"] = "2012-08-10"
    return event | _outcome(caller, error, service.has_query_errors)


def _outcome(caller: Caller, error: DynamoDBError | None, is_query: bool) -> Event:
    def fields(of: DynamoDBError) -> Event:
        return error_fields(of, status_and_code(of)[1] if is_query else "")

    refusal = caller.context.refusal
    outcome = {} if error is None else fields(error)
    if caller.operation in _ITEM_OPERATIONS:
        outcome.pop("errorMessage", None)  # it may quote an attribute or a statement
    if refusal is None:
        return outcome
    if caller.services.access.mode is AuthMode.REPORT:
        return outcome | {"additionalEventData": {"wouldBeRefused": fields(refusal)}}
    # BatchExecuteStatement succeeds as a whole although some of its statements are refused.
    extent = "partly" if error is None or _was_served(caller) else "wholly"
    return fields(refusal) | {"additionalEventData": {"refused": extent}}


def _management_fields(caller: Caller, answer: bytes) -> Event:
    service, name = _service_and_name(caller)
    request, is_read = caller.request, _READING.match(name) is not None
    recorded = service.audit.parameters.get(name)
    if service.audit.anonymous_parameters is not None and _is_anonymous(caller):
        recorded = service.audit.anonymous_parameters
    if recorded is not None and request is not None:
        request = {member: request.get(member) for member in recorded}
    response = None
    if answer and not is_read and service.audit.records_answers:
        if service.has_query_errors:
            response = _shown(fromstring(answer)).get(f"{name}Result")
        else:
            response = msgspec.json.decode(answer)
    references: list[str] = []
    if request is not None and caller.operation in BY_NAME:
        references += [named.table for named in BY_NAME[caller.operation].names(request)]
        references.append(getattr(request, "ResourceId", None) or "")  # of auto scaling
    return {
        "requestParameters": details(request) or None,
        "responseElements": details(response) or None,
        "readOnly": is_read,
        "resources": _resources(caller, references),
    }


def _shown(element: Element) -> Event:
    shown: Event = {}
    for child in element:
        name = child.tag.rpartition("}")[2]
        if len(child):
            if members := _shown(child):
                shown[name] = members
        elif _SHOWN_RESULTS.fullmatch(name):
            shown[name] = child.text
    return shown


def _resources(caller: Caller, references: Iterable[str]) -> list[Event]:
    account_id = caller.services.account_id
    tables = ((_region_of(each, caller), table_name_in(each)) for each in references)
    return [
        {
            "accountId": account_id,
            "type": "AWS::DynamoDB::Table",
            "ARN": table_arn(region, account_id, name),
        }
        for region, name in dict.fromkeys(tables)
        if _TABLE_NAME.fullmatch(name)
    ]


def _region_of(reference: str, caller: Caller) -> str:
    """Return the region of a resource. Only the source of a restore can lie in another region."""
    arn = TABLE_ARN.fullmatch(reference) if caller.operation.startswith("RestoreTable") else None
    return arn[3] if arn and _TABLE_NAME.fullmatch(arn[3]) else caller.services.region
