"""Serves `ShareTable`, by which a region of a release up to 0.17.6 gives its orders and its shared settings.

Only what concerns this region's own replica is taken from the call. The admin reads the state of all others from
their rows (`admin.control.tables.older_regions`).
"""

import msgspec

from datamodel.catalog.global_tables.ended_replicas import ENDED, recorded_members
from datamodel.catalog.global_tables.members import Event, Member, State, members_of
from datamodel.catalog.global_tables.membership import (
    live_members,
    own_member,
    replication_of,
    with_event,
    with_members,
    with_new_replica,
    with_their_settings,
)
from datamodel.catalog.global_tables.repairs import horizon_us
from datamodel.catalog.global_tables.watching import held_beat, is_watched
from datamodel.catalog.migrations.adoption import (
    adopted,
    is_asked_for,
    is_replica,
    with_their_members,
)
from datamodel.catalog.migrations.departures import has_given_up
from datamodel.catalog.rows import SettingRow
from datamodel.catalog.stored_rows import parse_row
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ServiceUnavailableError
from proto.replication_pb2 import ShareTableRequest, ShareTableResponse
from router.context import Call, Services
from router.regions.exchanges import merge_writes, without_replica
from router.regions.shared_tables import region_call
from router.tables.lookup import fetch_table
from router.tables.management import change_catalog, left_s, now_ms
from runtime.cluster.catalog import WritePlan


async def share_table(request: ShareTableRequest, services: Services) -> ShareTableResponse | None:
    """Make, change or drop this region's replica. Return None if it has none for the caller, and makes none.

    Raises:
        DynamoDBError, CatalogUnavailable: It cannot be done now.
    """
    call = region_call(services, "ShareTable", request)
    theirs = parse_row(msgspec.json.decode(request.description))
    assert isinstance(theirs, TableDescription), "regions send tables"

    async def plan() -> WritePlan[str | None]:
        table = await fetch_table(theirs.name, call, left_s(call))
        is_ours = is_replica(table, replication_of(theirs))
        if table and is_ours and not own_member(replication_of(adopted(table))).has_ended:
            return await _change(table, theirs, request, call)
        if services.region in request.leaving:
            # The caller stays UPDATING until the name is free.
            return [], "DELETING" if table is not None and table.status == "DELETING" else ""
        return ([], "") if request.is_update else await _make(table, theirs, call)

    if (status := await change_catalog(call, plan)) is None:
        return None
    is_watching = is_watched(services.catalog.view.settings, request.region)
    return ShareTableResponse(table_status=status, is_watching=is_watching)


async def _change(
    table: TableDescription, theirs: TableDescription, request: ShareTableRequest, call: Call
) -> WritePlan[str | None]:
    changed, news = adopted(table), replication_of(theirs)
    ours = replication_of(changed)
    if has_given_up(ours, news) or has_given_up(news, ours):
        return [], None
    if news.region not in live_members(ours):
        # The admin admits it if a member lists it. Its changes are refused, so its deletion must not wait for them.
        return [], "" if theirs.status == "DELETING" else table.status
    if table.status == "CREATING":
        return [], table.status
    changed = with_their_members(changed, news)
    changed = adopted(with_their_settings(changed, news.settings, now_ms(call)))
    if ours.region in request.leaving:
        changed = with_event(changed, ours.region, Event.DROP_ORDERED)
    # Releases up to 0.17.3 report no copy. Their replicas serve at once, and so does one that they ask for.
    is_unreported = not request.HasField("is_copied") and is_asked_for(theirs, ours.region)
    is_filling = own_member(replication_of(changed)).state is State.FILLING
    # Items below a horizon come only by a repair.
    if (
        is_filling
        and (request.is_copied or is_unreported)
        and not horizon_us(replication_of(changed))
    ):
        if held_beat(call.services.catalog.view.settings, news.region) < request.copied_beat:
            raise ServiceUnavailableError("this region was restored during the copy")
        changed = with_event(changed, ours.region, Event.FILLED)
    return await merge_writes(table, changed, theirs, call), table.status


async def _make(
    namesake: TableDescription | None, theirs: TableDescription, call: Call
) -> WritePlan[str | None]:
    """Make a replica that was asked for. An older region also orders every other one that it lists."""
    region, news = call.services.region, replication_of(theirs)
    asked, earlier = adopted(theirs), members_of(news).get(region)
    if earlier is None or earlier != Member(earlier.replica_id, State.FILLING):
        listed = news.replica(region)
        record = await call.services.catalog.fetch(SettingRow, ENDED + news.global_id, left_s(call))
        if not is_asked_for(theirs, region):
            if record is None and listed is not None and listed.status == "CREATING":
                return [], ""  # the region whose client has asked will call too
            return [], None
        if record is not None:
            asked = with_members(asked, {region: recorded_members(record)[region]})
        asked = with_new_replica(asked, region, now_ms(call))
    if namesake is not None and namesake.status == "DELETING":
        return [], namesake.status
    writes, answer = await without_replica(namesake, asked, call)
    return writes, answer.table_status or None
