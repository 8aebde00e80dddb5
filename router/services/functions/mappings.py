"""The operations on event source mappings."""

from dataclasses import replace
from typing import Final

from catalog.rows import StreamRow
from catalog.stream_parts import newest_table_id, parts_of
from catalog.triggers.rows import (
    LATEST,
    FunctionRow,
    MappingRow,
    Members,
    TriggerState,
    WorkerRow,
    is_in_force,
)
from datamodel.api.stream_arns import parse_stream_arn
from datamodel.errors import DynamoDBError
from router.access.permissions.streams import known_stream
from router.services.functions.admin_calls import ask_admin
from router.services.functions.calls import LambdaCall
from runtime.cluster.catalog import insert, remove
from runtime.triggers.calls import CheckDestination
from services.triggers.errors import Conflict, InvalidValue, NotFound
from services.triggers.mappings import (
    MAPPINGS_MAX,
    describe_mapping,
    mapping_settings,
    service_of,
    source_arn,
)
from services.triggers.requests import checked_tags
from services.triggers.versions import shares_of

PAGE_MAPPINGS: Final = 100
"""AWS's most mappings in one answer."""
_NO_FUNCTION: Final = "Function does not exist"


def _named_function(call: LambdaCall, old: MappingRow | None = None) -> tuple[str, str]:
    """Return the fields `function` and `qualifier` of a mapping that calls what the request names."""
    try:
        reference = call.account.reference(call.request["FunctionName"])
    except NotFound:
        raise InvalidValue(_NO_FUNCTION) from None
    resource = "*" if old is None else call.account.arn("event-source-mapping", old.id)
    call.require(resource, old, reference.as_stored)
    function = call.view.rows(FunctionRow).get(reference.name)
    if function is None or not shares_of(call.view, function, reference.qualifier):
        raise InvalidValue(_NO_FUNCTION)
    return reference.as_stored, f":{LATEST}" if reference.qualifier == LATEST else ""


def _stream(call: LambdaCall) -> StreamRow:
    arn = call.request["EventSourceArn"]
    if service_of(arn) != "dynamodb":
        raise InvalidValue("Quorate supports only DynamoDB streams as event sources")
    try:
        stream = known_stream(call.caller, *parse_stream_arn(arn, *call.account))
    except DynamoDBError:
        stream = None
    if stream is None:
        raise InvalidValue(f"Stream not found: {arn}")
    return stream


async def _accept(call: LambdaCall, row: MappingRow) -> Members:
    """Check a new or changed mapping against the rest of the cluster, and return its description."""
    own = newest_table_id(row.table_id, row.label, call.view.streams)
    for other in call.view.rows(MappingRow).values():
        if (
            other.id != row.id
            and (other.label, other.function) == (row.label, row.function)
            and newest_table_id(other.table_id, other.label, call.view.streams) == own
        ):
            raise Conflict(
                f'The event source arn (" {source_arn(row, call.account)} ") and function (" {row.function} ") '
                f"provided mapping already exists. Please update or delete the existing mapping "
                f"with UUID {other.id}"
            )
    if (function := call.view.rows(FunctionRow).get(row.function_name)) is not None:
        if row.transition != "Disabling":
            for share in shares_of(call.view, function, row.function_qualifier):
                call.check_role(share.function, row)
        call.change(function)  # so that two calls cannot both create the same mapping
    if row.settings.on_failure and "DestinationConfig" in call.request:
        await ask_admin(call.services, CheckDestination(service_of(row.settings.on_failure)))
    call.is_done = lambda: is_in_force(row, call.view.rows(TriggerState).get(row.id))
    return _describe(call, row)


def _describe(call: LambdaCall, row: MappingRow) -> Members:
    state = call.view.rows(TriggerState).get(row.id)
    return describe_mapping(row, state, call.view.rows(WorkerRow), call.account)


async def _create_mapping(call: LambdaCall) -> Members:
    if "EventSourceArn" not in call.request:
        raise InvalidValue("Unrecognized event source.")
    (function, qualifier), stream = _named_function(call), _stream(call)
    if len(call.view.rows(MappingRow)) >= MAPPINGS_MAX:
        raise InvalidValue(f"A cluster can have at most {MAPPINGS_MAX} event source mappings")
    settings = mapping_settings(call.request)
    if settings.StartingPosition != "LATEST":
        stream = parts_of(stream, call.view.streams)[0]
    row = MappingRow(
        id=call.new_id(),
        table_id=stream.table_id,
        table_name=stream.table_name,
        label=stream.label,
        function=function,
        qualifier=qualifier,
        settings=settings,
        is_enabled=call.request.get("Enabled", True),
        transition="Creating",
        modified_ms=call.now_ms,
        tags=checked_tags(call.request.get("Tags", {})),
    )
    call.writes.append(insert(row))
    return await _accept(call, row)


async def _update_mapping(call: LambdaCall) -> Members:
    row = call.mapping(call.request["UUID"])
    if "FunctionName" in call.request:
        function, qualifier = _named_function(call, row)
        row = replace(row, function=function, qualifier=qualifier)
    is_enabled = call.request.get("Enabled", row.is_enabled)
    switching = "Enabling" if is_enabled else "Disabling"
    settings = mapping_settings(call.request, row.settings)
    row = replace(
        row,
        settings=settings,
        is_enabled=is_enabled,
        generation=row.generation + 1,
        transition="Updating" if is_enabled == row.is_enabled else switching,
        modified_ms=call.now_ms,
    )
    call.change(row)
    return await _accept(call, row)


async def _get_mapping(call: LambdaCall) -> Members:
    return _describe(call, call.mapping(call.request["UUID"]))


async def _delete_mapping(call: LambdaCall) -> Members:
    row = call.mapping(call.request["UUID"])
    call.writes.append(remove(row))
    call.is_done = lambda: row.id not in call.view.rows(TriggerState)
    return _describe(call, row) | {"State": "Deleting"}


async def _list_mappings(call: LambdaCall) -> Members:
    call.require()
    named = call.request.get("FunctionName")
    function = call.account.reference(named).as_stored if named else ""
    rows = {
        row.id: row
        for row in call.view.rows(MappingRow).values()
        if function in ("", row.function)
        and call.request.get("EventSourceArn") in (None, source_arn(row, call.account))
    }
    return call.page("EventSourceMappings", rows, lambda row: _describe(call, row), PAGE_MAPPINGS)


OPERATIONS: Final = {
    "CreateEventSourceMapping": _create_mapping,
    "UpdateEventSourceMapping": _update_mapping,
    "GetEventSourceMapping": _get_mapping,
    "DeleteEventSourceMapping": _delete_mapping,
    "ListEventSourceMappings": _list_mappings,
}
