"""Dashboards and their tags.

They are records of the history table that never expire. As rows of the catalog, their bodies of up to a megabyte
would lie in the memory of every process.

A dashboard is one record, so it is replaced as a whole. Each tag is a record of its own, so that changes of
different tags, or of a tag and the body, cannot undo one another.
"""

import zlib
from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from datamodel.listings import if_more, page_of
from router.access.authorisation import is_checked
from router.access.permissions.resources import TagKeys
from router.call import Call
from router.services.cloudwatch.calls import Handler, Members, check_history_is_kept, require_action
from runtime.history.dashboards import TAGS_TOPIC, TOPIC
from runtime.history.table import Record
from services.cloudwatch.dashboards import NAME_LENGTH_MAX, check_body, check_name
from services.cloudwatch.errors import (
    DashboardNotFound,
    InvalidDashboard,
    InvalidParameterValue,
    MissingParameter,
)
from services.cloudwatch.names import dashboard_arn

PACKED_BYTES_MAX: Final = 390_000
"""Maximum size of a compressed body, which must fit an item."""
TAGS_MAX: Final = 50
LISTED_MAX: Final = 1000
LISTED_BYTES_MAX: Final = 8 << 20
"""The bytes read after which a page of the list of dashboards ends."""


class _Stored(msgspec.Struct, array_like=True):
    """The data of a record, as MessagePack. Fields are only added at the end."""

    modified_s: float
    size: int
    packed_body: bytes


_decode = msgspec.msgpack.Decoder(_Stored).decode


async def _fetch(call: Call, name: str) -> _Stored | None:
    if not 0 < len(name) <= NAME_LENGTH_MAX:
        return None
    records = await call.services.history.table.read(TOPIC, name, f"{name}\0")
    return _decode(records[0].data) if records else None


async def fetch_tags(call: Call, name: str) -> dict[str, str] | None:
    """Return the tags of a dashboard; None if there is no such dashboard. Raises `HistoryUnavailable`."""
    return None if await _fetch(call, name) is None else await _stored_tags(call, name)


async def change_tags(
    call: Call, name: str, added: Mapping[str, str], removed: Iterable[str] = ()
) -> None:
    """Set and remove tags of a dashboard. The caller has checked them. Raises `HistoryUnavailable`."""
    table = call.services.history.table
    if keys := [f"{name} {key}" for key in removed]:
        await table.delete(TAGS_TOPIC, keys)
    if added:
        check_history_is_kept(call)
        await table.write(
            [Record(TAGS_TOPIC, f"{name} {key}", text.encode(), 0) for key, text in added.items()]
        )


async def _stored_tags(call: Call, name: str) -> dict[str, str]:
    records = await call.services.history.table.read(TAGS_TOPIC, f"{name} ", f"{name}!")
    return {record.key.partition(" ")[2]: record.data.decode() for record in records}


async def _authorise(call: Call, name: str, added: Mapping[str, str] | None = None) -> None:
    check_name(name)
    if is_checked(call):
        arn = dashboard_arn(call.services.account_id, name)
        keys = TagKeys((await fetch_tags(call, name) or {}).items(), added or {})
        require_action(call, arn, keys)
        if added:
            require_action(call, arn, keys, "TagResource")


def _not_found(name: str) -> DashboardNotFound:
    return DashboardNotFound(f"Dashboard {name} does not exist")


async def put_dashboard(request: Members, call: Call) -> Members:
    """Create a dashboard or replace its body. Tags count only for a new one."""
    name, body = request["DashboardName"], request["DashboardBody"].encode()
    if len(request.get("Tags", ())) > TAGS_MAX:
        raise InvalidParameterValue(
            f"The collection Tags must not have a size greater than {TAGS_MAX}."
        )
    tags = {tag["Key"]: tag["Value"] for tag in request.get("Tags", ())}
    await _authorise(call, name, tags)
    check_history_is_kept(call)
    check_body(body)
    stored = _Stored(call.services.wall_clock(), len(body), zlib.compress(body, level=1))
    if len(stored.packed_body) > PACKED_BYTES_MAX:
        raise InvalidDashboard(
            f"The field DashboardBody must not exceed {PACKED_BYTES_MAX} bytes when it is compressed"
        )
    if await _fetch(call, name) is None:
        # Tags come first, so that the dashboard is never there without them. A call that failed may have left some.
        await change_tags(call, name, tags, (await _stored_tags(call, name)).keys() - tags.keys())
    record = Record(TOPIC, name, msgspec.msgpack.encode(stored), 0)
    await call.services.history.table.write([record])
    return {"DashboardValidationMessages": []}


async def get_dashboard(request: Members, call: Call) -> Members:
    """The body of a dashboard, exactly as it was put."""
    name = request["DashboardName"]
    await _authorise(call, name)
    stored = await _fetch(call, name)
    if stored is None:
        raise _not_found(name)
    return {
        "DashboardArn": dashboard_arn(call.services.account_id, name),
        "DashboardBody": zlib.decompress(stored.packed_body).decode(),
        "DashboardName": name,
    }


async def list_dashboards(request: Members, call: Call) -> Members:
    """One page of the dashboards, by name."""
    require_action(call)
    prefix, token = request.get("DashboardNamePrefix", ""), request.get("NextToken", "")
    if prefix:
        check_name(prefix)
    if len(token) > NAME_LENGTH_MAX + 1 or (token and not token.startswith(prefix)):
        raise InvalidParameterValue("The value for parameter NextToken is invalid.")
    entries: dict[str, Members] = {}
    read_bytes, read_to = 0, None
    async for records in call.services.history.table.pages(TOPIC, token or prefix, f"{prefix}~"):
        for record in records:
            stored = _decode(record.data)
            read_bytes += len(record.data)
            entries[record.key] = {
                "DashboardName": record.key,
                "DashboardArn": dashboard_arn(call.services.account_id, record.key),
                "LastModified": stored.modified_s,
                "Size": stored.size,
            }
        if len(entries) > LISTED_MAX or read_bytes > LISTED_BYTES_MAX:
            read_to = max(entries)
            break
    page, last = page_of(entries, None, LISTED_MAX, read_to=read_to)
    # A token is the first key to read, and "!" sorts before every character of a name.
    return {"DashboardEntries": page, **if_more("NextToken", last and f"{last}!")}


async def delete_dashboards(request: Members, call: Call) -> Members:
    """Delete dashboards. If one is missing or forbidden, none is deleted."""
    names = list(dict.fromkeys(request["DashboardNames"]))
    if not names:
        raise MissingParameter("The parameter DashboardNames is required.")
    for name in names:
        await _authorise(call, name)
    for name in names:
        if await _fetch(call, name) is None:
            raise _not_found(name)
    await call.services.history.table.delete(TOPIC, names)
    for name in names:
        await change_tags(call, name, {}, await _stored_tags(call, name))
    return {}


HANDLERS: Final[Mapping[str, Handler]] = {
    "DeleteDashboards": delete_dashboards,
    "GetDashboard": get_dashboard,
    "ListDashboards": list_dashboards,
    "PutDashboard": put_dashboard,
}
