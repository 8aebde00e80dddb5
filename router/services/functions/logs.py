"""CloudWatch Logs, as far as `aws logs tail` needs it to show what a function has printed."""

from collections.abc import Mapping
from typing import Annotated, Final

import msgspec

from catalog.triggers.rows import FunctionRow, Members
from datamodel.errors import (
    DynamoDBError,
    ResourceNotFoundError,
    ServiceUnavailableError,
    UnknownOperationError,
    ValidationError,
)
from datamodel.listings import if_more, page_of
from router.access.authorisation import require
from router.services.serving import Handler, Implementation, ServiceCall
from runtime.history.table import HistoryUnavailable
from runtime.triggers.store import TriggerStore
from services.triggers.functions import LOG_GROUP_PREFIX


class _Filter(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    log_group_name: Annotated[str, msgspec.Meta(max_length=512)]
    start_time: int = 0
    end_time: int = 1 << 62
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 10_000
    next_token: str = ""
    interleaved: bool = True


async def _filter_log_events(request: _Filter, call: ServiceCall) -> Members:
    services, name = call.services, request.log_group_name.removeprefix(LOG_GROUP_PREFIX)
    try:
        logs = await TriggerStore(services.catalog, services.client, services.wall_clock).logs(name)
    except HistoryUnavailable as error:
        raise ServiceUnavailableError(str(error)) from None
    if name == request.log_group_name or not (
        logs or name in services.catalog.view.rows(FunctionRow)
    ):
        raise ResourceNotFoundError("The specified log group does not exist.")
    events: list[Members] = [
        {
            "eventId": f"{line.time_ms:014d}{line.number:014d}{admin}",
            "logStreamName": admin,
            "timestamp": line.time_ms,
            "ingestionTime": line.time_ms,
            "message": line.text,
        }
        for admin, lines in logs.items()
        for line in lines
        if request.start_time <= line.time_ms <= request.end_time
    ]
    by_id = {each["eventId"]: each for each in events}
    page, last = page_of(by_id, request.next_token, request.limit)
    return {"events": page, **if_more("nextToken", last)}


HANDLERS: Final[Mapping[str, Handler]] = {"FilterLogEvents": _filter_log_events}


class Logs(Implementation):
    """CloudWatch Logs in one router."""

    handlers = HANDLERS

    def unknown_operation(self, name: str) -> DynamoDBError:
        """See `Implementation`."""
        del name
        return UnknownOperationError("Of CloudWatch Logs, Quorate supports only FilterLogEvents.")

    async def decode(self, call: ServiceCall) -> _Filter:
        """See `Implementation`."""
        try:
            return msgspec.json.decode(call.body, type=_Filter)
        except (ValueError, RecursionError) as error:
            raise ValidationError(
                f"Quorate filters only by logGroupName and time: {str(error)[:200]}"
            ) from None

    async def authorise(self, call: ServiceCall) -> None:
        """See `Implementation`."""
        place = f"{call.services.region}:{call.services.account_id}"
        require(
            call,
            "logs:FilterLogEvents",
            f"arn:aws:logs:{place}:log-group:{call.request.log_group_name}:log-stream:",
        )
